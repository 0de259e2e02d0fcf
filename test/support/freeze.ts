import { setTimeout as delay } from 'node:timers/promises'

/** Injects a fault: stops a process immediately, and resumes it after `durationMs`. */
export async function freezeFor(pid: number, durationMs: number): Promise<void> {
  process.kill(pid, 'SIGSTOP')
  await delay(durationMs)
  process.kill(pid, 'SIGCONT')
}
