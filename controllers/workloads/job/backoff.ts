/** After each failure in a row it takes longer until the next pod: 10 s, 20 s, up to 10 minutes, as in Kubernetes. Pure. */
import type { Pod } from '../../../crds/core/index.ts'

const FIRST_MS = 10_000
const LONGEST_MS = 600_000

/** How long there is to wait still. */
export function nextTryMs(pods: readonly Readonly<Pod>[], nowMs: number): number {
  const ends = pods
    .filter(({ status }) => status?.phase === 'Succeeded' || status?.phase === 'Failed')
    .map((pod) => ({ hasFailed: pod.status?.phase === 'Failed', atMs: endedAt(pod) }))
    .toSorted((one, other) => other.atMs - one.atMs)
  const lastSuccess = ends.findIndex(({ hasFailed }) => !hasFailed)
  const failures = lastSuccess < 0 ? ends.length : lastSuccess
  if (failures === 0) return 0
  const pauseMs = Math.min(LONGEST_MS, FIRST_MS * 2 ** (failures - 1))
  return Math.max(0, (ends[0]?.atMs ?? 0) + pauseMs - nowMs)
}

function endedAt({ metadata, status }: Readonly<Pod>): number {
  const ends = (status?.containerStatuses ?? []).map(({ state }) => Date.parse(state?.terminated?.finishedAt ?? ''))
  const changed = status?.conditions?.find(({ type }) => type === 'Ready')?.lastTransitionTime
  const known = ends.filter((end) => !Number.isNaN(end))
  return known.length > 0 ? Math.max(...known) : Date.parse(changed ?? metadata.creationTimestamp ?? '') || 0
}
