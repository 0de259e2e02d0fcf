import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import type { Pod } from '../../../../crds/kubernetes/index.ts'
import { successionKey, UNMOUNTED_IMAGE_VOLUME } from '../../../../lib/domain/workloads/container-files.ts'
import { listKeys } from '../../../../node-agent/pods/files/keys.ts'
import type { FilesRecord } from '../../../../node-agent/pods/files/store.ts'

const test = suite("the workloads that a machine's files attract")

const KEY = 'shop/Service/web'
const SERVICE = { key: KEY, serviceName: 'web' }

function list(record: Partial<FilesRecord>, endpoints: number, hasData = false): string[] {
  const conditions = hasData ? [{ type: UNMOUNTED_IMAGE_VOLUME, status: 'True' }] : []
  const pod = { metadata: { uid: 'u', labels: { 'pod-template-hash': 'abc' } }, status: { conditions } }
  return listKeys(
    [{ namespace: 'shop', podUid: 'u', ...record } as FilesRecord],
    [pod as unknown as Pod],
    () => endpoints,
  )
}

test('only a replica without data is free to move', () => {
  assert.equal(list(SERVICE, 2), [`${KEY}@abc`])
  assert.equal([list(SERVICE, 1), list(SERVICE, 2, true)], [[KEY], [KEY]])
  assert.equal(list({ ...SERVICE, releasedAtMs: 1 }, 2), [KEY])
})

test('a service with data is listed as waiting for the machine, until its files are retired', () => {
  const stopped = { ...SERVICE, releasedAtMs: 1, hasUnmountedData: true }
  assert.equal([list(stopped, 0), list({ ...stopped, retiredAtMs: 2 }, 0)], [[KEY, `${KEY}#data`], []])
})

test('a pod that is no Compose service counts only if it has data', () => {
  const key = 'shop/Deployment/web'
  assert.equal([list({ key }, 0), list({ key }, 0, true)], [[], [key]])
})

test("a pod's author cannot inflate the key", () => {
  const ownerReferences = [{ kind: 'Custom', name: 'x'.repeat(100_000), controller: true }]
  assert.is(successionKey({ metadata: { ownerReferences } } as Pod)?.length, 400)
})

test.run()
