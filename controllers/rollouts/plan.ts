/** Decides which Rollouts of a namespace start, and which finished ones are deleted. Pure. */
import { ROLLOUT_FINALIZER } from '../../crds/keys/workloads.ts'
import type { Rollout } from '../../crds/rollout/rollout.ts'
import { byCreation, isCanceled, isFinished, overlap } from '../../lib/domain/rollouts/state.ts'
import { groupBy } from '../../lib/util/group-by.ts'

type Stored = Readonly<Rollout>

/** Each holds its objects in memory and polls the server. The limit per namespace leaves room for other tenants. */
export const MAX_RUNNING = { namespace: 4, fleet: 16 }
/** Per project, and for all Rollouts without one. */
const HISTORY_LENGTH = 10
/** A command must have time to read the result, unless that would let a namespace fill the store. */
const GRACE = { ms: 600_000, maxLength: 100 }

/** A forgotten Rollout must not deploy by surprise, as after an upgrade of controllers that did not know the kind. */
const MAX_START_DELAY_MS = 3_600_000

/** How much longer the Rollout may wait for its turn. */
export function remainingStartMs({ metadata }: Stored, nowMs: number): number {
  return Date.parse(metadata.creationTimestamp ?? '') + MAX_START_DELAY_MS - nowMs
}

/** `running` are the UIDs of the Rollouts of all namespaces that this process is executing. */
export function selectStarts(
  rollouts: readonly Stored[],
  running: ReadonlySet<string | undefined>,
  nowMs: number,
): Stored[] {
  const unfinished = rollouts.filter((rollout) => !isFinished(rollout)).toSorted(byCreation)
  // A canceled or overdue Rollout that has not begun only ends.
  const needsNoTurn = (rollout: Stored): boolean =>
    rollout.status?.phase !== undefined || isCanceled(rollout) || remainingStartMs(rollout, nowMs) <= 0
  const active = unfinished.filter((rollout) => running.has(rollout.metadata.uid) || needsNoTurn(rollout))
  // The finalizer is removed after the project's lock.
  const unlocking = rollouts.filter((each) => isFinished(each) && each.metadata.finalizers?.includes(ROLLOUT_FINALIZER))
  const starts = active.filter(({ metadata }) => !running.has(metadata.uid))
  const waiting: Stored[] = []
  for (const rollout of unfinished.filter((each) => !active.includes(each))) {
    const isFull = active.length >= MAX_RUNNING.namespace || running.size + starts.length >= MAX_RUNNING.fleet
    if (isFull) break
    if ([...active, ...unlocking, ...waiting].some((other) => overlap(rollout, other))) {
      waiting.push(rollout)
      continue
    }
    active.push(rollout)
    starts.push(rollout)
  }
  return starts
}

export interface Pruning {
  readonly expired: readonly Stored[]
  readonly requeueAfterMs: number | undefined
}

export function selectExpired(rollouts: readonly Stored[], nowMs: number): Pruning {
  const endMs = ({ status }: Stored): number => Date.parse(status?.completionTime ?? '')
  const finished = rollouts.filter((rollout) => isFinished(rollout) && !rollout.metadata.deletionTimestamp)
  const newestFirst = finished.toSorted((one, other) => endMs(other) - endMs(one))
  const histories = [...groupBy(newestFirst, ({ spec }) => spec.project ?? '').values()]
  // An incomplete revert stays a problem, however many other objects are deployed.
  const surplus = histories
    .flatMap((history) => history.slice(HISTORY_LENGTH))
    .filter(({ spec, status }) => status?.phase !== 'RevertFailed' || spec.acknowledged)
  const old = surplus.filter((rollout) => nowMs - endMs(rollout) >= GRACE.ms)
  const expired = [...new Set([...old, ...newestFirst.slice(GRACE.maxLength)])]
  return { expired, requeueAfterMs: surplus.length > old.length ? GRACE.ms : undefined }
}
