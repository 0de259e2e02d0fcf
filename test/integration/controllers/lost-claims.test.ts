/** What the binder reports when one of its caches is outdated. The test calls the reconciler with fixed caches. */
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { claimRounds, type PersistentVolumesOptions } from '../../../controllers/persistent-volumes/index.ts'
import { directoryFor, PROTECTION } from '../../../controllers/persistent-volumes/plan.ts'
import { PersistentVolume, PersistentVolumeClaim } from '../../../crds/kubernetes/index.ts'
import type { ApiClient } from '../../../lib/client/client.ts'
import type { EventDetails } from '../../../lib/controller/events.ts'
import { startTestServer } from '../../support/api/api-server.ts'
import { log } from '../../support/log.ts'

const test = suite('lost claims')
const namespace = 'default'

async function createClaim(client: ApiClient, phase: string): Promise<PersistentVolumeClaim> {
  const metadata = { name: 'db', finalizers: [PROTECTION] }
  const spec = { accessModes: ['ReadWriteOnce'], resources: { requests: { storage: '1Mi' } }, volumeName: 'data' }
  await client.create(PersistentVolumeClaim, { metadata, spec }, { namespace })
  const body = { status: { phase } }
  return await client.patch(PersistentVolumeClaim, 'db', { namespace, type: 'merge', subresource: 'status', body })
}

/** Returns the reasons of the recorded Events, and the claim's phase. */
async function reconcileWithoutVolume(client: ApiClient, cached: PersistentVolumeClaim): Promise<object> {
  const reasons: string[] = []
  const events = { record: (_: unknown, { reason }: EventDetails) => reasons.push(reason) }
  const options = { client, events, claims: { get: () => cached }, volumes: { get: () => undefined } }
  const reconcile = claimRounds(options as unknown as PersistentVolumesOptions, { list: () => [] }, () => [])
  await reconcile({ name: 'default/db' }, { signal: new AbortController().signal, log })
  const { status } = await client.get(PersistentVolumeClaim, 'db', { namespace })
  return { reasons, phase: status?.phase }
}

test('a claim is reported as lost only if its cached version is current', async () => {
  await using server = await startTestServer()
  const outdated = await createClaim(server.admin, 'Bound')
  const body = { metadata: { labels: { changed: 'true' } } }
  const current = await server.admin.patch(PersistentVolumeClaim, 'db', { namespace, type: 'merge', body })
  assert.equal(await reconcileWithoutVolume(server.admin, outdated), { reasons: [], phase: 'Bound' })
  assert.equal(await reconcileWithoutVolume(server.admin, current), { reasons: ['ClaimLost'], phase: 'Lost' })
})

for (const phase of ['Bound', 'Pending'])
  test(`a ${phase} claim gets no warning about a volume that only the cache lacks`, async () => {
    await using server = await startTestServer()
    const claim = await createClaim(server.admin, phase)
    const volume = directoryFor(claim, { name: 'data', machine: 'm1', state: 'Pending', reclaimPolicy: 'Retain' })
    await server.admin.create(PersistentVolume, volume)
    assert.equal(await reconcileWithoutVolume(server.admin, claim), { reasons: [], phase })
  })

test.run()
