import { cpus } from 'node:os'
import { setTimeout as delay } from 'node:timers/promises'

export interface Lanes {
  /** Number of jobs that run concurrently regardless of load. */
  readonly lanes: number
  /** Maximum number of additional jobs, each started only while the CPUs have idle time. */
  readonly spareLanes: number
}

const SAMPLE_MS = 1_000
/** Fraction of CPU time that must be idle for another job to start. */
const MIN_IDLE_SHARE = 0.15

const idleMs = () => cpus().reduce((sum, { times }) => sum + times.idle, 0)

/** Samples the fraction of CPU time that is idle. Rejects if the signal aborts. */
async function idleShare(signal?: AbortSignal): Promise<number> {
  const startMs = performance.now()
  const before = idleMs()
  await delay(SAMPLE_MS, undefined, { signal })
  return (idleMs() - before) / (performance.now() - startMs) / cpus().length
}

/** Whether the CPUs have enough idle time for more work. False if the signal aborts. */
export async function hasIdleCpu(signal?: AbortSignal, sample = idleShare): Promise<boolean> {
  const share = await sample(signal).catch(() => 0) // aborted
  return share >= MIN_IDLE_SHARE
}

/** Runs all jobs, starting them in order. `room` samples the idle fraction of the CPUs. */
export async function runInLanes<T>(
  { lanes, spareLanes }: Lanes,
  jobs: readonly T[],
  run: (job: T) => Promise<void>,
  room = idleShare,
): Promise<void> {
  const queue = [...jobs]
  const allStarted = new AbortController()
  const next = () => {
    const job = queue.shift()
    if (queue.length === 0) allStarted.abort()
    return job
  }
  const lane = async () => {
    for (let job = next(); job !== undefined; job = next()) await run(job)
  }
  const beside = new Set<Promise<void>>()
  const fill = async () => {
    while (queue.length > 0) {
      if (!(await hasIdleCpu(allStarted.signal, room)) || beside.size === spareLanes) continue
      const job = next()
      if (job === undefined) break
      const running = run(job).finally(() => beside.delete(running))
      beside.add(running)
    }
    await Promise.all(beside)
  }
  await Promise.all([...Array.from({ length: lanes }, lane), spareLanes > 0 && fill()])
}
