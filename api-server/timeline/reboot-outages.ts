/**
 * Reconstructs the outages that reboots have caused. The diagnosis misses them if the servers were off too, or if the
 * machine returned before its Lease expired.
 */

import { MACHINE_LEASES } from '../../crds/group.ts'
import { type Deployment, Lease, Machine, Namespace, Pod, Service, Unit } from '../../crds/index.ts'
import type { ApiObject, RelatedObjects } from '../../crds/kind/kind.ts'
import * as network from '../../crds/kubernetes/network.ts'
import { summarizeReboot } from '../../crds/machine/last-reboot.ts'
import { ACTIVE, READY, SCHEDULED } from '../../crds/unit/unit-conditions.ts'
import type { Ingress } from '../../lib/domain/ingress/class.ts'
import { isMachineReady } from '../../lib/domain/machines/state.ts'
import { isPodAvailable, isTerminal } from '../../lib/domain/workloads/pod-state.ts'
import { isUnitAvailable } from '../../lib/domain/workloads/unit-state.ts'
import { groupBy } from '../../lib/util/group-by.ts'
import { createdMs } from '../diagnosis/health/job.ts'
import { latestMs } from '../diagnosis/health/result.ts'
import { read } from '../notifications/storage.ts'
import type { Registry } from '../registry/registry.ts'
import { createRelatedLookup } from '../registry/related-objects.ts'
import { isOneShotOrTriggered } from './findings.ts'
import { dayOf, findScope, getPage, identify, type StoredEntry, toTime } from './pages.ts'
import { REBOOTED } from './plan.ts'
import { readEntries, saveEntries } from './retention.ts'
import { findWorkload, toRef } from './sources/detector.ts'

interface Instance {
  readonly object: Readonly<ApiObject>
  readonly workload: Readonly<ApiObject>
  readonly machine: string
  readonly scheduledMs: number
  /** Since when it serves, according to a status that may predate the reboot. */
  readonly servingMs: number | undefined
}

interface Downtime {
  readonly startMs: number
  /** Infinite while it lasts. */
  readonly endMs: number
  readonly cause: string
}

interface Reboot extends Downtime {
  readonly reportedMs: number
  /** Whether the agent has had the time to report its units too. */
  readonly hasReportedUnits: boolean
}

/** By the name of the machine. */
type Reboots = ReadonlyMap<string, Reboot>

/** A workload that is still down this long after the boot has another problem, which the diagnosis reports. */
const WINDOW_MS = 10 * 60_000
const REPORT_MS = 30_000
const NEVER = Number.POSITIVE_INFINITY

export class RebootOutages {
  readonly #registry: Registry
  /** The final results by workload UID, which later restarts must not change. */
  readonly #settled = new Map<string, Downtime | undefined>()
  /** The entries that this recorder may still extend. */
  readonly #lasting = new Set<string>()
  #reboots: Reboots = new Map()
  #isPending = false

  constructor(registry: Registry) {
    this.#registry = registry
  }

  async record(nowMs: number): Promise<void> {
    const fleet = createRelatedLookup(this.#registry, undefined)
    const reboots = listReboots(fleet, this.#reboots, nowMs)
    const hasNewReboot = [...reboots].some(([name, { endMs }]) => this.#reboots.get(name)?.endMs !== endMs)
    this.#reboots = reboots
    if (hasNewReboot || reboots.size === 0) this.#settled.clear()
    if (reboots.size === 0) this.#lasting.clear()
    this.#isPending = reboots.size > 0 && (this.#isPending || hasNewReboot)
    if (!this.#isPending) return
    const results: boolean[] = []
    for (const namespace of [undefined, ...fleet.list(Namespace).map(({ metadata }) => metadata.name)])
      results.push(await this.#recordNamespace(namespace, nowMs))
    this.#isPending = results.includes(false)
  }

  /** Resolves to whether all its results are final. */
  async #recordNamespace(namespace: string | undefined, nowMs: number): Promise<boolean> {
    const related = createRelatedLookup(this.#registry, namespace)
    const instances = namespace === undefined ? listUnits(related) : listPods(related)
    const workloads = groupBy(instances, ({ workload }) => workload.metadata.uid ?? '')
    const outages = new Map<Readonly<ApiObject>, Downtime>()
    const byInstance = new Map<Instance, Downtime | undefined>()
    for (const [uid, own] of workloads) {
      const result = this.#settled.has(uid) ? this.#settled.get(uid) : this.#findOutage(own)
      const outage = result === 'unknown' ? undefined : result
      if (result !== 'unknown' && outage?.endMs !== NEVER) this.#settled.set(uid, outage)
      if (outage && own[0]) outages.set(own[0].workload, outage)
      for (const instance of own) byInstance.set(instance, outage)
    }
    if (outages.size > 0)
      await this.#save(
        findScope(this.#registry, namespace),
        [...outages, ...findDependents(byInstance, related)],
        nowMs,
      )
    return [...workloads.keys()].every((uid) => this.#settled.has(uid))
  }

  /** The time in which none of a workload's instances served. Unknown until all their machines have reported. */
  #findOutage(instances: readonly Instance[]): Downtime | 'unknown' | undefined {
    const reboot = findLatest(instances.flatMap(({ machine }) => this.#reboots.get(machine) ?? []))
    if (reboot === undefined) return undefined
    const earlier = instances.filter(
      ({ object, scheduledMs }) => Math.max(createdMs(object), scheduledMs) < reboot.startMs,
    )
    // A replica that has been removed since then may have served.
    const replicas = (instances[0]?.workload as Deployment | undefined)?.spec.replicas || 1
    if (earlier.length < replicas) return undefined
    const downtimes = instances.map((instance) =>
      earlier.includes(instance)
        ? this.#findDowntime(instance, reboot)
        : { ...reboot, endMs: instance.servingMs ?? NEVER },
    )
    if (downtimes.includes(undefined)) return undefined
    return downtimes.every((each) => each !== 'unknown') ? intersect(downtimes) : 'unknown'
  }

  #findDowntime(instance: Instance, latest: Downtime): Downtime | 'unknown' | undefined {
    const name = instance.machine
    const reboot = this.#reboots.get(name)
    if (reboot) return { ...reboot, endMs: findReturnMs(instance, reboot) }
    const lease = read<Lease>(this.#registry, { kind: Lease, namespace: MACHINE_LEASES, name })
    const heartbeatMs = Date.parse(lease?.spec?.renewTime ?? '') || 0
    if (heartbeatMs > latest.endMs) return undefined
    const machine = read<Machine>(this.#registry, { kind: Machine, namespace: undefined, name })
    return machine && isMachineReady(machine) ? 'unknown' : { ...latest, startMs: heartbeatMs, endMs: NEVER }
  }

  async #save(scope: string, outages: readonly [Readonly<ApiObject>, Downtime][], nowMs: number): Promise<void> {
    const { store } = this.#registry
    const days = new Set([dayOf(nowMs - WINDOW_MS), dayOf(nowMs)])
    const pages = await Promise.all([...days].map((day) => getPage(store, day, scope)))
    const stored = new Set(pages.flatMap(readEntries).map(identify))
    const due = outages
      .map(([object, outage]) => ({ entry: toEntry(object, outage, nowMs), isLasting: outage.endMs === NEVER }))
      .filter(({ entry }) => !stored.has(identify(entry)) || this.#lasting.has(identify(entry)))
    await saveEntries(
      store,
      scope,
      due.map(({ entry }) => entry),
    )
    for (const { entry, isLasting } of due) {
      if (isLasting) this.#lasting.add(identify(entry))
      else this.#lasting.delete(identify(entry))
    }
  }
}

function listReboots(fleet: RelatedObjects, known: Reboots, nowMs: number): Reboots {
  const reboots = new Map<string, Reboot>()
  for (const { metadata, status } of fleet.list(Machine) as Machine[]) {
    if (status?.lastReboot === undefined) continue
    const { bootTime, downTime = bootTime } = status.lastReboot
    const [startMs, endMs] = [Date.parse(downTime), Date.parse(bootTime)]
    const cause = `machine/${metadata.name}: it ${summarizeReboot(status.lastReboot)}`
    const before = known.get(metadata.name)
    const reportedMs = before?.endMs === endMs ? before.reportedMs : nowMs
    if (startMs <= endMs && endMs <= nowMs && nowMs - endMs < WINDOW_MS)
      reboots.set(metadata.name, {
        startMs,
        endMs,
        cause,
        reportedMs,
        hasReportedUnits: nowMs - reportedMs >= REPORT_MS,
      })
  }
  return reboots
}

function findReturnMs({ object, servingMs = NEVER }: Instance, reboot: Reboot): number {
  if (servingMs >= reboot.endMs) return servingMs
  // The conditions of a unit do not change if it is active again in the agent's first report.
  return object.kind === Unit.kind && reboot.hasReportedUnits ? reboot.reportedMs : NEVER
}

function listPods(related: RelatedObjects): Instance[] {
  return (related.list(Pod) as Pod[]).flatMap((pod) => {
    const { spec, status } = pod
    const workload = findWorkload(pod, related)
    if (!spec.nodeName || isTerminal(pod) || workload.apiVersion.startsWith('batch/')) return []
    const readyAt = status?.conditions?.find(({ type }) => type === READY)?.lastTransitionTime
    const starts = (status?.containerStatuses ?? []).map(({ state }) => state?.running?.startedAt)
    const servingMs = isPodAvailable(pod) ? latestMs([readyAt, ...starts]) : undefined
    return { object: pod, workload, machine: spec.nodeName, scheduledMs: latestMs([status?.startTime]), servingMs }
  })
}

function listUnits(related: RelatedObjects): Instance[] {
  return (related.list(Unit) as Unit[]).flatMap((unit) => {
    const { spec, status } = unit
    if (!spec.machineName || spec.desiredState !== 'launched' || isOneShotOrTriggered(unit)) return []
    const conditions = (status?.conditions ?? []).filter(({ type }) => type === ACTIVE || type === READY)
    const times = conditions.map(({ lastTransitionTime }) => lastTransitionTime)
    const scheduledMs = latestMs([status?.conditions?.find(({ type }) => type === SCHEDULED)?.lastTransitionTime])
    const servingMs = isUnitAvailable(unit) ? latestMs(times) : undefined
    return { object: unit, workload: findWorkload(unit, related), machine: spec.machineName, scheduledMs, servingMs }
  })
}

/** A Service or Ingress was down while all workloads behind it were. */
function findDependents(
  pods: ReadonlyMap<Instance, Downtime | undefined>,
  related: RelatedObjects,
): [Readonly<ApiObject>, Downtime][] {
  const found: [Readonly<ApiObject>, Downtime][] = []
  const services = new Map<string | undefined, Downtime>()
  for (const service of related.list(Service) as Service[]) {
    const selector = Object.entries(service.spec?.selector ?? {})
    const selected = [...pods].filter(([{ object }]) =>
      selector.every(([key, value]) => object.metadata.labels?.[key] === value),
    )
    const outage = intersect(selected.map(([, downtime]) => downtime))
    if (selector.length === 0 || outage === undefined || createdMs(service) > outage.startMs) continue
    services.set(service.metadata.name, outage)
    found.push([service, outage])
  }
  for (const ingress of related.list(network.Ingress) as Ingress[]) {
    const { defaultBackend, rules = [] } = ingress.spec ?? {}
    const backends = [defaultBackend, ...rules.flatMap(({ http }) => http?.paths ?? []).map(({ backend }) => backend)]
    const outage = intersect(backends.filter(Boolean).map((backend) => services.get(backend?.service?.name)))
    if (outage && createdMs(ingress) <= outage.startMs) found.push([ingress, outage])
  }
  return found
}

function intersect(downtimes: readonly (Downtime | undefined)[]): Downtime | undefined {
  if (!downtimes.every((each) => each !== undefined)) return undefined
  const latest = findLatest(downtimes)
  const endMs = Math.min(...downtimes.map((each) => each.endMs))
  return latest && latest.startMs < endMs ? { ...latest, endMs } : undefined
}

function findLatest(downtimes: readonly Downtime[]): Downtime | undefined {
  return downtimes.toSorted((one, other) => one.startMs - other.startMs).at(-1)
}

function toEntry(object: Readonly<ApiObject>, { startMs, endMs, cause }: Downtime, nowMs: number): StoredEntry {
  const period = { start: toTime(startMs), end: toTime(Math.min(endMs, nowMs)) }
  const description = { reason: REBOOTED, summary: 'was unavailable', cause }
  return {
    id: `${period.start} ${REBOOTED}`,
    type: 'Problem',
    object: toRef(object),
    ...period,
    ...description,
    isDown: true,
  }
}
