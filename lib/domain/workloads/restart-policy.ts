/** Which pods restart as Docker's containers do, and by which policy. Pure. */

import { RESTART_POLICY } from '../../../crds/keys/workloads.ts'
import { isComposeObject } from '../../../crds/kubernetes/compose-labels.ts'
import { parseRetryLimit } from '../../../crds/kubernetes/docker-annotations.ts'
import type { Pod } from '../../../crds/kubernetes/index.ts'

/** Docker restarts a container without a backoff after a run of this length. */
export const STABLE_RUN_MS = 10_000

interface Run {
  readonly startedAt?: string | null | undefined
  readonly finishedAt?: string | null | undefined
}

/** A Compose pod needs no annotation if its `restartPolicy` says the same, so its template need not change. */
export function restartsLikeDocker(pod: Readonly<Pod>): boolean {
  return isComposeObject(pod) || pod.metadata.annotations?.[RESTART_POLICY] !== undefined
}

/** How often a failed container is restarted. Undefined if it is restarted after every exit, even with 0. */
export function findRetryLimit({ metadata, spec }: Readonly<Pod>): number | undefined {
  if (spec.restartPolicy === 'Never') return 0
  const annotated = parseRetryLimit(metadata.annotations?.[RESTART_POLICY] ?? '')
  return annotated ?? (spec.restartPolicy === 'OnFailure' ? Number.POSITIVE_INFINITY : undefined)
}

export function wasStableRun({ startedAt, finishedAt }: Run): boolean {
  return Date.parse(finishedAt ?? '') - Date.parse(startedAt ?? '') >= STABLE_RUN_MS
}
