/** Checks a copy that was replaced while this machine was unreachable for writes that its successor lacks. */
import type { Logger } from 'pino'
import type { DataCopy } from '../../crds/machine/data-copy.ts'
import type { ApiClient } from '../../lib/client/client.ts'
import type { Informer } from '../../lib/client/informer.ts'
import { type Controller, createController, DONE, type Reconcile } from '../../lib/controller/controller.ts'
import { type Copy, hasLateWrites, wasReplacedUnreachable } from '../../lib/domain/data-copies/copies.ts'
import { run } from '../../lib/os/command.ts'
import { patchReport } from './report.ts'

/** The old workload keeps running until the agent has stopped it, so the check is repeated at doubling intervals. */
const FIRST_RECHECK_MS = 5_000
const RECHECK_FOR_MS = 3_600_000
const SEARCH_TIMEOUT_MS = 1_800_000

export function createLateWriteChecks(copies: Informer<DataCopy>, client: ApiClient, log: Logger): Controller {
  const firstCheckMs = new Map<string, number>()
  const reconcile: Reconcile = async ({ name: key }, { signal }) => {
    const copy = copies.get(key)
    if (copy === undefined || !needsCheck(copy)) {
      firstCheckMs.delete(key)
      return DONE
    }
    const startMs = firstCheckMs.get(key) ?? performance.now()
    firstCheckMs.set(key, startMs)
    const { report, unreachableTime = '' } = copy.status ?? {}
    const lateWriteTime = await findWriteAfter(report?.paths ?? [], unreachableTime, signal)
    if (lateWriteTime) await patchReport(client, copy, { lateWriteTime }, signal)
    const elapsedMs = performance.now() - startMs
    return elapsedMs > RECHECK_FOR_MS ? DONE : { requeueAfterMs: Math.max(FIRST_RECHECK_MS, elapsedMs) }
  }
  const controller = createController({ name: 'late writes', reconcile, timeoutMs: SEARCH_TIMEOUT_MS, log })
  copies.subscribe((key) => controller.enqueue(key))
  return controller
}

function needsCheck(copy: Copy): boolean {
  return wasReplacedUnreachable(copy) && !hasLateWrites(copy) && copy.status?.report?.state === 'Present'
}

/**
 * The modification time of any one file or directory that was written after `time`. Both timestamps must be later,
 * because a rename or a new owner changes only the ctime, and a program can set the mtime to the future.
 */
export async function findWriteAfter(
  paths: readonly string[],
  time: string,
  signal: AbortSignal,
): Promise<string | undefined> {
  if (paths.length === 0) return undefined
  const args = ['-H', ...paths, '-newermt', time, '-newerct', time, '-printf', '%T@', '-quit']
  const { code, stdout, stderr } = await run('find', args, { timeoutMs: SEARCH_TIMEOUT_MS, signal })
  if (stdout) return new Date(Math.ceil(Number(stdout) * 1_000)).toISOString()
  if (code !== 0) throw new Error(`cannot check a replaced copy for writes: ${stderr.trim()}`)
  return undefined
}
