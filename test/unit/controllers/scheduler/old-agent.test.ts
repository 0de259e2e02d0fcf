import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { explainPod } from '../../../../api-server/diagnosis/explain/pod.ts'
import { asUnits } from '../../../../controllers/scheduler/pods.ts'
import { diagnose } from '../../../../controllers/scheduler/simulate.ts'
import type { Pod } from '../../../../crds/kubernetes/index.ts'
import { setCondition } from '../../../../lib/controller/conditions.ts'
import { machine } from '../../../support/objects/objects.ts'

const test = suite('why a machine runs no pods')
const NO_DOCKER = { type: 'DockerReady', status: 'False', reason: 'NoDocker', message: '' } as const

for (const [title, agentVersion, reportsDocker, advice] of [
  ['an agent that predates pods needs an upgrade', '0.1.0', false, /upgrade the agent on m1/],
  ['a later agent of the same version lacks Docker', '0.1.0', true, /install Docker on m1/],
  ['a current agent lacks Docker', '0.2.0', true, /install Docker on m1/],
] as const)
  test(title, () => {
    const { status, ...rest } = machine('m1')
    const conditions = reportsDocker ? setCondition(status?.conditions, NO_DOCKER, new Date()) : status?.conditions
    const machines = [{ ...rest, status: { ...status, agentVersion, conditions, allocatable: { cpu: '2' } } }]
    const pod = { metadata: { name: 'p', namespace: 'default' }, spec: { containers: [] } } as unknown as Pod
    const [diagnosis] = asUnits([pod]).map((unit) => diagnose(unit, { machines, units: [], now: new Date() }))
    assert.match(explainPod({ pod, machine: undefined, diagnosis }).next.join('\n'), advice)
  })

test.run()
