/** Watches the DataCopies of this machine, and checks the disks of the current ones for rollbacks. */

import type { Logger } from 'pino'
import { DataCopy } from '../../crds/machine/data-copy.ts'
import { keyedLimiter } from '../../lib/async/limiter.ts'
import { ignoreApiError } from '../../lib/client/api-error.ts'
import type { ApiClient } from '../../lib/client/client.ts'
import { retryOnConflict } from '../../lib/client/conflicts.ts'
import { createInformer, type Informer, keyOf } from '../../lib/client/informer.ts'
import { createController, DONE, type Reconcile } from '../../lib/controller/controller.ts'
import { group, type Runnable } from '../../lib/controller/runnable.ts'
import { type Copy, ownerKey } from '../../lib/domain/data-copies/copies.ts'
import { fieldEquals } from '../../lib/http/query.ts'
import { findMountPoint, listMountPoints } from '../../lib/os/mount-points.ts'
import { withDeadline } from '../../lib/time/deadline.ts'
import { removeCounter } from './counters.ts'
import { createEarlyErasures, type EarlyErasures } from './early-erasures.ts'
import { createExpiry } from './expiry.ts'
import { createLateWriteChecks } from './late-writes.ts'
import { advanceCounter, checkCounter, hasCounter } from './rollback.ts'

export interface DataCopiesOptions {
  readonly client: ApiClient
  readonly machineName: string
  readonly dataDir: string
  readonly evictionHard?: string | undefined
  readonly log: Logger
}

export interface DataCopies extends Runnable, EarlyErasures {
  /** Started by this runnable. It never becomes ready if the server is too old to have DataCopies. */
  readonly informer: Informer<DataCopy>
  /** Reports a rollback of the copy's disk now. Call it before answering a `checkID`. */
  checkRollback(copy: Copy, signal: AbortSignal): Promise<void>
  /** Ensures that a rollback to any earlier time is detected. Takes the `sourceKey` of each owner. Never rejects. */
  advance(owners: readonly string[]): Promise<void>
}

const ATTEMPTS = 5
const CHECK_MS = 60_000
const ADVANCE_MS = 180_000
const ADVANCE_TIMEOUT_MS = 10_000
const STOP_TIMEOUT_MS = 1_000

export function createDataCopies(options: DataCopiesOptions): DataCopies {
  const { client, machineName, dataDir, log } = options
  /** By key. It is empty after a start of the agent, so all counters advance then. */
  const dueAtMs = new Map<string, number>()
  const onChange = (key: string, previous?: Copy): void => {
    controller.enqueue(key)
    if (previous === undefined || informer.get(key)) return
    dueAtMs.delete(key)
    for (const path of previous.status?.report?.paths ?? [])
      removeCounter(previous, path, dataDir).catch((err: unknown) => log.debug({ err, path }, 'counter not removed'))
  }
  const fieldSelector = fieldEquals('spec.machineName', machineName)
  const informer = createInformer({ client, kind: DataCopy, fieldSelector, log })
  informer.subscribe(onChange)
  const lateWrites = createLateWriteChecks(informer, client, log)
  const expiry = createExpiry(informer, options)

  const exclusively = keyedLimiter()
  // Each operation on a hung disk would block another thread.
  const onePerDisk = keyedLimiter()
  const perform = (operation: typeof checkCounter, copy: Copy, signal: AbortSignal): Promise<void> =>
    exclusively(keyOf(copy), async () => {
      const [path = '/'] = copy.status?.report?.paths ?? []
      const attempt = (): Promise<void> => retryOnConflict(ATTEMPTS, () => operation(copy, options, signal))
      await onePerDisk(findMountPoint(path, await listMountPoints()), attempt).catch(ignoreApiError(404))
    })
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

  const advanceAll = async (copies: readonly Copy[], timeoutMs: number): Promise<void> => {
    const advanceOne = (copy: Copy): Promise<void> =>
      withDeadline(undefined, timeoutMs, (signal) => perform(advanceCounter, copy, signal)).catch((err: unknown) =>
        log.debug({ err, copy: keyOf(copy) }, 'counter not advanced'),
      )
    await Promise.all(copies.filter(hasCounter).map(advanceOne))
  }
  return {
    name: 'data copies',
    informer,
    ...createEarlyErasures(),
    checkRollback: (copy, signal) => perform(checkCounter, copy, signal),
    advance: (owners) => {
      const copies = owners.flatMap((owner) => informer.inGroup(ownerKey, owner))
      return advanceAll(copies, ADVANCE_TIMEOUT_MS)
    },
    // It has no `ready`, because the agent must start without the API server.
    start: async (signal) => {
      await group('data copies', [controller, lateWrites, expiry, informer]).start(signal)
      await advanceAll(informer.list(), STOP_TIMEOUT_MS)
    },
  }
}
