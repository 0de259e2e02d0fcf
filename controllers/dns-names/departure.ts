/** Decides whether a drain, a reboot or a removal must wait, because clients may still resolve a name to the machine. Pure. */
import { type DNSName, MAX_TTL_SECONDS } from '../../crds/dns/dns-name.ts'
import { REBOOT_LOCK_ANNOTATION } from '../../crds/keys/machines.ts'
import type { Machine } from '../../crds/machine/machine.ts'
import type { WindowState } from '../../crds/update-policy/reboot-windows.ts'
import { findCondition } from '../../lib/controller/conditions.ts'
import { formatTime } from '../../lib/time/format.ts'
import { listUsableProxies, readProxyState } from './addresses.ts'

/** A provider that has been failing for this long no longer delays anything. */
const PROVIDER_GRACE_MS = 120_000
const RECHECK_MS = 5_000
/** The end of a maintenance window that is reserved for starting the reboot. */
const REBOOT_MARGIN_MS = 60_000

export interface DnsState {
  readonly names: readonly Readonly<DNSName>[]
  readonly machines: readonly Readonly<Machine>[]
  readonly now: Date
}

export interface DnsWait {
  readonly message: string
  readonly recheckAt: Date
}

/** Returns undefined if the machine is not leaving, or may go now. */
export function findDnsWait(machine: Readonly<Machine>, state: DnsState): DnsWait | undefined {
  if (state.names.length === 0) return undefined
  const { address, health, isLeaving } = readProxyState(machine)
  if (!isLeaving || address === undefined || health === 'failed') return undefined
  // The list may come from a cache in which the machine is not leaving yet.
  const machines = state.machines.map((each) => (each.metadata.name === machine.metadata.name ? machine : each))
  return state.names
    .filter(({ metadata, spec }) => !metadata.deletionTimestamp && !spec.dryRun)
    .map((name) => awaitWithdrawal(name, address, { ...state, machines }) ?? awaitExpiry(name, address, state.now))
    .find((wait) => wait !== undefined)
}

/** What keeps a drain from completing. A reboot lock and a removal wait by themselves, after their drains. */
export function findDrainDnsWait(machine: Readonly<Machine>, state: DnsState): DnsWait | undefined {
  const holdsLock = machine.metadata.annotations?.[REBOOT_LOCK_ANNOTATION] !== undefined
  return holdsLock || machine.spec?.drain?.remove ? undefined : findDnsWait(machine, state)
}

/** When a reboot stops waiting, if the maintenance window is too short for the TTL. Otherwise it would never start. */
export function findDnsCutoff(window: WindowState, names: DnsState['names']): Date | undefined {
  if (names.length === 0 || !window.isOpen || !window.openedAt || !window.closesAt) return undefined
  const lengthMs = window.closesAt.getTime() - window.openedAt.getTime()
  const isLongEnough = names.every(({ spec }) => spec.ttlSeconds * 1_000 + REBOOT_MARGIN_MS < lengthMs)
  return isLongEnough ? undefined : new Date(window.closesAt.getTime() - Math.min(REBOOT_MARGIN_MS, lengthMs / 2))
}

function awaitWithdrawal(name: Readonly<DNSName>, address: string, { machines, now }: DnsState): DnsWait | undefined {
  if (!name.status?.addresses?.includes(address)) return undefined
  // The last address is never withdrawn, and neither is one that another machine shares.
  const staying = listUsableProxies(name, machines).filter(({ isLeaving }) => !isLeaving)
  if (staying.length === 0 || staying.some((proxy) => proxy.address === address)) return undefined

  const message = `waiting for ${address} to be withdrawn from the DNS name ${name.metadata.name}`
  const recheckAt = new Date(now.getTime() + RECHECK_MS)
  const ready = findCondition(name.status.conditions, 'Ready')
  if (ready?.reason !== 'ProviderFailed') return { message, recheckAt }
  const deadline = new Date(Date.parse(ready.lastTransitionTime) + PROVIDER_GRACE_MS)
  if (!isWithin(deadline, PROVIDER_GRACE_MS, now)) return undefined
  return { message: `${message}, until ${formatTime(deadline)} at the latest: ${ready.message}`, recheckAt }
}

function awaitExpiry({ metadata, status }: Readonly<DNSName>, address: string, now: Date): DnsWait | undefined {
  const withdrawal = status?.withdrawn?.find((each) => each.address === address)
  if (withdrawal === undefined) return undefined
  const expiry = new Date(withdrawal.cachedUntil)
  if (!isWithin(expiry, MAX_TTL_SECONDS * 1_000, now)) return undefined
  const message = `waiting until ${formatTime(expiry)} for DNS caches to drop ${address} from ${metadata.name}`
  return { message, recheckAt: expiry }
}

/** Whether the deadline is ahead. One that is much further away than its period predates a step of the clock. */
function isWithin(deadline: Date, periodMs: number, now: Date): boolean {
  const remainingMs = deadline.getTime() - now.getTime()
  return remainingMs > 0 && remainingMs <= 2 * periodMs
}
