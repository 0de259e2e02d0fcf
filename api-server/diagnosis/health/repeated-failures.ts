/** Crashes, OOM kills and evictions that are too far apart for a crash loop, as the controllers have counted them. */
import { isCurrentSeries, locateSeries, MAX_GAP_MS, SERIES_NAME_PREFIX } from '../../../controllers/failures/series.ts'
import { type Deployment, Event, Pod, Unit } from '../../../crds/index.ts'
import { humanDuration } from '../../../crds/kind/age.ts'
import type { ApiObject } from '../../../crds/kind/kind.ts'
import type { Assessment } from '../../../lib/domain/diagnosis/report.ts'
import { listContainerStatuses } from '../containers.ts'
import type { Indexer } from '../object-index.ts'
import { findTopOwner, WORKLOADS } from '../owners.ts'
import type { PartialObject, View } from '../view.ts'
import { logDetails } from './pod.ts'
import { type CauseDetails, failed, isOfKind, MINUTE_MS } from './result.ts'
import { unitLogPath } from './unit.ts'

interface FailingWorkload {
  readonly workload: PartialObject
  readonly series: Readonly<Event>
}

const MIN_FAILURES = 3
/** The problem clears after this many average gaps without a failure. */
const QUIET_GAPS = 3
const MIN_QUIET_MS = 10 * MINUTE_MS
const REPEATED = 'repeated'
const COUNTED_KINDS = [...WORKLOADS, Pod, Unit]

const byRepetition: Indexer = (handle, source) => {
  if (!handle.name.startsWith(SERIES_NAME_PREFIX)) return []
  const { count = 0 } = source.read(handle) as unknown as Event
  return count >= MIN_FAILURES ? [REPEATED] : []
}

/** By the UID of the top-level object. */
export function findFailingWorkloads(view: View): Promise<ReadonlyMap<string | undefined, FailingWorkload>> {
  return view.memoize('failing workloads', async () => {
    const found = new Map<string | undefined, FailingWorkload>()
    for (const series of await view.listGroup<Event>(Event, byRepetition, REPEATED)) {
      const subject = resolve(series.involvedObject, view)
      // An Event may refer to a Unit from any namespace.
      if (subject === undefined || locateSeries(subject).namespace !== series.metadata.namespace) continue
      if (hasEnded(series, subject, view)) continue
      const workload = findTopOwner(subject, view)
      found.set(workload.metadata.uid, { workload, series })
    }
    return found
  })
}

function resolve(reference: Event['related'], view: View): Readonly<ApiObject> | undefined {
  const kind = COUNTED_KINDS.find((each) => each.kind === reference?.kind)
  const object = kind && view.get(kind, reference?.namespace, reference?.name ?? '')
  return object?.metadata.uid === reference?.uid ? object : undefined
}

function durationMs({ firstTimestamp, lastTimestamp }: Readonly<Event>): number {
  return Date.parse(lastTimestamp ?? '') - Date.parse(firstTimestamp ?? '')
}

function quietTimeMs(series: Readonly<Event>): number {
  const averageGapMs = durationMs(series) / ((series.count ?? 0) - 1)
  return Math.min(Math.max(QUIET_GAPS * averageGapMs, MIN_QUIET_MS), MAX_GAP_MS)
}

function hasEnded(series: Readonly<Event>, subject: Readonly<ApiObject>, view: View): boolean {
  if (view.isOlderThan(series.lastTimestamp, quietTimeMs(series))) return true
  if ((subject as Deployment).spec.replicas === 0 || !isCurrentSeries(series, subject)) return true
  // An explicit restart, also for new configuration, resets systemd's counter.
  const unit = isOfKind(subject, Unit) ? (resolve(series.related, view) as Unit | undefined) : undefined
  return unit?.status?.systemd?.restarts === 0 && unit.status.trigger === undefined
}

/** Keeps an object failed between its failures. */
export async function withRepeatedFailures(
  object: PartialObject,
  assessment: Assessment,
  view: View,
): Promise<Assessment> {
  if (assessment.cause) return assessment
  const series = (await findFailingWorkloads(view)).get(object.metadata.uid)?.series
  if (series === undefined) return assessment
  const message = `it has failed ${series.count} times in ${humanDuration(durationMs(series))}; the last time, ${series.message}`
  const details = { ...findLog(object, series, view), since: series.firstTimestamp ?? undefined }
  const quiet = `fix the cause; the problem clears with an edit or a restart, or after ${humanDuration(quietTimeMs(series))} without a failure`
  return {
    ...assessment,
    ...failed(object, 'RepeatedFailures', message, details),
    currentHealth: assessment.health,
    verdict: `${assessment.verdict}, but keeps failing`,
    tone: 'bad',
    next: [...assessment.next, quiet],
  }
}

/** The notifier may read every log, so an Event must not lead it to that of another workload. */
function findLog(workload: PartialObject, { related }: Readonly<Event>, view: View): CauseDetails {
  const instance = resolve(related, view)
  if (instance === undefined || findTopOwner(instance, view).metadata.uid !== workload.metadata.uid) return {}
  if (isOfKind(instance, Unit)) return { logPath: unitLogPath(instance) }
  const pod = instance as Pod
  const container = listContainerStatuses(pod).find(({ name }) => name === related?.fieldPath)
  return container ? logDetails(pod, container.name, true) : {}
}
