/** Runs this machine's part of the VolumeTransfers that it receives, and reports their progress. */
import { join } from 'node:path'
import {
  isAwaitingMachine,
  isFinished,
  newVolumeName,
  TRANSFER_VERSION,
  type TransferProgress,
  VolumeTransfer,
} from '../../crds/machine/volume-transfer.ts'
import { forEachConcurrently } from '../../lib/async/concurrently.ts'
import { limiter } from '../../lib/async/limiter.ts'
import { createInformer } from '../../lib/client/informer.ts'
import { createController, createTrigger, DONE, type Reconcile, type Source } from '../../lib/controller/controller.ts'
import { group, type Runnable } from '../../lib/controller/runnable.ts'
import { fieldEquals } from '../../lib/http/query.ts'
import { listIfExists } from '../../lib/os/files.ts'
import { sleep, systemClock } from '../../lib/time/clock.ts'
import { errorMessage } from '../../lib/util/errors.ts'
import { receiveClaim, removeUnusedCopy } from './receive-claim.ts'
import { receiveUnit } from './receive-unit.ts'
import { createReplacedState } from './replaced-state.ts'
import { removeStagingDirectory, stagingRoots } from './staging.ts'
import { REMOVAL_TIMEOUT_MS } from './state-paths.ts'
import { type ReceiverOptions, reportProgress, type Work } from './work.ts'

interface Job {
  readonly phase: string | undefined
  readonly stopping: AbortController
  readonly settled: Promise<void>
}

const REPORT_MS = 2_000
/** Each restic holds the repository's index in memory. */
const CONCURRENT_RESTORES = 2

export function createVolumeReceiver(options: ReceiverOptions): Runnable & Source {
  const { client, machineName, log } = options
  const fieldSelector = fieldEquals('status.machineName', machineName)
  const transfers = createInformer({ client, kind: VolumeTransfer, fieldSelector, log })
  /** By the name of the new volume. A job stays after it has finished, until the informer shows its report. */
  const jobs = new Map<string, Job>()
  const shared = { ...options, limitRestores: limiter(CONCURRENT_RESTORES) }
  const stop = async (name: string, { stopping, settled }: Job): Promise<void> => {
    stopping.abort()
    await settled
    jobs.delete(name)
  }
  const reconcile: Reconcile = async (_, { signal }) => {
    const unfinished = new Map(transfers.list().flatMap((one) => (isFinished(one) ? [] : [[newVolumeName(one), one]])))
    for (const [name, job] of jobs) if (unfinished.get(name)?.status?.phase !== job.phase) await stop(name, job)
    for (const [name, transfer] of unfinished) {
      if (jobs.has(name) || !isAwaitingMachine(transfer)) continue
      const stopping = new AbortController()
      jobs.set(name, { phase: transfer.status?.phase, stopping, settled: runJob(transfer, shared, stopping.signal) })
    }
    await removeStaging(unfinished, options, signal)
    return DONE
  }
  const controller = createController({ name: 'volume transfers', reconcile, timeoutMs: REMOVAL_TIMEOUT_MS, log })
  const trigger = createTrigger('volume transfer changes', [transfers], () => controller.enqueue('all'))
  return {
    name: 'volume transfers',
    subscribe: transfers.subscribe,
    // It has no `ready`, because the agent must start without the API server.
    start: async (signal) => {
      try {
        await group('volume transfers', [transfers, controller, trigger, createReplacedState(options)]).start(signal)
      } finally {
        for (const [name, job] of jobs) await stop(name, job)
      }
    },
  }
}

/** Removes what is left of the transfers that have finished or were deleted. */
async function removeStaging(
  unfinished: ReadonlyMap<string, unknown>,
  options: ReceiverOptions,
  signal: AbortSignal,
): Promise<void> {
  await forEachConcurrently(Object.values(stagingRoots(options)), 1, async (root) => {
    const names = await listIfExists(root).catch(() => [])
    await forEachConcurrently(names, 1, async (name) => {
      if (unfinished.has(name)) return
      await removeUnusedCopy(name, options, signal)
      await removeStagingDirectory(join(root, name))
    })
  })
}

/** Does the work of the transfer's current phase. Never rejects. */
async function runJob(
  transfer: Readonly<VolumeTransfer>,
  options: ReceiverOptions & Pick<Work, 'limitRestores'>,
  signal: AbortSignal,
): Promise<void> {
  const report = (progress: TransferProgress): Promise<boolean> =>
    reportProgress({ ...options, transfer, signal }, { ...progress, version: TRANSFER_VERSION }).then(
      () => true,
      () => false,
    )
  let bytes = 0
  const onProgress = (copied: number): void => {
    bytes = copied
  }
  void report({ bytes })
  const timer = setInterval(() => report({ bytes }), REPORT_MS)
  const receive = transfer.spec.unitName ? receiveUnit : receiveClaim
  const completed = transfer.status?.phase as TransferProgress['completed']
  const outcome = await receive({ ...options, transfer, onProgress, signal }).then(
    (progress): TransferProgress => ({ ...progress, completed }),
    (error: unknown) => ({ error: errorMessage(error) }),
  )
  clearInterval(timer)
  while (!signal.aborted && !(await report(outcome))) await sleep(systemClock, REPORT_MS, signal)
}
