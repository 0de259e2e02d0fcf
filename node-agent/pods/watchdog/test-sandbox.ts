/**
 * Detects a Docker that answers but cannot run containers, as without runc. A pod can fail through its own spec, so it
 * only raises a suspicion. The verdict comes from a sandbox that takes no setting from any pod.
 */
import { randomUUID } from 'node:crypto'
import { errorMessage } from '../../../lib/util/errors.ts'
import { NO_LOGS } from '../container-options.ts'
import { call, type Engine, EngineUnavailableError, openEngine } from '../engine.ts'
import { faultDelay } from '../fault-delay.ts'
import { ensureIntactSandboxImage } from '../images.ts'
import { latestRuns, type ObservedPod } from '../observed-pod.ts'
import type { ReconcilerOptions } from '../reconciler-options.ts'
import { SANDBOX_IMAGE } from '../sandbox-image.ts'
import type { PodWorkerState } from '../worker-state.ts'

export interface StartEvidence {
  /** The uids of the pods that Docker has not started, or cannot inspect. */
  readonly suspects: readonly string[]
  /** When the newest running container started, by the wall clock. */
  readonly lastStartMs: number
}

export interface SandboxTester {
  observe(evidence: StartEvidence): void
  advance(stepMs: number): void
  problem(): string | undefined
}

const TEST_LABEL = 'flotilla.test-sandbox'
const INTERVAL_MS = 8_000
const TEST_MS = 60_000
const FAILURE_THRESHOLD = 3
/** Pods can cause these, and the pressure conditions report them. */
const EXHAUSTION = /no space left|quota exceeded|cannot allocate memory|temporarily unavailable|too many open files/i

export function collectEvidence(
  observed: readonly ObservedPod[],
  workers: ReadonlyMap<string, PodWorkerState>,
): StartEvidence {
  const broken = observed.filter((pod) => latestRuns(pod).some(({ fault, error }) => fault || error))
  const unstarted = [...workers].filter(([, memory]) => isAwaitingStart(memory))
  const running = observed.flatMap(latestRuns).filter((run) => run.pid > 0 && !run.fault && !run.isUncertain)
  return {
    suspects: [...broken.map(({ uid }) => uid), ...unstarted.map(([uid]) => uid)],
    lastStartMs: Math.max(0, ...running.map(({ startedAt = '' }) => Date.parse(startedAt) || 0)),
  }
}

function isAwaitingStart({ inFlight, startFailures }: PodWorkerState): boolean {
  const reasons = [...startFailures.values()].map(({ reason }) => reason)
  const hasFailed = reasons.includes('CreateContainerError') || reasons.includes('RunContainerError')
  return hasFailed || inFlight.get('')?.do === 'make sandbox'
}

/** `inherited` is a problem from before the first round, which lasts until a test passes. */
export function createSandboxTester(
  runTest: () => Promise<void>,
  onResult: () => void,
  inherited?: string,
): SandboxTester {
  let evidence: StartEvidence = { suspects: [], lastStartMs: 0 }
  /** The suspects at the last test that passed. They cause no further tests. */
  let cleared: readonly string[] = []
  let problem = inherited
  let failures = 0
  let waitedMs = inherited === undefined ? 0 : INTERVAL_MS
  let isPending = false
  const pass = (): void => {
    cleared = evidence.suspects
    failures = 0
    problem = undefined
  }
  const fail = (error: unknown): void => {
    const message = errorMessage(error)
    if (error instanceof EngineUnavailableError) failures = 0
    else if (EXHAUSTION.test(message)) pass()
    else failures += 1
    // Later errors differ in the container's ID, and each new message would be a write to the Machine.
    if (failures === FAILURE_THRESHOLD)
      problem = `Docker cannot run a test container: ${message}; check "journalctl -u docker" on the machine`
  }
  const test = async (): Promise<void> => {
    isPending = true
    await runTest().then(pass, fail)
    isPending = false
    waitedMs = 0
    onResult()
  }
  return {
    observe: (next) => {
      // A Docker that still starts containers is only slow.
      if (problem === undefined && next.lastStartMs > evidence.lastStartMs) {
        failures = 0
        waitedMs = 0
      }
      evidence = next
      cleared = cleared.filter((uid) => next.suspects.includes(uid))
    },
    advance: (stepMs) => {
      const isInDoubt = problem !== undefined || failures > 0 || evidence.suspects.some((uid) => !cleared.includes(uid))
      waitedMs = isInDoubt ? waitedMs + stepMs : 0
      if (waitedMs >= INTERVAL_MS && !isPending) void test()
    },
    problem: () => problem,
  }
}

/** Rejects unless Docker creates, starts and inspects a sandbox. */
export async function runTestSandbox(options: Pick<ReconcilerOptions, 'socketPath' | 'loadedImages'>): Promise<void> {
  const engine = await openEngine(options.socketPath)
  const run = async (): Promise<void> => {
    await ensureIntactSandboxImage(engine, options, 'thorough')
    const id = await engine.create({
      name: `flotilla-test-sandbox-${randomUUID()}`,
      Image: SANDBOX_IMAGE,
      Labels: { [TEST_LABEL]: 'true' },
      NetworkDisabled: true,
      HostConfig: { NetworkMode: 'none', LogConfig: NO_LOGS, CapDrop: ['ALL'], ReadonlyRootfs: true },
    })
    await engine.start(id)
    await engine.inspect(id)
  }
  try {
    await call(run, faultDelay(TEST_MS))
  } finally {
    await call(() => removeTestSandboxes(engine)).catch(() => undefined) // the next test tries again
  }
}

async function removeTestSandboxes(engine: Engine): Promise<void> {
  const listed = await engine.docker.listContainers({ all: true, filters: JSON.stringify({ label: [TEST_LABEL] }) })
  await Promise.all(listed.map(({ Id }) => engine.remove(Id)))
}
