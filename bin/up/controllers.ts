/**
 * The controllers of `up` in a process of their own, the command `flotilla controllers`: they then use a processor beside
 * the API server's. An open channel holds that process, so it also ends when `up` is killed.
 */
import { fork } from 'node:child_process'
import { once } from 'node:events'
import { existsSync, readdirSync, readFileSync } from 'node:fs'
import { mkdir } from 'node:fs/promises'
import { dirname, join, resolve } from 'node:path'
import type { Logger } from 'pino'
import type { ApiServer } from '../../api-server/main.ts'
import { sleep, systemClock } from '../../lib/clock.ts'
import { writeDurable } from '../../lib/durable-file.ts'
import { createBackoff } from '../../lib/queue.ts'
import { scaledTimeout } from '../../lib/timeouts.ts'
import { startControllers } from '../controllers.ts'
import type { LeaseDurationFlag } from '../flags.ts'

export interface ControllersFlags extends LeaseDurationFlag {
  readonly controllers: 'inside' | 'apart'
  readonly dataDir: string
  readonly logLevel: string
}

const FIRST_PAUSE_MS = 200
const LONGEST_PAUSE_MS = 10_000
/** Having run so long it counts as healthy, and the next pause is the first one again. */
const HEALTHY_AFTER_MS = 30_000
const STOP_MS = 10_000

/** Returns once they were started; they go on until they are closed. */
export async function startControllersOfUp(
  server: ApiServer,
  flags: ControllersFlags,
  log: Logger,
): Promise<{ close(): Promise<void> }> {
  if (flags.controllers === 'inside') return startControllers(server, flags.leaseDuration, log)
  const kubeconfig = kubeconfigIn(flags.dataDir)
  await mkdir(dirname(kubeconfig), { recursive: true, mode: 0o700 })
  await writeDurable(kubeconfig, await server.controllersKubeconfig(), 0o600)
  const options = {
    kubeconfig,
    'data-dir': flags.dataDir,
    'lease-duration': `${flags.leaseDuration / 1_000}s`,
    'log-level': flags.logLevel,
  }
  const argv = ['controllers', ...Object.entries(options).flatMap(([name, value]) => [`--${name}`, value])]
  const stop = new AbortController()
  const ended = keepRunning(argv, log, stop.signal)
  return {
    close: () => {
      stop.abort()
      return ended
    },
  }
}

/** Not where `flotilla server` writes one: by this file `down` knows whose controllers they are. */
function kubeconfigIn(dataDir: string): string {
  return join(resolve(dataDir), 'controllers', 'kubeconfig')
}

async function keepRunning(argv: readonly string[], log: Logger, signal: AbortSignal): Promise<void> {
  const pause = createBackoff({ firstMs: FIRST_PAUSE_MS, maxMs: LONGEST_PAUSE_MS })
  for (;;) {
    const begunMs = performance.now()
    const how = await runOnce(argv, signal)
    if (signal.aborted) return
    if (performance.now() - begunMs > HEALTHY_AFTER_MS) pause.reset()
    log.warn({ how }, 'the controllers ended and are started again')
    if (!(await sleep(systemClock, pause.nextMs(), signal))) return
  }
}

/** How it ended, in words. Asked to end it has some seconds, as long as its calls may take. */
async function runOnce(argv: readonly string[], signal: AbortSignal): Promise<string> {
  const [, program = ''] = process.argv
  // In a session of its own: Ctrl-C is for `up`, which ends its parts in order.
  const child = fork(program, argv, { detached: true, stdio: ['ignore', 'ignore', 'inherit', 'ipc'] })
  let timer: NodeJS.Timeout | undefined
  const end = () => {
    if (child.connected) child.disconnect()
    timer = setTimeout(() => child.kill('SIGKILL'), scaledTimeout(STOP_MS))
  }
  signal.addEventListener('abort', end, { once: true })
  try {
    const [code, signalName] = await once(child, 'exit')
    return signalName === null ? `exited with ${code}` : `was ended by ${signalName}`
  } catch (error) {
    return String(error)
  } finally {
    signal.removeEventListener('abort', end)
    clearTimeout(timer)
  }
}

// What a killed `up` left, should its controllers hang.

/** Kills controllers that outlived their `up`; those of a living one are left alone. Returns how many there were. */
export function endLeftControllers(dataDir: string): number {
  const kubeconfig = kubeconfigIn(dataDir)
  if (!existsSync(kubeconfig)) return 0
  const isLeft = (pid: string) => commandOf(pid).includes(kubeconfig) && !commandOf(parentOf(pid)).includes('up')
  const left = readdirSync('/proc').filter((name) => /^\d+$/.test(name) && isLeft(name))
  for (const pid of left) kill(Number(pid))
  return left.length
}

function commandOf(pid: string): string[] {
  return read(`/proc/${pid}/cmdline`).split('\0')
}

/** Another one than before once that has died: init, or a reaper. */
function parentOf(pid: string): string {
  return /^PPid:\t(\d+)/m.exec(read(`/proc/${pid}/status`))?.[1] ?? '0'
}

function kill(pid: number): void {
  try {
    process.kill(pid, 'SIGKILL')
  } catch {
    // ESRCH: it ended by itself just now
  }
}

function read(path: string): string {
  try {
    return readFileSync(path, 'utf8')
  } catch {
    return '' // gone meanwhile
  }
}
