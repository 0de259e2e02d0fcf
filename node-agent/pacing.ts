/** Makes the bulk work inside the agent yield to workloads. The kernel cannot, because the agent has priority over them. */
import { availableParallelism } from 'node:os'
import { setTimeout as delay } from 'node:timers/promises'
import { readTextOrEmpty } from '../lib/os/files.ts'

const WORK_MS = 20
const REST_FACTOR = 2
/** The CPU time since the last check also includes whatever the agent did before the stream began. */
const MAX_REST_MS = 200
const POLL_MS = 5

/** Waits if it is time for a rest. */
export type Pacer = () => Promise<void>

/** While `isContended`, the callers together use about a third of a core. They share each rest. */
export function createPacer(isContended: () => boolean): Pacer {
  let checkedAtCpuMs = readCpuMs()
  let rest = Promise.resolve()
  return () => {
    const cpuMs = readCpuMs()
    const workedMs = cpuMs - checkedAtCpuMs
    if (workedMs < WORK_MS) return rest
    checkedAtCpuMs = cpuMs
    rest = restWhile(isContended, Math.min(REST_FACTOR * workedMs, MAX_REST_MS))
    return rest
  }
}

/** The other tasks may belong to the same transfer, such as Docker's. They soon run out of data, which ends the rest. */
async function restWhile(isContended: () => boolean, limitMs: number): Promise<void> {
  const endMs = performance.now() + limitMs
  while (isContended() && performance.now() < endMs) await delay(POLL_MS)
}

const yieldToWorkloads = createPacer(() => countRunnableTasks() > availableParallelism())

export async function* paced<T>(items: AsyncIterable<T>): AsyncGenerator<T> {
  for await (const item of items) {
    await yieldToWorkloads()
    yield item
  }
}

function readCpuMs(): number {
  const { user, system } = process.cpuUsage()
  return (user + system) / 1_000
}

/** At this instant, including the caller. The fourth field is `RUNNABLE/TOTAL`. */
function countRunnableTasks(): number {
  const [, , , tasks = '0'] = readTextOrEmpty('/proc/loadavg').split(' ')
  return Number.parseInt(tasks, 10)
}
