/** Decides whether the machine can manage containers, which the Machine reports as `DockerReady`. */
import { DeadlineError } from '../../../lib/time/deadline.ts'
import { scaledTimeout } from '../../../lib/time/timeouts.ts'
import { errorMessage } from '../../../lib/util/errors.ts'
import { reachesContainerd } from '../docker-check.ts'
import { call, EngineUnavailableError, openEngine } from '../engine.ts'
import { faultDelay } from '../fault-delay.ts'
import type { ReconcilerOptions } from '../reconciler-options.ts'
import { createSandboxTester, runTestSandbox, type StartEvidence } from './test-sandbox.ts'

export interface RuntimeHealth {
  /** False while Docker or containerd does not answer. Its list is then outdated, and a start would fail a Job. */
  beginRound(): boolean
  roundSucceeded(version: string | undefined, evidence: StartEvidence): void
  roundFailed(error: unknown): void
  /** Durations are sums of these steps, so that the time in which the agent itself was frozen does not count. */
  advance(stepMs: number): void
  /** Whether the rounds fail or hang, so that nothing else updates the pods' statuses. */
  isStalled(): boolean
  /** The reported problem, and how long there has been one. Only a successful round ends it. */
  problem(): { readonly message: string; readonly lastedMs: number } | undefined
}

type Options = Pick<ReconcilerOptions, 'socketPath' | 'onEngine' | 'log' | 'loop' | 'diskFailure' | 'loadedImages'> & {
  readonly network: Pick<ReconcilerOptions['network'], 'isDockerSettled'>
}

const STALLED_MS = 4_000
const FAILING_MS = 10_000
const STUCK_MS = 120_000
/** Docker runs two programs to answer a check. */
const CHECK_INTERVAL_MS = 16_000
const HUNG_MS = 20_000
/** systemd accepts connections while Docker starts, which takes longest at a boot. */
const FIRST_ANSWER_MS = 60_000
const REQUEST_MS = 300_000

export const DOCKER_ADVICE = 'check "journalctl -u docker" on the machine'
export const DOCKER_HUNG = `Docker does not answer; ${DOCKER_ADVICE}, and restart it`
const CONTAINERD_DOWN =
  'Docker cannot reach containerd; check "journalctl -u containerd" on the machine, and restart it'
const AGENT_ADVICE = 'check "journalctl -u flotilla-agent" on the machine'

/** `inherited` is a problem that was found without pods, or before the agent started. */
export function createRuntimeHealth(options: Options, inherited?: string): RuntimeHealth {
  const { onEngine, network, log, loop } = options
  const checks = createChecks(options)
  const tester = createSandboxTester(() => runTestSandbox(options), loop.wake, inherited)
  let nowMs = 0
  let dueSinceMs: number | undefined
  let reported: { readonly message: string; readonly sinceMs: number } | undefined
  let loggedError: string | undefined
  const overdueMs = (): number => nowMs - (dueSinceMs ?? nowMs)
  const report = (message: string): void => {
    if (message === reported?.message) return
    log.warn({ cause: message }, 'cannot manage containers')
    reported = { message, sinceMs: reported?.sinceMs ?? nowMs }
    onEngine?.({ isUsed: true, error: message })
    loop.wake()
  }
  if (inherited !== undefined) report(inherited)
  return {
    beginRound: () => {
      dueSinceMs ??= nowMs
      return checks.problem() === undefined
    },
    roundSucceeded: (version, evidence) => {
      checks.noteAnswer()
      if (checks.problem() !== undefined) return
      dueSinceMs = undefined
      loggedError = undefined
      tester.observe(evidence)
      const problem = tester.problem()
      if (problem !== undefined) return report(problem)
      reported = undefined
      onEngine?.({ isUsed: true, error: undefined, version })
    },
    roundFailed: (error) => {
      dueSinceMs ??= nowMs
      const message = errorMessage(error)
      if (error instanceof EngineUnavailableError) {
        // The agent's own restart of Docker is not a fault.
        if (network.isDockerSettled?.() !== false) report(`${message}; ${DOCKER_ADVICE}`)
        return
      }
      if (message !== loggedError) log.error({ err: error }, 'pod reconcile round failed')
      loggedError = message
      const isExplained = error instanceof DeadlineError && checks.isFailing()
      if (!isExplained && overdueMs() >= faultDelay(FAILING_MS))
        report(`the agent cannot list or manage Docker's containers: ${message}; ${AGENT_ADVICE}`)
    },
    advance: (stepMs) => {
      nowMs += stepMs
      checks.advance(stepMs)
      const problem = checks.problem()
      if (problem === undefined) tester.advance(stepMs)
      const isExplained = reported !== undefined || options.diskFailure?.() !== undefined
      if (problem !== undefined) report(problem)
      else if (!isExplained && overdueMs() >= scaledTimeout(STUCK_MS))
        report(`the agent's pod loop is blocked; ${AGENT_ADVICE}`)
    },
    isStalled: () => overdueMs() >= STALLED_MS,
    problem: () => reported && { message: reported.message, lastedMs: nowMs - reported.sinceMs },
  }
}

/** Polls Docker, because a hung Docker and a dead containerd send no event. The rounds detect refused connections. */
function createChecks({ socketPath }: Options) {
  /** The cause, if the check in progress does not succeed. */
  let suspicion: string | undefined
  /** Since the last success, or the start of the first check that followed it. */
  let elapsedMs = 0
  let isPending = false
  let hasAnswered = false
  const check = async (): Promise<void> => {
    const { docker } = await openEngine(socketPath)
    await docker.ping()
    // A Docker that has just returned gets the full time for its second answer.
    if (suspicion === DOCKER_HUNG) elapsedMs = 0
    hasAnswered = true
    suspicion = CONTAINERD_DOWN
    if (await reachesContainerd(docker)) reset()
  }
  const reset = (): void => {
    suspicion = undefined
    elapsedMs = 0
  }
  const runCheck = async (): Promise<void> => {
    isPending = true
    await call(check, REQUEST_MS).catch((error: unknown) => error instanceof DeadlineError || reset())
    isPending = false
  }
  return {
    advance(stepMs: number): void {
      elapsedMs += stepMs
      if (suspicion === undefined && elapsedMs >= CHECK_INTERVAL_MS) {
        suspicion = DOCKER_HUNG
        elapsedMs = 0
      }
      if (suspicion !== undefined && !isPending) void runCheck()
    },
    noteAnswer(): void {
      hasAnswered = true
    },
    isFailing: (): boolean => suspicion !== undefined,
    problem: (): string | undefined =>
      elapsedMs >= faultDelay(hasAnswered ? HUNG_MS : FIRST_ANSWER_MS) ? suspicion : undefined,
  }
}
