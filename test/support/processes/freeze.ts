import { readdirSync, readFileSync } from 'node:fs'
import { setTimeout as delay } from 'node:timers/promises'
import { until } from '../until.ts'

/** Resolves when every thread has stopped. On a busy host, some keep serving requests after SIGSTOP was sent. */
export async function freeze(pid: number): Promise<void> {
  process.kill(pid, 'SIGSTOP')
  const isStopped = (thread: string) => /^State:\tT/m.test(readFileSync(`/proc/${pid}/task/${thread}/status`, 'utf8'))
  await until(() => readdirSync(`/proc/${pid}/task`).every(isStopped), { what: `process ${pid} stops` })
}

/** Injects a fault: stops a process immediately, and resumes it after `durationMs`. */
export async function freezeFor(pid: number, durationMs: number): Promise<void> {
  process.kill(pid, 'SIGSTOP')
  await delay(durationMs)
  process.kill(pid, 'SIGCONT')
}
