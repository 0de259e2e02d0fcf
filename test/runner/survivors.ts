import { randomUUID } from 'node:crypto'
import { readdirSync, readFileSync } from 'node:fs'
import { setTimeout as delay } from 'node:timers/promises'

/** Environment variable that marks a test file and all its descendants, even those that leave the process group. */
export const MARK = 'FLOTILLA_TEST_MARK'

/** Creates a marker. A nested marker extends the outer one, so killing the outer run also kills the inner run. */
export function newMark(): string {
  const outer = process.env[MARK]
  return outer === undefined ? randomUUID() : `${outer}/${randomUUID()}`
}

function carries(environ: string, mark: string): boolean {
  const own = environ.split('\0').find((variable) => variable.startsWith(`${MARK}=`)) ?? ''
  return own === `${MARK}=${mark}` || own.startsWith(`${MARK}=${mark}/`)
}

export interface Survivor {
  readonly pid: number
  readonly command: string
}

function readOrEmpty(path: string): string {
  try {
    return readFileSync(path, 'utf8')
  } catch {
    return '' // the process has exited or belongs to another user
  }
}

function isAlive(pid: number): boolean {
  const state = /\) (\S)/.exec(readOrEmpty(`/proc/${pid}/stat`))?.[1]
  return state !== undefined && state !== 'Z' && state !== 'X'
}

/** CPU time of a process and its reaped descendants, with a resolution of 10 ms. */
function readCpuMs(pid: number | undefined): number {
  const fields = readOrEmpty(`/proc/${pid}/stat`)
    .replace(/^.*\) /, '')
    .split(' ')
  const ticks = fields.slice(11, 15).map(Number) // utime, stime and the same of its children
  return ticks.reduce((sum, each) => sum + each, 0) * 10
}

/** Living processes whose environment carries the mark. */
export function findSurvivors(mark: string): Survivor[] {
  return readdirSync('/proc')
    .filter((name) => /^\d+$/.test(name))
    .map(Number)
    .filter((pid) => carries(readOrEmpty(`/proc/${pid}/environ`), mark) && isAlive(pid))
    .map((pid) => ({ pid, command: readOrEmpty(`/proc/${pid}/cmdline`).replaceAll('\0', ' ').trim() || `pid ${pid}` }))
}

/** CPU time of a test file, including descendants that are still running, such as its copy in a network namespace. */
export function readTreeCpuMs(root: number | undefined, mark: string): number {
  const own = readCpuMs(root)
  const living = findSurvivors(mark).filter(({ pid }) => pid !== root)
  const total = living.reduce((sum, { pid }) => sum + readCpuMs(pid), own)
  // A descendant that was reaped during the scan appears only in a second reading of the root.
  return Math.max(total, readCpuMs(root))
}

/** Waits up to `timeoutMs` for the marked processes to exit, and returns those that remain. */
export async function waitForMarked(mark: string, timeoutMs: number): Promise<Survivor[]> {
  const deadline = performance.now() + timeoutMs
  for (;;) {
    const left = findSurvivors(mark)
    if (left.length === 0 || performance.now() >= deadline) return left
    await delay(20)
  }
}

/** Kills every marked process, repeating a bounded number of times while new ones appear. */
export async function killMarked(mark: string): Promise<void> {
  for (let round = 0; round < 50; round++) {
    const left = findSurvivors(mark)
    if (left.length === 0) return
    for (const { pid } of left) {
      try {
        process.kill(pid, 'SIGKILL')
      } catch {
        // ESRCH: the process has already exited.
      }
    }
    await delay(20)
  }
}
