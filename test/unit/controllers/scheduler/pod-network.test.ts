import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { plan } from '../../../../controllers/scheduler/plan.ts'
import { asUnits } from '../../../../controllers/scheduler/pods.ts'
import { eligibleMachines } from '../../../../controllers/workloads/daemon-set/pod.ts'
import type { DaemonSet, Machine, Pod, Unit } from '../../../../crds/index.ts'
import { NETWORK_UNAVAILABLE_TAINT } from '../../../../lib/domain/machines/network-isolation.ts'
import { isolated, reporting } from '../../../support/objects/network-conditions.ts'
import { machine, unit } from '../../../support/objects/objects.ts'

const test = suite('scheduling around machines outside the pod network')

const SUSPECT = reporting(machine('m1'), 'PeersUnreachable')
const ISOLATED = isolated(SUSPECT)
const HEALTHY = machine('m2')
const METADATA = { name: 'web', namespace: 'default', resourceVersion: '1' }
const WORKER = unit('web')
const SERVER: Unit = { ...WORKER, spec: { ...WORKER.spec, ports: [{ port: 80, protocol: 'TCP' }] } }

function pod(spec: object = {}): readonly Unit[] {
  return asUnits([{ metadata: METADATA, spec: { containers: [], ...spec } } as unknown as Pod])
}

const CASES: readonly (readonly [string, readonly Machine[], readonly Unit[], RegExp])[] = [
  ['an isolated machine refuses a pod', [ISOLATED], pod(), /outside the pod network/],
  ['a toleration overrides isolation', [ISOLATED], pod({ tolerations: [NETWORK_UNAVAILABLE_TAINT] }), /^m1$/],
  ['a bound pod stays', [ISOLATED, HEALTHY], pod({ nodeName: 'm1' }), /^$/],
  ['a pod avoids a machine that reports a fault', [SUSPECT, HEALTHY], pod(), /^m2$/],
  ['a pod is scheduled if every machine reports a fault', [SUSPECT], pod(), /^m1$/],
  ['a unit with ports avoids an isolated machine', [ISOLATED, HEALTHY], [SERVER], /^m2$/],
  ['a unit with ports runs there if it has no choice', [ISOLATED], [SERVER], /^m1$/],
  ['a unit without ports is not affected', [ISOLATED, HEALTHY], [WORKER], /^m1$/],
]

for (const [name, machines, units, expected] of CASES)
  test(name, () => {
    const actions = plan({ machines, units, assumed: new Map() })
    assert.match(actions.map((action) => (action.do === 'bind' ? action.machine : action.reason)).join(), expected)
  })

test('a DaemonSet keeps its pod on an isolated machine, but creates one only with hostNetwork', () => {
  for (const hostNetwork of [false, true]) {
    const set = { metadata: METADATA, spec: { template: { spec: { containers: [], hostNetwork } } } }
    const { shouldRun, shouldContinueRunning } = eligibleMachines(set as unknown as DaemonSet, [ISOLATED], new Date(0))
    assert.is(shouldRun.has('m1'), hostNetwork)
    assert.ok(shouldContinueRunning.has('m1'))
  }
})

test.run()
