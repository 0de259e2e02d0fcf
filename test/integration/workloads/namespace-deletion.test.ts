import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { Job, Namespace, Pod, ReplicaSet, Secret } from '../../../crds/kubernetes/index.ts'
import { NetworkPolicy } from '../../../crds/kubernetes/network.ts'
import type { ApiClient } from '../../../lib/client/client.ts'
import { startControlPlane } from '../../support/api/control-plane.ts'
import { runCommand } from '../../support/clients/cli.ts'
import { registerSimulatedMachine } from '../../support/fakes/simulated-machine.ts'
import { simulatePods } from '../../support/fakes/simulated-pods.ts'
import { tempDir } from '../../support/temp-dir.ts'
import { until } from '../../support/until.ts'

const test = suite('deleting a namespace')
const IN_SHOP = { namespace: 'shop' }

/** A ReplicaSet and a Job, each with one pod on a machine that does not confirm deletions. */
async function createShop(admin: ApiClient): Promise<void> {
  await registerSimulatedMachine(admin, 'm1', {})
  await admin.create(Namespace, { metadata: { name: 'shop' } })
  const metadata = { name: 'app' }
  const labels = { app: 'web' }
  const spec = { nodeName: 'm1', containers: [{ name: 'c', image: 'app' }] }
  await admin.create(Secret, { metadata }, IN_SHOP)
  await admin.create(NetworkPolicy, { metadata, spec: { podSelector: {} } }, IN_SHOP)
  const template = { metadata: { labels }, spec }
  await admin.create(ReplicaSet, { metadata, spec: { selector: { matchLabels: labels }, template } }, IN_SHOP)
  await admin.create(Job, { metadata, spec: { template: { spec: { ...spec, restartPolicy: 'Never' } } } }, IN_SHOP)
  await until(async () => (await admin.list(Pod, IN_SHOP)).items.length === 2, { what: 'two pods' })
}

async function assertWaitsForPods(admin: ApiClient, count: number): Promise<void> {
  const expected = `Some resources are remaining: pods. has ${count} resource instances`
  const isReported = async () =>
    (await admin.get(Namespace, 'shop')).status?.conditions?.some(({ message }) => message === expected)
  await until(isReported, { what: expected })
  for (const kind of [Secret, NetworkPolicy, ReplicaSet, Job])
    assert.not((await admin.get(kind, 'app', IN_SHOP)).metadata.deletionTimestamp, kind.kind)
}

test('everything else stays until the last pod is gone, also across a restart of the server', async () => {
  const options = { dataDir: tempDir(), store: 'embedded' } as const
  {
    await using first = await startControlPlane(options)
    await createShop(first.admin)
    await first.admin.delete(Namespace, 'shop')
    await assertWaitsForPods(first.admin, 2)
  }
  await using plane = await startControlPlane(options)
  const { admin } = plane
  const [replica] = (await admin.list(Pod, { ...IN_SHOP, labelSelector: 'app=web' })).items
  await admin.delete(Pod, replica?.metadata.name ?? '', { ...IN_SHOP, graceSeconds: 0 })
  await assertWaitsForPods(admin, 1)
  const why = await runCommand(['why', 'namespace/shop'], plane)
  assert.match(why.stdout, /waiting for pod\/shop\/app-.*once its pods are gone/s)

  await using _ = simulatePods(admin)
  const isGone = async () => (await admin.list(Namespace)).items.every(({ metadata }) => metadata.name !== 'shop')
  await until(isGone, { what: 'the namespace is removed', timeoutMs: 15_000 })
  assert.equal((await admin.list(Secret, IN_SHOP)).items, [])
})

test.run()
