/** Syncs one DNSName on demand, for machines that the test describes. */
import { type SyncDeps, syncName } from '../../../controllers/dns-names/sync.ts'
import { DNSName } from '../../../crds/dns/dns-name.ts'
import { Secret } from '../../../crds/kubernetes/index.ts'
import type { Machine } from '../../../crds/machine/machine.ts'
import { systemClock } from '../../../lib/time/clock.ts'
import { startControlPlane } from '../../support/api/control-plane.ts'
import { PROXY_FAILED, proxyMachine, SERVING } from '../../support/objects/proxy-machines.ts'

export const HOST = 'shop.test'

export function machinesOf(healthy: readonly number[], failed: readonly number[] = []): Machine[] {
  return [
    ...healthy.map((index) => proxyMachine(index, SERVING)),
    ...failed.map((index) => proxyMachine(index, PROXY_FAILED)),
  ]
}

export async function startName(provider: DNSName['spec']['provider'], server: string, key: string) {
  const plane = await startControlPlane({ controllers: false })
  const { admin } = plane
  await admin.create(Secret, { metadata: { name: 'dns', namespace: 'kube-system' }, stringData: { key } })
  const spec = { provider, server, secretRef: { name: 'dns', key: 'key' }, ttlSeconds: 60 }
  await admin.create(DNSName, { metadata: { name: HOST }, spec })
  const sync = async (machines: readonly Machine[], implementation = syncName) => {
    const verdict = { isReliable: true, expired: new Set<string>() }
    const deps: SyncDeps = {
      client: admin,
      awaitLeadership: () => Promise.resolve(),
      events: { record: () => {} },
      clock: systemClock,
      observeFleet: () => ({ machines, verdict, stableForMs: () => Number.POSITIVE_INFINITY }),
    }
    const failure = await implementation(deps, await admin.get(DNSName, HOST), new AbortController().signal)
    const { status } = await admin.get(DNSName, HOST)
    const { reason = '', message = '' } = status?.conditions?.[0] ?? {}
    return { ...status, reason, message, failure }
  }
  return { ...plane, sync }
}
