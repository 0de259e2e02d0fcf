/** Chooses the addresses that a DNSName publishes. Pure. */
import type { DNSName, Withdrawal } from '../../crds/dns/dns-name.ts'
import { REBOOT_LOCK_ANNOTATION, UPDATE_UNDO } from '../../crds/keys/machines.ts'
import { isDraining } from '../../crds/machine/drain.ts'
import { isDeclaredRepaired } from '../../crds/machine/isolation.ts'
import type { Machine } from '../../crds/machine/machine.ts'
import { publicAddressOf } from '../../crds/machine/public-address.ts'
import { isPublicAddress } from '../../crds/subnet/ipv4-range.ts'
import { findCondition } from '../../lib/controller/conditions.ts'
import { INGRESS_READY } from '../../lib/domain/ingress/class.ts'
import { FIREWALL_BLOCKED, isExcluded } from '../../lib/domain/ingress/machines.ts'
import { activeRequest } from '../../lib/domain/machines/drain-request.ts'
import { isMachineReady } from '../../lib/domain/machines/state.ts'
import { canForward } from '../load-balancer/plan.ts'
import { isMarkedUnknown, type LeaseVerdict } from '../machine-lifecycle/plan.ts'

/** How long the proxy of a withdrawn address must be healthy before the address is published again. */
const STABLE_MS = { afterFailure: 120_000, afterPlannedAbsence: 10_000 }
/** How long after the first proxy the others may start without losing their records. */
const START_GRACE_MS = 60_000

export interface Fleet {
  readonly machines: readonly Readonly<Machine>[]
  readonly verdict: LeaseVerdict
  /** How long the machine's `ProxyState` has been unchanged. */
  readonly stableForMs: (machine: string) => number
}

export interface ProxyState {
  readonly machine: string
  readonly address: string | undefined
  /** An `impaired` proxy runs, but is firewalled or its machine is isolated. None runs without an Ingress. */
  readonly health: 'healthy' | 'held back' | 'impaired' | 'not running' | 'excluded' | 'failed'
  /** The machine is drained, or about to reboot or to be removed. */
  readonly isLeaving: boolean
}

export function readProxyState(machine: Readonly<Machine>): ProxyState {
  return {
    machine: machine.metadata.name,
    address: publicAddressOf(machine),
    health: readHealth(machine),
    isLeaving: isLeaving(machine),
  }
}

function readHealth(machine: Readonly<Machine>): ProxyState['health'] {
  if (isExcluded(machine)) return 'excluded'
  if (!isMachineReady(machine)) return 'failed'
  const proxy = findCondition(machine.status?.conditions, INGRESS_READY)
  if (proxy === undefined) return 'not running'
  if (proxy.status !== 'True') return 'failed'
  if (proxy.reason === FIREWALL_BLOCKED) return 'impaired'
  if (machine.status?.isolation?.phase === 'HeldBack') return 'held back'
  return canForward(machine) ? 'healthy' : 'impaired'
}

function isLeaving(machine: Readonly<Machine>): boolean {
  const { metadata, spec, status } = machine
  if (activeRequest(machine)?.remove || metadata.deletionTimestamp) return true
  if (status?.update?.phase === 'Rebooting' || isDrainedByUser(machine)) return true
  if (metadata.annotations?.[REBOOT_LOCK_ANNOTATION] === undefined) return false
  const lockedBoot = spec?.desiredUpdate?.bootID
  const hasRebooted = lockedBoot !== undefined && lockedBoot !== status?.bootID
  // A release that fails its trial reboots again without waiting.
  return !hasRebooted || status?.update?.phase === 'Trial' || status?.update?.phase === 'RollingBack'
}

function isDrainedByUser(machine: Readonly<Machine>): boolean {
  return isDraining(machine) && machine.metadata.annotations?.[UPDATE_UNDO] === undefined
}

export function isPublishable({ spec }: Readonly<DNSName>, { address }: ProxyState): boolean {
  return address !== undefined && (spec.private === true || isPublicAddress(address))
}

/** The best proxies that the name may point to, including those that are leaving. */
export function listUsableProxies(name: Readonly<DNSName>, machines: Fleet['machines']): ProxyState[] {
  const proxies = machines.map(readProxyState).filter((proxy) => isPublishable(name, proxy))
  const withHealth = (wanted: ProxyState['health']): ProxyState[] => proxies.filter(({ health }) => health === wanted)
  const isIngressInUse = machines
    .filter(isMachineReady)
    .some(({ status }) => findCondition(status?.conditions, INGRESS_READY) !== undefined)
  // The name must resolve before the first Ingress can get its certificate.
  if (!isIngressInUse) return withHealth('not running')
  const healthy = withHealth('healthy')
  // A held-back machine works, so it serves the name better than one that is about to stop.
  const substitutes = healthy.every((proxy) => proxy.isLeaving) ? withHealth('held back') : []
  return firstNonEmpty([...healthy, ...substitutes], withHealth('impaired'))
}

export interface Choice {
  /** Sorted. Empty if no proxy is usable, in which case the records must be left alone. */
  readonly addresses: readonly string[]
  /** The choice may change with time alone. */
  readonly isProvisional: boolean
}

export function chooseAddresses(name: Readonly<DNSName>, published: readonly string[], fleet: Fleet): Choice {
  const usable = listUsableProxies(name, fleet.machines)
  if (usable.length === 0) return { addresses: [], isProvisional: false }
  const isPublished = ({ address = '' }: ProxyState): boolean => published.includes(address)
  const staying = usable.filter((proxy) => !proxy.isLeaving)
  const stable = staying.filter((proxy) => isPublished(proxy) || isStable(name, proxy, fleet))
  const chosen = firstNonEmpty(stable, staying, usable.filter(isPublished), usable)
  const wanted = new Set(chosen.flatMap(({ address }) => address ?? []))
  const starting = listStartingProxies(name, usable, fleet).map(({ address }) => address)
  const kept = published
    .filter((address) => !wanted.has(address))
    .filter((address) => starting.includes(address) || isInDoubt(address, fleet))
  return { addresses: [...wanted, ...kept].sort(), isProvisional: kept.length > 0 || stable.length < staying.length }
}

/** The first Ingress starts a proxy on every machine, and an agent reports nothing until its own runs or has failed. */
function listStartingProxies(name: Readonly<DNSName>, usable: readonly ProxyState[], fleet: Fleet): ProxyState[] {
  const isOverdue = usable.some(({ machine }) => fleet.stableForMs(machine) >= START_GRACE_MS)
  if (isOverdue) return []
  return fleet.machines
    .map(readProxyState)
    .filter((proxy) => proxy.health === 'not running' && !proxy.isLeaving && isPublishable(name, proxy))
}

/** A machine whose link was down may report no address, or that of another interface, when it returns. */
export function appliesTo({ address, machineName }: Withdrawal, proxy: ProxyState): boolean {
  return address === proxy.address || machineName === proxy.machine
}

function isStable({ status }: Readonly<DNSName>, proxy: ProxyState, { machines, stableForMs }: Fleet): boolean {
  const withdrawal = status?.withdrawn?.find((each) => appliesTo(each, proxy))
  if (withdrawal === undefined) return true
  const machine = machines.find(({ metadata }) => metadata.name === proxy.machine)
  if (!withdrawal.planned && isDeclaredRepaired(machine?.status?.isolation)) return true
  return stableForMs(proxy.machine) >= (withdrawal.planned ? STABLE_MS.afterPlannedAbsence : STABLE_MS.afterFailure)
}

/** After an outage of the control plane, a machine that is marked as lost gets another lease in which to report. */
function isInDoubt(address: string, { machines, verdict }: Fleet): boolean {
  if (!verdict.isReliable) return true
  return machines
    .filter((machine) => publicAddressOf(machine) === address)
    .some((machine) => isMarkedUnknown(machine) && !verdict.expired.has(machine.metadata.name))
}

function firstNonEmpty<T>(...lists: readonly T[][]): T[] {
  return lists.find((list) => list.length > 0) ?? []
}
