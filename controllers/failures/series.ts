/** A series of failures of one workload, stored as an Event with a count. Pure. */
import { EVENT_NAMESPACE } from '../../crds/group.ts'
import { PROGRAM_HASH, RESTART_NUMBER } from '../../crds/keys/server.ts'
import type { ApiObject } from '../../crds/kind/kind.ts'
import type { Event } from '../../crds/kubernetes/index.ts'
import { Unit } from '../../crds/unit/unit.ts'
import type { Draft } from '../../lib/client/client.ts'
import { restartHash } from '../../lib/domain/workloads/unit-hash.ts'
import { canonicalJson } from '../../lib/encoding/json.ts'
import { formatTime } from '../../lib/time/format.ts'
import { computeHash } from '../workloads/shared/template-hash.ts'
import { type Failure, MIN_RUN_MS } from './detect.ts'

export const SERIES_NAME_PREFIX = 'failures.'
/** A longer gap starts a new series. Events expire after the same time. */
export const MAX_GAP_MS = 3_600_000

export function locateSeries({ metadata }: Readonly<ApiObject>): { name: string; namespace: string } {
  return { name: SERIES_NAME_PREFIX + metadata.uid, namespace: metadata.namespace ?? EVENT_NAMESPACE }
}

/** Changes with an edit that may be a fix, but not with scaling or scheduling. */
function hashProgram(workload: Readonly<ApiObject>): string {
  if (workload.kind !== Unit.kind) {
    const { template } = workload.spec as { readonly template?: unknown }
    return computeHash(canonicalJson(template ?? workload.spec))
  }
  const unit = workload as Unit
  const { desiredState, resources } = unit.spec
  return computeHash(canonicalJson([restartHash(unit), desiredState, resources?.limits ?? {}]))
}

/** False once the workload has been edited. */
export function isCurrentSeries(series: Readonly<Event>, workload: Readonly<ApiObject>): boolean {
  return series.metadata.annotations?.[PROGRAM_HASH] === hashProgram(workload)
}

/** Returns undefined if the failure is already counted. Replicas that fail together count once. */
export function extendSeries(
  stored: Readonly<Event> | undefined,
  workload: Readonly<ApiObject>,
  failure: Failure,
): Draft<typeof Event> | undefined {
  const gapMs = failure.atMs - Date.parse(stored?.lastTimestamp ?? '')
  if (gapMs < MIN_RUN_MS) return undefined
  const continued = stored && gapMs <= MAX_GAP_MS && isCurrentSeries(stored, workload) ? stored : undefined
  if (failure.isInferred && !isUncountedRestart(continued, failure)) return undefined
  const time = formatTime(new Date(failure.atMs))
  return {
    metadata: {
      ...stored?.metadata,
      ...locateSeries(workload),
      annotations: {
        [PROGRAM_HASH]: hashProgram(workload),
        ...(failure.restartNumber !== undefined && { [RESTART_NUMBER]: String(failure.restartNumber) }),
      },
    },
    involvedObject: toReference(workload),
    related: { ...toReference(failure.instance), ...(failure.container && { fieldPath: failure.container }) },
    type: 'Warning',
    reason: 'InstanceFailed',
    message: failure.message,
    source: { component: 'flotilla-controllers' },
    firstTimestamp: continued?.firstTimestamp ?? time,
    lastTimestamp: time,
    count: (continued?.count ?? 0) + 1,
  }
}

function isUncountedRestart(series: Readonly<Event> | undefined, { instance, restartNumber = 0 }: Failure): boolean {
  if (series === undefined || series.related?.uid !== instance.metadata.uid) return false
  return restartNumber > Number(series.metadata.annotations?.[RESTART_NUMBER])
}

function toReference({ apiVersion, kind, metadata }: Readonly<ApiObject>): Event['involvedObject'] {
  const { name, namespace, uid } = metadata
  return { apiVersion, kind, name, ...(namespace && { namespace }), ...(uid && { uid }) }
}
