/** Detects a dead or hung Docker on a machine without pods. It never starts a socket-activated Docker. */
import { existsSync } from 'node:fs'
import { basename, dirname, join } from 'node:path'
import { childController } from '../../../lib/async/abort.ts'
import { DONE, type Result } from '../../../lib/controller/controller.ts'
import { runLoop } from '../../../lib/controller/loop.ts'
import { httpRequest } from '../../../lib/http/request.ts'
import { readTextOrEmpty } from '../../../lib/os/files.ts'
import { DeadlineError } from '../../../lib/time/deadline.ts'
import { isDockerInstalled, setLeftoverSocket } from '../docker-socket.ts'
import { DOCKER_SOCKET } from '../engine.ts'
import { faultDelay } from '../fault-delay.ts'
import { DOCKER_ADVICE, DOCKER_HUNG } from './health.ts'

const INTERVAL_MS = 15_000
const PING_MS = 20_000
/** A restart or an upgrade of Docker fails fewer checks in a row. */
const FAILURE_THRESHOLD = 3

export interface IdleMonitor {
  /** The problem, once it has lasted. */
  problem(): string | undefined
  stop(): void
}

export function startIdleMonitor(
  check: (signal: AbortSignal) => Promise<string | undefined>,
  onProblem: () => void,
  signal: AbortSignal,
  intervalMs: number = faultDelay(INTERVAL_MS),
): IdleMonitor {
  const stopping = childController(signal)
  let failures = 0
  let problem: string | undefined
  const sync = async (): Promise<Result> => {
    const failure = await check(stopping.signal)
    failures = failure === undefined ? 0 : failures + 1
    problem = failures >= FAILURE_THRESHOLD ? failure : undefined
    if (problem !== undefined) onProblem()
    return DONE
  }
  void runLoop({ sync, initialDelayMs: intervalMs, resyncMs: intervalMs }, stopping.signal)
  return { problem: () => problem, stop: () => stopping.abort() }
}

/**
 * Resolves with the problem, if any, and records whether the socket is left over from an uninstalled Docker. It does
 * not use Docker's client library, which an idle agent does not load.
 */
export async function checkIdleDocker(
  signal: AbortSignal,
  socketPath: string = DOCKER_SOCKET,
  timeoutMs: number = faultDelay(PING_MS),
  isInstalled: () => boolean = isDockerInstalled,
): Promise<string | undefined> {
  if (!existsSync(socketPath) || isAwaitingActivation(socketPath)) return undefined
  try {
    const connection = { socketPath, agent: false }
    await httpRequest('http://docker/_ping', { connection, timeoutMs, signal }, () => undefined)
    setLeftoverSocket(socketPath, false)
    return undefined
  } catch (error) {
    if (error instanceof DeadlineError) return DOCKER_HUNG
    // Other errors, such as a lack of permission, are not faults of Docker.
    const isRefused = !signal.aborted && (error as NodeJS.ErrnoException).code === 'ECONNREFUSED'
    const isLeftover = isRefused && !isInstalled()
    setLeftoverSocket(socketPath, isLeftover)
    return isRefused && !isLeftover ? `Docker refuses connections to ${socketPath}; ${DOCKER_ADVICE}` : undefined
  }
}

/** Docker leaves its PID file when it crashes, and systemd closes the socket when it gives up restarting Docker. */
function isAwaitingActivation(socketPath: string): boolean {
  if (existsSync(join(dirname(socketPath), 'docker.pid'))) return false
  // The socket may have been bound through a link, such as /var/run.
  return readTextOrEmpty('/proc/net/unix').includes(`/${basename(socketPath)}\n`)
}
