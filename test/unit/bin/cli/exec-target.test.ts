import { test } from 'uvu'
import * as assert from 'uvu/assert'
import { chooseExecTarget } from '../../../../bin/cli/workloads/exec-target.ts'
import type { Pod } from '../../../../crds/kubernetes/index.ts'
import { asAbandoned } from '../../../support/objects/abandoned-pod.ts'

function runningPod(name: string): Pod {
  const status = { phase: 'Running', containerStatuses: [{ name: 'web', state: { running: {} } }] }
  return { metadata: { name }, spec: { containers: [{ name: 'web' }] }, status } as Pod
}

test('exec prefers an unready replacement to the pod of a lost machine', () => {
  const replacement = runningPod('web-b')
  assert.is(chooseExecTarget([asAbandoned(runningPod('web-a')), replacement], undefined)?.pod, replacement)
})

test.run()
