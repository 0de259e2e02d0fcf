/** The delay before a failed pod is replaced: 10 s, doubling with each consecutive failure up to 10 minutes. Pure. */
import type { Pod } from '../../../crds/core/index.ts'

const FIRST_MS = 10_000
const MAX_MS = 600_000

export function remainingBackoffMs(pods: readonly Readonly<Pod>[], nowMs: number): number {
  const ends = pods
    .filter(({ status }) => status?.phase === 'Succeeded' || status?.phase === 'Failed')
    .map((pod) => ({ hasFailed: pod.status?.phase === 'Failed', atMs: finishedAt(pod) }))
    .toSorted((one, other) => other.atMs - one.atMs)
  const lastSuccess = ends.findIndex(({ hasFailed }) => !hasFailed)
  const failures = lastSuccess < 0 ? ends.length : lastSuccess
  if (failures === 0) return 0
  const backoffMs = Math.min(MAX_MS, FIRST_MS * 2 ** (failures - 1))
  return Math.max(0, (ends[0]?.atMs ?? 0) + backoffMs - nowMs)
}

function finishedAt({ metadata, status }: Readonly<Pod>): number {
  const ends = (status?.containerStatuses ?? []).map(({ state }) => Date.parse(state?.terminated?.finishedAt ?? ''))
  const changed = status?.conditions?.find(({ type }) => type === 'Ready')?.lastTransitionTime
  const valid = ends.filter((end) => !Number.isNaN(end))
  return valid.length > 0 ? Math.max(...valid) : Date.parse(changed ?? metadata.creationTimestamp ?? '') || 0
}
