/** What the commands report about a lost machine or a volume that is being moved. */
import { test } from 'uvu'
import * as assert from 'uvu/assert'
import { describeTransfers } from '../../../../bin/compose/deploy/checks.ts'
import { describeUnstoppable } from '../../../../bin/compose/lost-machines.ts'
import { MANAGED_BY, MANAGED_BY_LABEL } from '../../../../crds/kubernetes/compose-labels.ts'
import type { Pod } from '../../../../crds/kubernetes/index.ts'
import { TRANSFERS } from '../../../../lib/client/resources.ts'
import { SERVICE_LABEL } from '../../../../lib/domain/compose/names.ts'
import { listContainers } from '../../../../lib/domain/operations/compose/service-state.ts'

const volumes = [{ name: 'data', persistentVolumeClaim: { claimName: 'data' } }]
const FAILED_JOB = {
  apiVersion: 'batch/v1',
  kind: 'Job',
  metadata: { name: 'seed', uid: 'job', labels: { [SERVICE_LABEL]: 'seed' } },
  spec: { template: { spec: { containers: [], volumes } } },
  status: { conditions: [{ type: 'Failed', status: 'True' }] },
}

function unreadyPod(reason: string): Pod {
  const metadata = { name: 'seed-1', ownerReferences: [{ uid: 'job', controller: true }] }
  const status = { phase: 'Running', conditions: [{ type: 'Ready', status: 'False', reason }] }
  return { metadata, spec: { nodeName: 'host1' }, status } as never
}

test('a Job that failed with its machine has one container, with or without its pod', () => {
  const listStates = (pods: Pod[]) => listContainers(FAILED_JOB, pods).map(({ state }) => state)
  assert.equal(listStates([unreadyPod('NodeLost')]), ['unknown'])
  assert.equal(listStates([]), ['exited'])
})

test('only a container on a lost machine prevents a deletion', () => {
  const problems = describeUnstoppable([FAILED_JOB], [unreadyPod('NodeLost')])
  assert.match(problems.join(), /^seed has a container on host1.*machine remove host1 --force/)
  assert.equal(describeUnstoppable([FAILED_JOB], [unreadyPod('ContainersNotReady')]), [])
})

test("a service's lost container prevents a deletion only if it writes data", () => {
  const countProblems = (volumeMounts: object[]): number => {
    const pod = unreadyPod('NodeLost')
    const metadata = { ...pod.metadata, labels: { [MANAGED_BY_LABEL]: MANAGED_BY } }
    const spec = { ...pod.spec, volumes, containers: [{ volumeMounts }] }
    return describeUnstoppable([FAILED_JOB], [{ ...pod, metadata, spec } as never]).length
  }
  assert.is(countProblems([]), 0)
  assert.is(countProblems([{ name: 'data', mountPath: '/data' }]), 1)
})

test("only an unfinished transfer of the service's volume is reported", () => {
  const describe = (claimName: string, phase?: string): string[] => {
    const object = { metadata: { name: 'move' }, spec: { claimName }, status: { phase } }
    return describeTransfers(FAILED_JOB, { own: [], others: [{ type: TRANSFERS, object }] } as never)
  }
  assert.match(describe('data').join(), 'service seed: the volume pvc/data is receiving data from volumetransfer/move')
  assert.equal(describe('data', 'Failed'), [])
  assert.equal(describe('other'), [])
})

test.run()
