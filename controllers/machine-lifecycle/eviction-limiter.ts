/**
 * Limits pod eviction when most machines of a zone are silent. The likely cause is then the network: the pods still run,
 * and the remaining machines have no room for them. The thresholds and rates are those of Kubernetes' node controller.
 * Machines without a zone label form one zone. Units are not affected.
 */
import { zoneOf } from '../../crds/kubernetes/node-labels.ts'
import type { Machine } from '../../crds/machine/machine.ts'
import { findDiskFailure, findPodFault } from '../../crds/machine/machine-faults.ts'
import { findCondition } from '../../lib/controller/conditions.ts'
import type { EventDetails, EventRecorder } from '../../lib/controller/events.ts'
import { isMarkedUnknown } from './plan.ts'

export interface EvictionInput {
  readonly machines: readonly Readonly<Machine>[]
  /** Lost machines with pods that are due for eviction. */
  readonly due: ReadonlySet<string>
  readonly hasMissedRenewals: (machine: string) => boolean
  readonly leaseMsOf: (machine: string) => number
  /** Monotonic. */
  readonly nowMs: number
}

export interface EvictionLimiter {
  /** Returns the machines of `due` whose pods must stay for now, and records an Event on each. Call it in every round. */
  throttle(situation: EvictionInput): ReadonlySet<string>
}

const MIN_UNHEALTHY = 3
const UNHEALTHY_SHARE = 0.55
/** Up to this size, eviction stops altogether. */
const SMALL_ZONE = 50
const LARGE_ZONE_INTERVAL_MS = 100_000
/** A whole zone is down and others are not: its pods should move there. */
const LOST_ZONE_INTERVAL_MS = 10_000

interface Zone {
  size: number
  unhealthy: number
  /** The longest lease among the silent machines. */
  leaseMs: number
  readonly due: Readonly<Machine>[]
}

interface Limit {
  /** Between two machines; Infinity suspends eviction. */
  readonly intervalMs: number
  readonly event: EventDetails
  /** A limit outlasts its cause by a lease: machines return one by one, and the last must not be evicted for that. */
  readonly untilMs: number
  lastEvictionMs: number
}

export function createEvictionLimiter(events: Pick<EventRecorder, 'record'>): EvictionLimiter {
  const limits = new Map<string, Limit>()
  /** Machines that the rate limit has admitted; all their pods are evicted. */
  const admitted = new Set<string>()
  let held: ReadonlySet<string> = new Set()
  const admit = (name: string, limit: Limit, nowMs: number): boolean => {
    if (admitted.has(name)) return true
    if (!Number.isFinite(limit.intervalMs) || nowMs - limit.lastEvictionMs < limit.intervalMs) return false
    limit.lastEvictionMs = nowMs
    admitted.add(name)
    return true
  }
  const throttle = (situation: EvictionInput): ReadonlySet<string> => {
    const zones = zonesOf(situation)
    updateLimits(limits, zones, situation.nowMs)
    for (const name of admitted) if (!situation.due.has(name)) admitted.delete(name)
    const waiting = [...limits].flatMap(([zone, limit]) =>
      (zones.get(zone)?.due ?? [])
        .filter(({ metadata }) => !admit(metadata.name, limit, situation.nowMs))
        .map((machine) => ({ machine, limit })),
    )
    for (const { machine, limit } of waiting) if (!held.has(machine.metadata.name)) events.record(machine, limit.event)
    held = new Set(waiting.map(({ machine }) => machine.metadata.name))
    return held
  }
  return { throttle }
}

function zonesOf({ machines, due, hasMissedRenewals, leaseMsOf }: EvictionInput): ReadonlyMap<string, Zone> {
  const zones = new Map<string, Zone>()
  for (const machine of machines) {
    const { name } = machine.metadata
    const key = zoneOf(machine)
    const zone = zones.get(key) ?? { size: 0, unhealthy: 0, leaseMs: 0, due: [] }
    zones.set(key, zone)
    zone.size++
    if (due.has(name)) zone.due.push(machine)
    if (isMarkedUnknown(machine) || hasMissedRenewals(name)) zone.unhealthy++
    if (hasMissedRenewals(name)) zone.leaseMs = Math.max(zone.leaseMs, leaseMsOf(name))
  }
  return zones
}

function updateLimits(limits: Map<string, Limit>, zones: ReadonlyMap<string, Zone>, nowMs: number): void {
  const isAnyHealthy = [...zones.values()].some(({ size, unhealthy }) => unhealthy < size)
  for (const [name, zone] of zones) {
    if (zone.unhealthy < MIN_UNHEALTHY || zone.unhealthy / zone.size < UNHEALTHY_SHARE) continue
    const intervalMs = intervalOf(zone, isAnyHealthy)
    const lastEvictionMs = limits.get(name)?.lastEvictionMs ?? Number.NEGATIVE_INFINITY
    limits.set(name, {
      intervalMs,
      lastEvictionMs,
      event: describe(name, zone, intervalMs),
      untilMs: nowMs + zone.leaseMs,
    })
  }
  for (const [name, { untilMs }] of limits) if (nowMs >= untilMs) limits.delete(name)
}

function intervalOf({ size, unhealthy }: Zone, isAnyHealthy: boolean): number {
  if (unhealthy === size) return isAnyHealthy ? LOST_ZONE_INTERVAL_MS : Number.POSITIVE_INFINITY
  return size > SMALL_ZONE ? LARGE_ZONE_INTERVAL_MS : Number.POSITIVE_INFINITY
}

function describe(name: string, { size, unhealthy }: Zone, intervalMs: number): EventDetails {
  const cause = `${unhealthy} of ${size} machines${name ? ` in zone ${name}` : ''} are unreachable`
  const next = 'Check the network; if a machine is gone for good, run: flotilla machine remove NAME --force'
  const [reason, effect] = Number.isFinite(intervalMs)
    ? ['PodEvictionRateLimited', `limited to one machine every ${intervalMs / 1_000} s`]
    : ['PodEvictionSuspended', 'suspended']
  return { type: 'Warning', reason, message: `${cause}, so pod eviction is ${effect}. ${next}` }
}

export interface FaultSuspension {
  /** The Event that explains why pods stay. Undefined if they may be replaced. */
  readonly ofPods: EventDetails | undefined
  readonly includesUnits: boolean
}

/**
 * A failure of the disk or of Docker on most of the ready machines has a common cause, such as shared storage or a bad
 * package, and moving workloads would not help.
 */
export function findFaultSuspension(ready: readonly Readonly<Machine>[]): FaultSuspension {
  const includesUnits = ready.filter(findDiskFailure).length >= ready.length * UNHEALTHY_SHARE
  const podHosts = ready.filter(({ status }) => findCondition(status?.conditions, 'DockerReady')?.reason !== 'NoDocker')
  const faulty = podHosts.filter(findPodFault).length
  if (faulty === 0 || faulty < podHosts.length * UNHEALTHY_SHARE) return { ofPods: undefined, includesUnits }
  const cause = `${faulty} of ${podHosts.length} machines cannot start pods`
  const message = `${cause}, so pod eviction is suspended. For the causes, run: flotilla status`
  return { ofPods: { type: 'Warning', reason: 'PodEvictionSuspended', message }, includesUnits }
}
