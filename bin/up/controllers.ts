/**
 * Runs the controllers of `up` as a `flotilla controllers` child process, so that they can use a second core. The child
 * exits when its IPC channel closes, even if `up` is killed.
 */
// biome-ignore lint/style/noRestrictedImports: supervises a daemon
import { fork } from 'node:child_process'
import { once } from 'node:events'
import { existsSync, readdirSync } from 'node:fs'
import { mkdir } from 'node:fs/promises'
import { dirname, join, resolve } from 'node:path'
import type { Logger } from 'pino'
import type { ApiServer } from '../../api-server/main.ts'
import { createBackoff } from '../../lib/async/backoff.ts'
import { writeDurable } from '../../lib/os/durable-file.ts'
import { readTextOrEmpty } from '../../lib/os/files.ts'
import { tryKill } from '../../lib/os/signals.ts'
import { sleep, systemClock } from '../../lib/time/clock.ts'
import { scaledTimeout } from '../../lib/time/timeouts.ts'
import type { LeaseDurationFlag } from '../daemons/flags.ts'

export interface ControllersFlags extends LeaseDurationFlag {
  readonly controllers: 'in-process' | 'separate'
  readonly dataDir: string
  readonly logLevel: string
}

const INITIAL_BACKOFF_MS = 200
const MAX_BACKOFF_MS = 10_000
/** A run of this length resets the backoff. */
const HEALTHY_AFTER_MS = 30_000
const STOP_MS = 10_000

interface Controllers {
  start(server: ApiServer): Promise<void>
  /** Idempotent. */
  close(): Promise<void>
}

/** A separate process is spawned immediately. It loads its code, and waits for `start`. */
export function prepareControllers(flags: ControllersFlags, log: Logger): Controllers {
  return flags.controllers === 'in-process' ? prepareInProcess(flags, log) : prepareChild(flags, log)
}

function prepareInProcess({ dataDir, leaseDuration }: ControllersFlags, log: Logger): Controllers {
  let running: Pick<Controllers, 'close'> | undefined
  return {
    async start(server) {
      const { startControllers } = await import('../daemons/controllers.ts')
      running = await startControllers(server, { dataDir, leaseDurationMs: leaseDuration }, log)
    },
    async close() {
      const closing = running?.close()
      running = undefined
      await closing
    },
  }
}

function prepareChild(flags: ControllersFlags, log: Logger): Controllers {
  const kubeconfig = kubeconfigIn(flags.dataDir)
  const options = {
    kubeconfig,
    'data-dir': flags.dataDir,
    'lease-duration': `${flags.leaseDuration / 1_000}s`,
    'log-level': flags.logLevel,
  }
  const argv = ['controllers', ...Object.entries(options).flatMap(([name, value]) => [`--${name}`, value])]
  const stop = new AbortController()
  let markStarted = (): void => {}
  const started = new Promise<void>((resolve) => {
    markStarted = resolve
  })
  const ended = keepRunning(argv, started, log, stop.signal)
  return {
    async start(server) {
      await mkdir(dirname(kubeconfig), { recursive: true, mode: 0o700 })
      await writeDurable(kubeconfig, await server.controllersKubeconfig(), 0o600)
      markStarted()
    },
    close: () => {
      stop.abort()
      return ended
    },
  }
}

/** Differs from the path that `flotilla server` uses, so that `down` can identify these controllers. */
function kubeconfigIn(dataDir: string): string {
  return join(resolve(dataDir), 'controllers', 'kubeconfig')
}

async function keepRunning(
  argv: readonly string[],
  started: Promise<void>,
  log: Logger,
  signal: AbortSignal,
): Promise<void> {
  const pause = createBackoff({ firstMs: INITIAL_BACKOFF_MS, maxMs: MAX_BACKOFF_MS })
  for (;;) {
    const begunMs = performance.now()
    const how = await runOnce(argv, started, signal)
    if (signal.aborted) return
    if (performance.now() - begunMs > HEALTHY_AFTER_MS) pause.reset()
    log.warn({ how }, 'the controllers exited; restarting them')
    if (!(await sleep(systemClock, pause.nextMs(), signal))) return
  }
}

/** Resolves with a description of the exit. On abort, the child gets `STOP_MS` to finish its requests. */
async function runOnce(argv: readonly string[], started: Promise<void>, signal: AbortSignal): Promise<string> {
  const [, program = ''] = process.argv
  // Detached, so that Ctrl-C reaches only `up`, which stops its components in order.
  const child = fork(program, argv, { detached: true, stdio: ['ignore', 'ignore', 'inherit', 'ipc'] })
  // Sending fails only if the child is exiting, which is reported below.
  child.once('message', () => void started.then(() => child.send('start', () => {})))
  let timer: NodeJS.Timeout | undefined
  const end = () => {
    if (child.connected) child.disconnect()
    timer = setTimeout(() => child.kill('SIGKILL'), scaledTimeout(STOP_MS))
  }
  signal.addEventListener('abort', end, { once: true })
  try {
    const [code, signalName] = await once(child, 'exit')
    return signalName === null ? `exited with code ${code}` : `was killed by ${signalName}`
  } catch (error) {
    return String(error)
  } finally {
    signal.removeEventListener('abort', end)
    clearTimeout(timer)
  }
}

/** Kills hung controllers whose `up` is no longer running. Returns their number. */
export function killOrphanedControllers(dataDir: string): number {
  const kubeconfig = kubeconfigIn(dataDir)
  if (!existsSync(kubeconfig)) return 0
  const isLeft = (pid: string) => commandOf(pid).includes(kubeconfig) && !commandOf(parentOf(pid)).includes('up')
  const left = readdirSync('/proc').filter((name) => /^\d+$/.test(name) && isLeft(name))
  for (const pid of left) tryKill(Number(pid))
  return left.length
}

function commandOf(pid: string): string[] {
  return readTextOrEmpty(`/proc/${pid}/cmdline`).split('\0')
}

function parentOf(pid: string): string {
  return /^PPid:\t(\d+)/m.exec(readTextOrEmpty(`/proc/${pid}/status`))?.[1] ?? '0'
}
