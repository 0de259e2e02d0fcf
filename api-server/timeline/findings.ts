/** Reduces reports of the diagnosis to findings, and determines when each began. */
import { MACHINE_LEASES } from '../../crds/group.ts'
import {
  CronJob,
  DaemonSet,
  Deployment,
  EndpointSlice,
  Job,
  Lease,
  Machine,
  Pod,
  Service,
  StatefulSet,
  Unit,
} from '../../crds/index.ts'
import type { ApiObject, Kind } from '../../crds/kind/kind.ts'
import { SERVICE_NAME_LABEL } from '../../crds/kubernetes/well-known-keys.ts'
import { ACTIVE, READY } from '../../crds/unit/unit-conditions.ts'
import { isParent } from '../../crds/unit/unit-set.ts'
import { parseValidUnit } from '../../crds/unit/unit-trigger.ts'
import {
  type Cause,
  CONTROL_PLANE,
  concernsOnlyData,
  type FleetReport,
  formatRef,
  type Notice,
  type ObjectRef,
  type Problem,
} from '../../lib/domain/diagnosis/report.ts'
import { ownerChain } from '../../lib/domain/workloads/owner-chain.ts'
import { isUnitAvailable } from '../../lib/domain/workloads/unit-state.ts'
import { read } from '../notifications/storage.ts'
import { managedFieldsOf } from '../registry/entry.ts'
import type { Registry } from '../registry/registry.ts'
import type { StoredDescription, StoredEntry } from './pages.ts'
import { type DatedFinding, type Finding, isSameProblem, UNAVAILABLE } from './plan.ts'

/** The kinds whose outages are recorded even if they end within the grace period. */
export const SERVING_KINDS: readonly Kind[] = [Machine, Unit, Deployment, StatefulSet, DaemonSet]
const DATED_KINDS: readonly Kind[] = [...SERVING_KINDS, CronJob, Job, Pod]
/** A recovery that seems older than this comes from a machine's wrong clock. */
const MAX_RECOVERY_AGE_MS = 60_000
/** The longest time that the loss of a machine or a leader can go unreported. */
const MAX_DETECTION_MS = 15 * 60_000
/** A creation time is rounded down, and a new object has no status at first. */
const NEW_OBJECT_MS = 5_000
/** The time that a new machine has for its first report. */
const JOIN_MS = 120_000
/** The time of a write is rounded down to this. */
const WRITE_PRECISION_MS = 1_000

/** One finding for each object and reason. */
export function listFindings({ problems, progressing }: FleetReport): Finding[] {
  const outages = progressing.filter(({ isDown }) => isDown).map(toOutage)
  return deduplicate([...problems.flatMap(toFindings), ...outages])
}

/** The diagnosis reports a CronJob's pod by itself once the pod has outlived its run. */
export function attributeToCronJobs<T extends Finding>(registry: Registry, findings: readonly T[]): T[] {
  const attributed = findings.map((finding): T => {
    const { kind, group, namespace, name } = finding.object
    const pod = kind === Pod.kind && !group ? read<Pod>(registry, { kind: Pod, namespace, name }) : undefined
    const owner = pod && ownerChain(pod).at(-1)
    if (owner?.kind !== CronJob.kind || !registry.find({ kind: CronJob, namespace, name: owner.name })) return finding
    const object = { kind: CronJob.kind, group: CronJob.group, namespace, name: owner.name }
    const description = { ...finding.description, summary: `has a stuck pod, ${name}` }
    return { ...finding, object, description, isDown: undefined }
  })
  return deduplicate(attributed)
}

function deduplicate<T extends Finding>(findings: readonly T[]): T[] {
  const byObject = new Map<string, T[]>()
  for (const finding of findings) {
    const others = byObject.get(formatRef(finding.object)) ?? []
    const isRepeated = others.some(({ description }) => isSameProblem(description.reason, finding.description.reason))
    if (!isRepeated) byObject.set(formatRef(finding.object), [...others, finding])
  }
  return [...byObject.values()].flat()
}

function toFindings(problem: Problem): Finding[] {
  const { object, summary, cause, otherCauses = [], isDown } = problem
  // This problem outlasts the crashes, during which alone the object is down.
  const isSeries = cause.reason === 'RepeatedFailures'
  const isAdvisory = isSeries || concernsOnlyData(problem) || problem.isAdvanceWarning === true
  const findings = [cause, ...otherCauses].map((each): Finding => {
    if (object.kind === Machine.kind && each.reason === 'MachineFlapping') return toHoldBack(object, each)
    const description = describe(object, isSeries ? 'keeps failing' : summary, each)
    return { object, description, isDown: isSeries ? undefined : isDown, isAdvisory, since: each.since }
  })
  return isSeries && isDown ? [...findings, toOutage({ object, message: summary })] : findings
}

/** Omits the deadline and the count, which change while the problem lasts. Each hold-back has an entry with those. */
function toHoldBack(object: ObjectRef, cause: Cause): Finding {
  const message = cause.message.split('; the last time, ').at(-1) ?? ''
  return { object, description: describe(object, 'keeps failing', { ...cause, message }), since: cause.since }
}

function describe(subject: ObjectRef, summary: string, cause: Cause): StoredDescription {
  const { object, reason, message, machine, inputs = [], related = [] } = cause
  const mayQuoteSecret = object.kind === 'Ingress' && (reason.startsWith('Certificate') || inputs.length > 1)
  const quotes = mayQuoteSecret ? { kind: 'Secret' } : { kind: object.kind, group: object.group }
  const origin = formatRef(object) === formatRef(subject) ? '' : `${formatRef({ ...object, namespace: undefined })}: `
  // A suggested command is outdated by the time that the entry is read.
  const [fact = ''] = message.split('; run "')
  // Clients add the machine.
  const suffix = ` on ${machine}`
  const brief = summary.endsWith(suffix) ? summary.slice(0, -suffix.length) : summary
  const names = related.filter(({ kind }) => kind === Machine.kind).map(({ name }) => name)
  const relatedMachines = names.sort().join(',') || undefined
  return { reason, summary: withoutAges(brief), cause: origin + withoutAges(fact), machine, relatedMachines, quotes }
}

/** An entry is read later, so its text must not be relative to the present. */
function withoutAges(text: string): string {
  return text
    .replace(', most recently a few seconds ago', '')
    .replace(/\b\d\w* ago, at /g, 'at ')
    .replace(/ ago\b/g, ' earlier')
}

function toOutage({ object, message }: Notice): Finding {
  const { kind, group, name } = object
  const details =
    kind === Machine.kind ? { cause: 'it sends no heartbeats', machine: name } : { cause: `it ${message}` }
  const description = { reason: UNAVAILABLE, summary: 'is unavailable', ...details, quotes: { kind, group } }
  return { object, description, isDown: true }
}

/** An object stopped being healthy between these two checks. */
interface Onset {
  readonly healthyMs: number
  readonly seenMs: number
}

/** Compares consecutive reports, because the `since` of a cause may be missing, or just the object's creation. */
export class OnsetTracker {
  /** The last time that the store was unavailable, which also stops the heartbeats of healthy machines. */
  storeOutageMs = 0
  readonly #registry: Registry
  #checkedMs: number
  #previousCheckMs = 0
  #progressing = new Map<string, Onset>()
  /** The objects that were down in the last report, if there was one. */
  #down: ReadonlySet<string> | undefined

  /** `checkedMs` is when another server or process last recorded. */
  constructor(registry: Registry, checkedMs: number) {
    this.#registry = registry
    this.#checkedMs = checkedMs
  }

  observe(report: FleetReport, nowMs: number): DatedFinding[] {
    const onsetOf = (object: ObjectRef): Onset =>
      this.#progressing.get(formatRef(object)) ?? { healthyMs: this.#checkedMs, seenMs: nowMs }
    const findings = listFindings(report).map((finding) => {
      const startMs = this.#findStartMs(finding, onsetOf(finding.object), nowMs)
      const { object, description } = finding
      const restartedAtOnce = !this.#down?.has(formatRef(object)) && this.#findRestartedUnit(object, description.reason)
      return { ...finding, startMs, isDown: restartedAtOnce ? undefined : finding.isDown }
    })
    this.#progressing = new Map(report.progressing.map(({ object }) => [formatRef(object), onsetOf(object)]))
    this.#down = new Set(findings.filter(({ isDown }) => isDown).map(({ object }) => formatRef(object)))
    this.#previousCheckMs = this.#checkedMs
    this.#checkedMs = nowMs
    return attributeToCronJobs(this.#registry, findings)
  }

  /** When the object of a problem that has just cleared began to serve, if that was earlier. */
  findRecoveryMs({ object, reason, isDown, end }: StoredEntry, nowMs: number): number | undefined {
    if (object.kind === Service.kind && !object.group && isDown && end === undefined) {
      const changedMs = this.#findEndpointsChangeMs(object)
      // A change that the previous check saw did not end the outage.
      return changedMs > this.#previousCheckMs ? Math.min(changedMs, nowMs) : undefined
    }
    const conditions = this.#findRestartedUnit(object, reason)?.status?.conditions ?? []
    const serving = conditions.filter(({ type }) => type === ACTIVE || type === READY)
    const servingMs = Math.max(...serving.map(({ lastTransitionTime }) => Date.parse(lastTransitionTime)))
    return nowMs - servingMs < MAX_RECOVERY_AGE_MS ? Math.min(servingMs, nowMs) : undefined
  }

  /** The time by which a Service had its current endpoints, or 0 if it is unknown. */
  #findEndpointsChangeMs({ namespace, name }: ObjectRef): number {
    const slices = [...this.#registry.feed.cache(EndpointSlice).entries.from('', `${namespace}/`)]
    const own = slices.filter(({ labels }) => labels?.[SERVICE_NAME_LABEL] === name)
    const writes = own.flatMap((slice) => managedFieldsOf(slice) ?? []) as { readonly time?: string }[]
    return Math.max(0, ...writes.map(({ time = '' }) => Date.parse(time) + WRITE_PRECISION_MS || 0))
  }

  /** The diagnosis counts a unit in a crash loop as down for the first seconds of each run. */
  #findRestartedUnit(ref: ObjectRef, reason: string): Unit | undefined {
    if (ref.kind !== Unit.kind || reason !== 'CrashLoop') return undefined
    const unit = this.#read(ref) as Unit | undefined
    return unit && !isParent(unit) && isUnitAvailable(unit) ? unit : undefined
  }

  #findStartMs({ object, description, since }: Finding, onset: Onset, nowMs: number): number | undefined {
    const { reason, machine } = description
    if (reason === UNAVAILABLE) return this.#isOutage(object) ? (this.#findHeartbeatMs(machine) ?? nowMs) : undefined
    const sinceMs = Math.min(Date.parse(since ?? '') || onset.seenMs, nowMs)
    if (reason === 'MachineNotReady' || object.kind === CONTROL_PLANE) {
      const lostMs = Math.min(sinceMs, this.#findHeartbeatMs(machine) ?? nowMs)
      const createdMs = Date.parse(this.#read(object)?.metadata.creationTimestamp ?? '') || 0
      const isJoining = object.kind === Machine.kind && sinceMs === createdMs && nowMs - createdMs < JOIN_MS
      if (isJoining) return undefined
      if (lostMs >= onset.healthyMs - MAX_DETECTION_MS) return Math.max(lostMs, createdMs)
    }
    return sinceMs >= onset.healthyMs ? sinceMs : onset.seenMs
  }

  /** A first start, the run of a task and a planned reboot are not outages. */
  #isOutage(ref: ObjectRef): boolean {
    const object = this.#read(ref)
    if (object === undefined || object.metadata.deletionTimestamp) return false
    if (!SERVING_KINDS.some(({ kind }) => kind === ref.kind)) return false
    const isNew = Date.parse(object.metadata.creationTimestamp ?? '') > this.#checkedMs - NEW_OBJECT_MS
    if (ref.kind === Machine.kind) {
      const isSilent =
        this.#down?.has(formatRef(ref)) === true && (this.#findHeartbeatMs(ref.name) ?? 0) > this.storeOutageMs
      return isSilent && !isNew && !(object as Machine).spec?.desiredUpdate?.allowReboot
    }
    if (isNew || this.#down === undefined || this.#down.has(formatRef(ref))) return false
    return ref.kind !== Unit.kind || !isOneShotOrTriggered(object as Unit)
  }

  #read({ kind: kindName, group, namespace, name }: ObjectRef): ApiObject | undefined {
    const kind = DATED_KINDS.find((each) => each.kind === kindName && each.group === group)
    return kind && read(this.#registry, { kind, namespace, name })
  }

  #findHeartbeatMs(machine = ''): number | undefined {
    const lease = this.#registry.find({ kind: Lease, namespace: MACHINE_LEASES, name: machine })
    const arrival = lease && this.#registry.feed.heartbeats.findArrival(lease)
    return arrival?.isObserved ? arrival.atMs : undefined
  }
}

export function isOneShotOrTriggered({ spec, status }: Unit): boolean {
  return status?.trigger !== undefined || parseValidUnit(spec)?.last('Service', 'Type') === 'oneshot'
}
