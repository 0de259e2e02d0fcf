/** Computes the status of a DNSName. Pure. */
import type { DNSName, Withdrawal } from '../../crds/dns/dns-name.ts'
import { setCondition } from '../../lib/controller/conditions.ts'
import { appliesTo, type Fleet, readProxyState } from './addresses.ts'
import type { Outcome } from './plan.ts'

type Status = NonNullable<DNSName['status']>

export function buildStatus(name: Readonly<DNSName>, outcome: Outcome, { machines }: Fleet, now: Date): Status {
  const { reason, message, addresses, otherOwnerID } = outcome
  const { metadata, status } = name
  const ready = { type: 'Ready', status: reason === 'Published' ? 'True' : 'False', reason, message } as const
  // The new owner's `takeOverFrom` still names our ID, so taking the name back requires another one.
  const wasTaken = otherOwnerID !== undefined && status?.otherOwnerID === undefined
  const withdrawn = otherOwnerID === undefined ? listWithdrawals(name, addresses, machines, now) : []
  return {
    observedGeneration: metadata.generation ?? 0,
    addresses: [...addresses],
    ...(withdrawn.length > 0 && { withdrawn }),
    ...(!wasTaken && { ownerID: status?.ownerID }),
    ...(otherOwnerID !== undefined && { otherOwnerID }),
    conditions: setCondition(status?.conditions, ready, now),
  }
}

/** An entry lasts until its machine is published again or is removed. */
function listWithdrawals(
  { spec, status }: Readonly<DNSName>,
  published: readonly string[],
  machines: Fleet['machines'],
  now: Date,
): Withdrawal[] {
  const proxies = machines.map(readProxyState)
  const cachedUntil = new Date(now.getTime() + spec.ttlSeconds * 1_000).toISOString()
  const candidates = (status?.addresses ?? []).map((address): Withdrawal => {
    const failed = proxies
      .filter((proxy) => proxy.address === address && !proxy.isLeaving)
      .find(({ health }) => health === 'failed' || health === 'impaired' || health === 'held back')
    return { address, cachedUntil, planned: failed === undefined, ...(failed && { machineName: failed.machine }) }
  })
  const unpublished = proxies.filter(({ address = '' }) => !published.includes(address))
  return [...(status?.withdrawn ?? []), ...candidates]
    .filter(({ address }) => !published.includes(address))
    .filter((withdrawal) => unpublished.some((proxy) => appliesTo(withdrawal, proxy)))
}
