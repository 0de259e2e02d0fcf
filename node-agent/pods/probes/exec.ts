/** Separates the failure of an exec probe's command from a failure of Docker, which says nothing about the container. */

import { reachesContainerd } from '../docker-check.ts'
import { call, type Engine } from '../engine.ts'
import { faultDelay } from '../fault-delay.ts'
import type { Outcome } from './probe.ts'

/** Docker's exit codes for a command that it could not start, or whose exit it has missed. */
const DOCKER_EXIT_CODES = [126, -1]
const CHECK_MS = 5_000

/** Runs `probe`, and discards a failure unless Docker still works. */
export async function unlessDockerFails(
  engine: Pick<Engine, 'run' | 'docker'>,
  probe: (engine: Pick<Engine, 'run'>) => Promise<Outcome | undefined>,
  isRetry = false,
): Promise<Outcome | undefined> {
  const progress = { isAnswered: false, hasExited: false }
  const onAnswer = (): void => {
    progress.isAnswered = true
  }
  const run: Engine['run'] = async (id, command, timeoutMs, signal) => {
    const result = await engine.run(id, command, timeoutMs, signal, onAnswer)
    progress.hasExited = !DOCKER_EXIT_CODES.includes(result.exitCode)
    return result
  }
  const outcome = await probe({ run })
  if (outcome === undefined || progress.hasExited) return outcome
  const isHealthy = await call(() => reachesContainerd(engine.docker), faultDelay(CHECK_MS)).catch(() => false)
  if (!isHealthy) return undefined
  // The command has not run, and Docker may have just returned from a restart.
  return progress.isAnswered || isRetry ? outcome : unlessDockerFails(engine, probe, true)
}
