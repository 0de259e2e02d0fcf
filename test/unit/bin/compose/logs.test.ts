import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { listReplacedOnLostMachines } from '../../../../bin/compose/commands/logs.ts'
import { SERVICE_LABEL } from '../../../../crds/kubernetes/compose-labels.ts'
import type { Pod } from '../../../../crds/kubernetes/index.ts'
import { asAbandoned } from '../../../support/objects/abandoned-pod.ts'

const test = suite('compose logs')

function pod(service: string, reason: string, deletionTimestamp?: string): Pod {
  const metadata = { name: service, labels: { [SERVICE_LABEL]: service }, deletionTimestamp }
  return { metadata, status: { conditions: [{ type: 'Ready', reason }] } } as unknown as Pod
}

test('the log of a pod on a lost machine is omitted only once the pod has been replaced', () => {
  const deletionTime = '2026-03-02T00:00:00Z'
  const replaced = pod('web', 'NodeLost', deletionTime)
  const pods = [replaced, pod('web', 'NodeLost'), pod('web', 'Running'), pod('db', 'NodeLost', deletionTime)]
  assert.equal(listReplacedOnLostMachines(pods), [replaced])
})

test('the log of a displaced pod is omitted while its replacement starts', () => {
  const displaced = asAbandoned(pod('web', 'NodeLost'))
  assert.equal(listReplacedOnLostMachines([displaced, pod('web', 'ContainersNotReady')]), [displaced])
})

test.run()
