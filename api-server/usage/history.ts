/** Answers usage queries from this server's copy of the history, with only what the caller may read. */
import { Machine, Namespace, PersistentVolumeClaim, Unit } from '../../crds/index.ts'
import { type Kind, qualifiedResource } from '../../crds/kind/kind.ts'
import { Ingress } from '../../crds/kubernetes/network.ts'
import { NodeMetrics, PodMetrics, UnitMetrics } from '../../crds/machine/resource-metrics.ts'
import type { LoadSeries } from '../../lib/domain/agent-api/stats-history.ts'
import type { ObjectRef } from '../../lib/domain/diagnosis/report.ts'
import type { UsageQuery, UsageReport } from '../../lib/domain/usage/api.ts'
import { HOUR_MS, MINUTE_MS, RETENTION_HOURS, type UsageSubject } from '../../lib/domain/usage/points.ts'
import type { UsageStore } from '../../lib/domain/usage/store.ts'
import { objectOf } from '../registry/entry.ts'
import { forbidden } from '../registry/errors.ts'
import type { Registry } from '../registry/registry.ts'
import { createRelatedLookup } from '../registry/related-objects.ts'
import { exportBlocks } from './peers.ts'
import { type Reading, readUsage } from './read.ts'
import { planSteps } from './steps.ts'
import { findUnanswered, lastRecordedMs, type MissingHours } from './unanswered.ts'

/** Enough for a day in one-minute steps. */
const DEFAULT_POINTS = 1_500
const LOAD_HISTORY_MINUTES = 15
const NOTHING: Reading = { subjects: [], isTruncated: false, machines: new Set() }

type CanRead = (kind: Kind, namespace?: string, name?: string) => boolean

/** The resource whose readers may see a kind's usage. For workloads, it is PodMetrics. */
const GUARDS = new Map<string | undefined, Kind>([
  [Machine.kind, NodeMetrics],
  [Unit.kind, UnitMetrics],
  [Ingress.kind, Ingress],
  [PersistentVolumeClaim.kind, PersistentVolumeClaim],
])

export class UsageHistory {
  readonly #registry: Registry
  readonly #store: UsageStore
  readonly #missingHours: MissingHours

  constructor(registry: Registry, store: UsageStore, missingHours: MissingHours) {
    this.#registry = registry
    this.#store = store
    this.#missingHours = missingHours
  }

  /** For other servers: the blocks are not filtered. */
  exportBlocks(query: URLSearchParams): Promise<unknown> {
    return exportBlocks(this.#store, query)
  }

  /** Rejects with 403 if the caller may not read the queried scope. The server's own components omit `canRead`. */
  async query(query: UsageQuery, canRead: CanRead = () => true, nowMs = Date.now()): Promise<UsageReport> {
    const { kind, namespace, name, points = DEFAULT_POINTS } = query
    if (!isAllowed(canRead, query)) throw refusalOf(query)
    const sinceMs = Math.max(Date.parse(query.since), nowMs - RETENTION_HOURS * HOUR_MS)
    const untilMs = query.until === undefined ? nowMs : Math.min(Date.parse(query.until), nowMs)
    const steps = planSteps(sinceMs, untilMs, points)
    const namespaces = this.#namespacesByUid(namespace)
    const resolve = (subject: UsageSubject): ObjectRef | undefined => {
      const object = this.#objectOf(subject, namespaces)
      return object && isAllowed(canRead, object) ? object : undefined
    }
    const [namespaceUid] = namespace === undefined ? [] : namespaces.keys()
    const isAbsent = namespace !== undefined && namespaceUid === undefined
    const reading = isAbsent ? NOTHING : await readUsage(this.#store, { namespaceUid, kind, name, resolve }, steps)
    const scope = {
      query,
      nowMs,
      sinceMs,
      untilMs,
      contributors: reading.machines,
      canReadMachines: canRead(NodeMetrics),
    }
    return {
      start: new Date(steps.start * MINUTE_MS).toISOString(),
      stepSeconds: steps.width * 60,
      subjects: reading.subjects,
      ...(reading.isTruncated && { isTruncated: true }),
      unanswered: await findUnanswered(this.#registry, this.#store, this.#missingHours, scope),
    }
  }

  /** The last minutes that were collected from a machine, for the `history` subresource of it or one of its units. */
  async lastLoad(machine: string, { kind, name }: ObjectRef, since?: string): Promise<LoadSeries | undefined> {
    const endMs = Math.round((await lastRecordedMs(this.#store, machine)) / MINUTE_MS) * MINUTE_MS
    const steps = planSteps(endMs - LOAD_HISTORY_MINUTES * MINUTE_MS, endMs, LOAD_HISTORY_MINUTES)
    const resolve = (subject: UsageSubject) => (subject.namespaceUid === undefined ? subject : undefined)
    const [usage] = (await readUsage(this.#store, { kind, name, resolve }, steps)).subjects
    if (usage === undefined) return undefined
    const skipped = since === undefined ? 0 : Math.max(0, Math.floor(Date.parse(since) / MINUTE_MS) - steps.start)
    const series = Object.entries(usage.series).map(([field, values]) => [field, values.slice(skipped)])
    return { stepSeconds: 60, end: new Date(endMs).toISOString(), series: Object.fromEntries(series) }
  }

  /** The names of one namespace, or of all. */
  #namespacesByUid(name: string | undefined): ReadonlyMap<string | undefined, string> {
    const lookup = createRelatedLookup(this.#registry, undefined)
    const namespaces = name === undefined ? lookup.list(Namespace) : [lookup.find(Namespace, name)]
    const existing = namespaces.filter((namespace) => namespace !== undefined)
    return new Map(existing.map(({ metadata }) => [metadata.uid, metadata.name]))
  }

  /** Undefined if the subject's namespace has been deleted, even during the query. */
  #objectOf(subject: UsageSubject, namespaces: ReadonlyMap<string | undefined, string>): ObjectRef | undefined {
    const { kind, name, namespaceUid } = subject
    const group = this.#registry.feed.kinds.all.find((served) => served.kind === kind)?.group
    if (namespaceUid === undefined) return isClusterScoped(kind) ? { kind, group, name } : undefined
    const namespace = namespaces.get(namespaceUid)
    // A pod can name any kind as its owner, but must not appear among the machines or units.
    if (namespace === undefined || isClusterScoped(kind)) return undefined
    const entry = this.#registry.find({ kind: Namespace, namespace: undefined, name: namespace })
    return entry && objectOf(entry).metadata.uid === namespaceUid ? { kind, group, namespace, name } : undefined
  }
}

type Scope = Pick<UsageQuery, 'kind' | 'namespace' | 'name'>

function isClusterScoped(kind: string | undefined): boolean {
  return GUARDS.get(kind)?.scope === 'Cluster'
}

function isAllowed(canRead: CanRead, { kind, namespace, name }: Scope): boolean {
  const guard = GUARDS.get(kind)
  if (guard === undefined) return canRead(PodMetrics, namespace)
  return canRead(guard, isClusterScoped(kind) ? undefined : namespace, name)
}

function refusalOf({ kind, namespace }: Scope): Error {
  const resource = qualifiedResource(GUARDS.get(kind) ?? PodMetrics)
  const where =
    namespace === undefined || isClusterScoped(kind) ? 'at the cluster scope' : `in namespace "${namespace}"`
  return forbidden(`this usage history requires permission to read ${resource} ${where}`)
}
