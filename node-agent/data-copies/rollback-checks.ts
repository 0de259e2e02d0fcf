/** Schedules the checks and advances of the counters that reveal a rollback of a copy's disk. */
import type { Logger } from 'pino'
import type { DataCopy } from '../../crds/machine/data-copy.ts'
import { keyedLimiter } from '../../lib/async/limiter.ts'
import { ignoreApiError } from '../../lib/client/api-error.ts'
import type { ApiClient } from '../../lib/client/client.ts'
import { retryOnConflict } from '../../lib/client/conflicts.ts'
import { type Informer, keyOf } from '../../lib/client/informer.ts'
import { type Controller, createController, DONE, type Reconcile } from '../../lib/controller/controller.ts'
import { type Copy, ownerKey } from '../../lib/domain/data-copies/copies.ts'
import { findMountPoint, listMountPoints } from '../../lib/os/mount-points.ts'
import { withDeadline } from '../../lib/time/deadline.ts'
import { removeCounter } from './counters.ts'
import { advanceCounter, checkCounter, hasCounter } from './rollback.ts'

interface Options {
  readonly client: ApiClient
  readonly machineName: string
  readonly dataDir: string
  readonly log: Logger
}

export interface RollbackChecks {
  /** Checks and advances the counters periodically. */
  readonly controller: Controller
  /** Reports a rollback of the copy's disk now. Call it before answering a `checkID`. */
  checkRollback(copy: Copy, signal: AbortSignal): Promise<void>
  /** Ensures that a rollback to any earlier time is detected. Takes the `sourceKey` of each owner. Never rejects. */
  advance(owners: readonly string[]): Promise<void>
  /** Advances all counters, and waits only briefly. Never rejects. */
  advanceBeforeStop(): Promise<void>
}

type CounterOperation = typeof checkCounter
type Perform = (operation: CounterOperation, copy: Copy, signal: AbortSignal) => Promise<void>

const ATTEMPTS = 5
const CHECK_MS = 60_000
const ADVANCE_MS = 180_000
const ADVANCE_TIMEOUT_MS = 10_000
const STOP_TIMEOUT_MS = 1_000

export function createRollbackChecks(informer: Informer<DataCopy>, options: Options): RollbackChecks {
  const { log } = options
  const perform = serializeOperations(options)
  const advanceAll = async (copies: readonly Copy[], timeoutMs: number): Promise<void> => {
    const advanceOne = (copy: Copy): Promise<void> =>
      withDeadline(undefined, timeoutMs, (signal) => perform(advanceCounter, copy, signal)).catch((err: unknown) =>
        log.debug({ err, copy: keyOf(copy) }, 'counter not advanced'),
      )
    await Promise.all(copies.filter(hasCounter).map(advanceOne))
  }
  return {
    controller: createCounterController(informer, perform, options),
    checkRollback: (copy, signal) => perform(checkCounter, copy, signal),
    advance: (owners) => {
      const copies = owners.flatMap((owner) => informer.inGroup(ownerKey, owner))
      return advanceAll(copies, ADVANCE_TIMEOUT_MS)
    },
    advanceBeforeStop: () => advanceAll(informer.list(), STOP_TIMEOUT_MS),
  }
}

/** Runs one operation at a time for each copy, and for each disk. */
function serializeOperations(options: Options): Perform {
  const exclusively = keyedLimiter()
  // Each operation on a hung disk would block another thread.
  const onePerDisk = keyedLimiter()
  return (operation, copy, signal) =>
    exclusively(keyOf(copy), async () => {
      const [path = '/'] = copy.status?.report?.paths ?? []
      const attempt = (): Promise<void> => retryOnConflict(ATTEMPTS, () => operation(copy, options, signal))
      await onePerDisk(findMountPoint(path, await listMountPoints()), attempt).catch(ignoreApiError(404))
    })
}

/** Also removes the counters of a deleted copy. */
function createCounterController(
  informer: Informer<DataCopy>,
  perform: Perform,
  { dataDir, log }: Options,
): Controller {
  /** By key. It is empty after a start of the agent, so all counters advance then. */
  const dueAtMs = new Map<string, number>()
  const reconcile: Reconcile = async ({ name: key }, { signal }) => {
    const copy = informer.get(key)
    if (copy === undefined || !hasCounter(copy) || copy.status?.report?.state !== 'Present') {
      dueAtMs.delete(key)
      return DONE
    }
    const isDue = performance.now() >= (dueAtMs.get(key) ?? 0)
    await perform(isDue ? advanceCounter : checkCounter, copy, signal)
    if (isDue) dueAtMs.set(key, performance.now() + ADVANCE_MS)
    return { requeueAfterMs: CHECK_MS }
  }
  const controller = createController({ name: 'disk rollbacks', reconcile, workers: 2, log })
  informer.subscribe((key: string, previous?: Copy) => {
    controller.enqueue(key)
    if (previous === undefined || informer.get(key)) return
    dueAtMs.delete(key)
    for (const path of previous.status?.report?.paths ?? [])
      removeCounter(previous, path, dataDir).catch((err: unknown) => log.debug({ err, path }, 'counter not removed'))
  })
  return controller
}
