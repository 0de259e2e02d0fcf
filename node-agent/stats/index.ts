/**
 * The resource usage of this machine and its history. Current usage is measured on demand. A CPU rate needs two
 * samples, so a recent one is reused or an extra one is taken.
 */
import { availableParallelism, totalmem } from 'node:os'
import { setTimeout as delay } from 'node:timers/promises'
import type { Runnable } from '../../lib/controller/runnable.ts'
import type { LoadSeries } from '../../lib/domain/agent-api/stats-history.ts'
import type { StatsSummary } from '../../lib/domain/agent-api/stats-summary.ts'
import { sleep, systemClock } from '../../lib/time/clock.ts'
import type { ObservedPod } from '../pods/observed-pod.ts'
import type { UnitDriver } from '../units/driver.ts'
import { openCgroups } from './cgroups.ts'
import { LoadHistory, STEP_MS, type Subject } from './history.ts'
import type { UsageRecorder } from './recorder.ts'
import { takeSample, type UsageSample } from './sample.ts'
import { summarize } from './summarize.ts'

interface StatsOptions {
  readonly machineName: string
  readonly driver: Pick<UnitDriver, 'usage'>
  /** The pods as of the last Docker query. */
  readonly pods: () => readonly ObservedPod[]
  /** Disk usage is reported for the filesystem of this directory. */
  readonly dataDir: string
  /** Without it, the history is kept only in memory. */
  readonly usage?: Pick<UsageRecorder, 'recent' | 'add'>
}

export interface MachineStats {
  summary(): Promise<StatsSummary>
  /** The points after `sinceMs`, or the whole history. */
  history(subject: Subject, sinceMs?: number): LoadSeries
  /** Records the history. */
  readonly recorder: Runnable
}

/** A shorter sampling window is too noisy. */
const MIN_WINDOW_MS = 1_000
/** An older sample does not reflect current usage. */
const MAX_WINDOW_MS = 60_000
/** The sampling window, and thus the latency, of the first request. */
const FIRST_WINDOW_MS = 500

export function createMachineStats(options: StatsOptions): MachineStats {
  const cgroups = openCgroups()
  const collectSample = (known?: UsageSample) => takeSample({ ...options, cgroups }, known)
  let before: UsageSample | undefined
  let newest: UsageSample | undefined
  const ageMs = () => (newest === undefined ? Number.POSITIVE_INFINITY : performance.now() - newest.atMs)
  const measure = async (): Promise<StatsSummary> => {
    if (before === undefined || newest === undefined || ageMs() >= MIN_WINDOW_MS) {
      if (newest === undefined || ageMs() > MAX_WINDOW_MS) {
        newest = await collectSample()
        await delay(FIRST_WINDOW_MS)
      }
      before = newest
      newest = await collectSample()
    }
    return summarize(options.machineName, before, newest)
  }
  let measuring: Promise<StatsSummary> | undefined
  return {
    summary: () => {
      measuring ??= measure().finally(() => {
        measuring = undefined
      })
      return measuring
    },
    ...createHistoryRecorder(collectSample, options.usage),
  }
}

function createHistoryRecorder(
  collectSample: (known?: UsageSample) => Promise<UsageSample>,
  usage: StatsOptions['usage'],
): Pick<MachineStats, 'history' | 'recorder'> {
  const history = usage?.recent ?? new LoadHistory()
  let last: UsageSample | undefined
  const start = async (signal: AbortSignal): Promise<void> => {
    last = await collectSample()
    while (await sleep(systemClock, untilNextStepMs(Date.now()), signal)) {
      const now = await collectSample(last)
      const points = history.record(last, now)
      usage?.add(points)
      last = now
    }
  }
  const capacity = () => ({
    cpu: availableParallelism(),
    memory: totalmem(),
    ...(last?.disk && { disk: last.disk.capacityBytes }),
  })
  return {
    history: (subject, sinceMs) => ({
      ...history.read(subject, sinceMs),
      ...(subject === '' && { capacity: capacity() }),
    }),
    recorder: { name: 'load', start },
  }
}

/** Targets the step after the nearest one, because timers may fire slightly early. */
function untilNextStepMs(nowMs: number): number {
  return (Math.round(nowMs / STEP_MS) + 1) * STEP_MS - nowMs
}
