/** When the dns-name controller contacts its provider. The test calls the reconciler and sets its clock. */
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { createReconcile } from '../../../controllers/dns-names/index.ts'
import { DNSName } from '../../../crds/dns/dns-name.ts'
import { Secret } from '../../../crds/kubernetes/index.ts'
import { systemClock } from '../../../lib/time/clock.ts'
import { startControlPlane } from '../../support/api/control-plane.ts'
import { log } from '../../support/log.ts'
import { addressOf, proxyMachine } from '../../support/objects/proxy-machines.ts'
import { rateLimited, startCloudflare, TOKEN } from '../acme/cloudflare.ts'

const test = suite('the schedule of a DNSName')
const HOST = 'shop.test'

test('drift is repaired after a minute, a rate limit delays even a change, and a former leader changes nothing', async () => {
  await using plane = await startControlPlane({ controllers: false })
  const { admin } = plane
  const cloudflare = await startCloudflare(HOST)
  using _ = { [Symbol.dispose]: cloudflare.stop }
  await admin.create(Secret, { metadata: { name: 'dns', namespace: 'kube-system' }, stringData: { key: TOKEN } })
  const secretRef = { name: 'dns', key: 'key' }
  const spec = { provider: 'cloudflare', server: cloudflare.url, secretRef, ttlSeconds: 60 } as const
  let name = await admin.create(DNSName, { metadata: { name: HOST }, spec })
  let machines = [proxyMachine(1)]
  let nowMs = 0
  let isLeader = true
  const reconcile = createReconcile({
    client: admin,
    awaitLeadership: () => (isLeader ? Promise.resolve() : Promise.reject(new Error('no longer the leader'))),
    events: { record: () => {} },
    clock: { ...systemClock, monotonicMs: () => nowMs },
    dnsNames: { get: () => name, list: () => [name] },
    observeFleet: () => ({ machines, verdict: { isReliable: true, expired: new Set() }, stableForMs: () => 0 }),
  })
  const reconcileAt = async (seconds: number, published: number[]) => {
    nowMs = seconds * 1_000
    const result = await reconcile({ name: HOST }, { signal: new AbortController().signal, log })
    name = await admin.get(DNSName, HOST)
    const addresses = [...cloudflare.records.values()].filter(({ type }) => type === 'A').map(({ content }) => content)
    assert.equal(addresses, published.map(addressOf), `after ${seconds} s`)
    return result
  }

  await reconcileAt(0, [1])
  assert.equal(await reconcileAt(0, [1]), { requeueAfterMs: 60_000 })
  const { resourceVersion } = name.metadata
  cloudflare.records.clear()
  await reconcileAt(59, [])
  await reconcileAt(60, [1])
  assert.is(name.metadata.resourceVersion, resourceVersion)

  cloudflare.state.fault = () => rateLimited(300)
  await reconcileAt(120, [1])
  assert.is(name.status?.conditions?.[0]?.reason, 'ProviderFailed')
  cloudflare.state.fault = undefined
  machines = [proxyMachine(2)]
  await reconcileAt(300, [1])
  await reconcileAt(421, [2])

  isLeader = false
  machines = [proxyMachine(1)]
  await reconcileAt(500, [2])
})

test.run()
