/** Stores a transaction before it writes, so that another process can continue or revert it. */
import { knownType } from '../../../client/resources.ts'
import type { Manifest } from '../../manifests/manifest-text.ts'
import { deadlineAfter } from '../client/follow.ts'
import type { Reference } from '../client/reference.ts'
import { isSameType } from '../workloads/members.ts'
import type { Change } from './change.ts'
import { type RegressionBaseline, resumeRegressions } from './regressions.ts'
import type { Baseline, Progress, Transaction } from './transaction.ts'

/** A stored format: a Rollout that one release has begun can be continued by the next. */
export interface JournalRecord
  extends Pick<Transaction, 'changes' | 'snapshots' | 'deletions' | 'workingServices' | 'unhealthyObjects'> {
  /** By the index of the manifest. */
  readonly planned: readonly (readonly [number, Change])[]
  readonly applied: readonly (readonly [number, Change])[]
  readonly baseline: Omit<Baseline, 'runIds' | 'regressions'> & {
    readonly runIds: readonly string[]
    readonly regressions?: RegressionBaseline | undefined
  }
  readonly progress: Progress
}

const MIN_CONTINUED_WAIT_MS = 60_000

export interface Journal {
  /** Left by an earlier process. */
  readonly record: JournalRecord | undefined
  /** Aborts when this process must leave the transaction to another one. */
  readonly signal: AbortSignal
  /** Resolves once the record is stored. Outlasts an outage. */
  save(record: JournalRecord): Promise<void>
}

export function toRecord(transaction: Transaction, manifests: readonly Manifest[]): JournalRecord {
  const { changes, snapshots, deletions, workingServices, unhealthyObjects, baseline, progress } = transaction
  const byIndex = (map: Transaction['planned']) =>
    [...map].map(([manifest, change]) => [manifests.indexOf(manifest), change] as const)
  return {
    planned: byIndex(transaction.planned).filter(([index]) => !transaction.applied.has(manifests[index] as Manifest)),
    applied: byIndex(transaction.applied),
    changes: [...changes],
    snapshots: [...snapshots],
    deletions: [...deletions],
    workingServices: workingServices.map(toReference),
    unhealthyObjects: unhealthyObjects.map(toReference),
    baseline: {
      healthy: baseline.healthy.map(toReference),
      unhealthy: baseline.unhealthy.map(toReference),
      readers: baseline.readers,
      runIds: [...baseline.runIds],
      regressions: baseline.regressions?.baseline,
    },
    progress: { ...progress },
  }
}

/** Fills a new transaction. */
export async function restoreRecord(
  transaction: Transaction,
  manifests: readonly Manifest[],
  record: JournalRecord,
): Promise<void> {
  const { writeSession, planned, applied, changes, snapshots, deletions } = transaction
  const { runIds, regressions, readers, ...health } = record.baseline
  for (const [index, change] of [...record.planned, ...record.applied])
    planned.set(manifests[index] as Manifest, change)
  for (const [index, change] of record.applied) applied.set(manifests[index] as Manifest, change)
  changes.push(...record.changes)
  for (const snapshot of record.snapshots) snapshots.push(snapshot)
  deletions.push(...record.deletions)
  transaction.workingServices = record.workingServices
  transaction.unhealthyObjects = record.unhealthyObjects
  transaction.progress = { ...record.progress }
  transaction.baseline = {
    ...health,
    readers: readers.map(withKnownType),
    runIds: new Set(runIds),
    ...(regressions && { regressions: await resumeRegressions(writeSession, changes, regressions) }),
  }
}

/**
 * Returns the end of a wait on the monotonic clock. A process that continues the wait gets the same deadline, but at
 * least the time that the workloads need to return from the same outage.
 */
export async function beginWait(transaction: Transaction, name: string): Promise<number> {
  const { progress, timeoutMs } = transaction
  const storedMs = progress.wait?.name === name ? progress.wait.untilMs - Date.now() : timeoutMs
  // The clock of the previous process may have been ahead.
  const remainingMs = Math.min(Math.max(storedMs, MIN_CONTINUED_WAIT_MS), timeoutMs)
  const isAsStored = progress.wait?.name === name && remainingMs === storedMs
  if (timeoutMs > 0 && !isAsStored) progress.wait = { name, untilMs: Date.now() + remainingMs }
  await transaction.checkpoint()
  return deadlineAfter(remainingMs)
}

function toReference({ type, namespace, name, mayKeepRunning }: Reference & { mayKeepRunning?: boolean }): Reference {
  return { type, namespace, name, ...(mayKeepRunning && { mayKeepRunning }) }
}

/** Some code compares the constants of resources.ts by identity. */
function withKnownType<T extends Reference>(reference: T): T {
  const known = knownType(reference.type.singular)
  return known && isSameType(known, reference.type) ? { ...reference, type: known } : reference
}
