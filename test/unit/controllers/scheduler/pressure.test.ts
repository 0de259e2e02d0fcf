import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { plan } from '../../../../controllers/scheduler/plan.ts'
import { asUnits } from '../../../../controllers/scheduler/pods.ts'
import type { Pod } from '../../../../crds/kubernetes/index.ts'
import type { Machine } from '../../../../crds/machine/machine.ts'
import type { Unit } from '../../../../crds/unit/unit.ts'
import { machine, unit } from '../../../support/objects/objects.ts'

const test = suite('scheduling under memory and disk pressure')

function machineWith(type: string, status: 'True' | 'False'): Machine {
  const base = machine('m1')
  const conditions = [
    ...(base.status?.conditions ?? []),
    { type, status, reason: '', message: '', lastTransitionTime: '' },
  ]
  return { ...base, status: { ...base.status, conditions, allocatable: { pods: '5' } } }
}

function pod(qosClass: string, spec: object = {}): readonly Unit[] {
  const metadata = { name: 'p', namespace: 'default', resourceVersion: '1' }
  return asUnits([{ metadata, spec: { containers: [{ name: 'c' }], ...spec }, status: { qosClass } } as unknown as Pod])
}

const tolerating = (key: string) => ({ tolerations: [{ key, operator: 'Exists', effect: 'NoSchedule' }] })
const DISK = machineWith('DiskPressure', 'True')
const MEMORY = machineWith('MemoryPressure', 'True')

const CASES: readonly (readonly [string, Machine, readonly Unit[], RegExp])[] = [
  ['a False condition refuses nothing', machineWith('DiskPressure', 'False'), pod('BestEffort'), /^bind$/],
  ['disk pressure refuses any pod', DISK, pod('Guaranteed'), /under DiskPressure/],
  [
    'a toleration overrides the pressure condition',
    DISK,
    pod('BestEffort', tolerating('node.kubernetes.io/disk-pressure')),
    /^bind$/,
  ],
  [
    'an unrelated toleration does not override the pressure condition',
    DISK,
    pod('BestEffort', tolerating('node.kubernetes.io/memory-pressure')),
    /under/,
  ],
  ['memory pressure refuses BestEffort pods', MEMORY, pod('BestEffort'), /under MemoryPressure/],
  ['memory pressure accepts Burstable pods', MEMORY, pod('Burstable'), /^bind$/],
  ['a bound pod stays', DISK, pod('BestEffort', { nodeName: 'm1' }), /^$/],
  ['units are not affected', DISK, [unit('web')], /^bind$/],
]

for (const [name, host, units, expected] of CASES)
  test(name, () => {
    const actions = plan({ machines: [host], units, assumed: new Map() })
    assert.match(actions.map((action) => (action.do === 'explain' ? action.reason : action.do)).join(), expected)
  })

test.run()
