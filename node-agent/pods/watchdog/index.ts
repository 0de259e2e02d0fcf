/**
 * Reports and deletes pods while the rounds cannot. It awaits neither Docker nor the disk: the process table shows
 * which containers run, also after a boot or a restart of the agent. It never starts a container.
 */
import { DONE, type Result } from '../../../lib/controller/controller.ts'
import { runLoop } from '../../../lib/controller/loop.ts'
import { isTerminal } from '../../../lib/domain/workloads/pod-state.ts'
import { uidOf } from '../../bound-objects.ts'
import { faultDelay } from '../fault-delay.ts'
import { latestRuns, type ObservedPod } from '../observed-pod.ts'
import { hasVanished, type ProcessTable, readProcessTable } from '../processes.ts'
import type { ReconcilerOptions } from '../reconciler-options.ts'
import { createDeletions } from './deletions.ts'
import type { RuntimeHealth } from './health.ts'
import { createReadiness } from './readiness.ts'
import { correctStatus } from './status.ts'

/** What the rounds share with the watchdog. It outlasts a connection to Docker. */
export interface RoundState {
  readonly health: RuntimeHealth
  /** As of the last round, by uid. */
  observed: ReadonlyMap<string, ObservedPod>
  /** The uids of the pods whose status the last round could not determine. */
  skipped: ReadonlySet<string>
}

const STEP_MS = 2_000
/** Docker sends no event for an exit that it misses, so the main processes are polled. */
const STEPS_PER_EXIT_POLL = 4
/** A shorter outage is a restart of Docker, after which the pods restart in place. */
const LOST_AFTER_MS = 12_000

export async function runWatchdog(rounds: RoundState, options: ReconcilerOptions, signal: AbortSignal): Promise<void> {
  const { pods, writer, loop, events, log } = options
  const { health } = rounds
  const readiness = createReadiness(events, signal)
  const advanceDeletions = createDeletions(options, signal)
  let steps = 0
  let diskFailure: string | undefined
  const reportStatuses = (cause: string | undefined, processes: () => ProcessTable): void => {
    const isUnattended = (uid: string): boolean => health.isStalled() || rounds.skipped.has(uid)
    const unattended = pods.list().filter((pod) => isUnattended(uidOf(pod)) && !isTerminal(pod))
    readiness.sync(unattended, unattended.length > 0 ? processes() : new Map())
    const hasProcesses = (id: string): boolean => processes().has(id)
    const evidence = { hasProcesses, isReady: readiness.isReady, cause, now: new Date() }
    for (const pod of unattended) writer.write(pod, correctStatus(pod, evidence))
  }
  const sync = async (): Promise<Result> => {
    steps += 1
    health.advance(STEP_MS)
    const isPollDue = steps % STEPS_PER_EXIT_POLL === 0
    if (isPollDue && [...rounds.observed.values()].flatMap(latestRuns).some(hasVanished)) loop.wake()
    if (diskFailure !== options.diskFailure?.()) loop.wake()
    diskFailure = options.diskFailure?.()
    if (!pods.hasSynced()) return DONE
    let table: ProcessTable | undefined
    const processes = (): ProcessTable => {
      table ??= readProcessTable()
      return table
    }
    const { message, lastedMs = 0 } = health.problem() ?? {}
    const cause = diskFailure ?? (lastedMs >= faultDelay(LOST_AFTER_MS) ? message : undefined)
    const isRuntimeDown = cause !== undefined && health.isStalled()
    advanceDeletions({ stepMs: STEP_MS, isRuntimeDown, observed: rounds.observed, processes })
    reportStatuses(cause, processes)
    return DONE
  }
  const onError = (err: unknown): void => log.warn({ err }, 'pod watchdog failed')
  await runLoop({ sync, initialDelayMs: STEP_MS, resyncMs: STEP_MS, retry: { delayMs: STEP_MS, onError } }, signal)
  readiness.sync([], new Map())
}
