/** Waits until the containers of a deployed service have reached a state. */
import type { ApiObject } from '../../../crds/kind/kind.ts'
import { isReady } from '../../../lib/domain/workloads/pod-state.ts'
import { sleep, systemClock } from '../../../lib/time/clock.ts'
import { suggestRecovery } from '../../cli/client/lost-machine.ts'
import { formatReference } from '../../cli/client/reference.ts'
import { retryTransient } from '../../cli/client/retry.ts'
import type { Session } from '../../cli/client/session.ts'
import { DEFAULT_TIMEOUT_MS } from '../../cli/objects/atomic/apply-and-wait.ts'
import { resultOf } from '../../cli/objects/atomic/targets.ts'
import { deadlineAfter } from '../../cli/workloads/wait.ts'
import { hasCurrentTemplate } from '../deploy/conditions.ts'
import { ProjectError } from '../error.ts'
import { findLostMachine, mustConfirmStop } from '../lost-machines.ts'
import type { ServiceDependency } from '../mapping/result.ts'
import type { Reporter } from '../report.ts'
import type { DependencyCondition } from '../schema.ts'
import { countReplicas, isStopped, type ServiceContainer } from '../service-state.ts'
import { graceSecondsOf } from '../writes.ts'
import { describeHealth, describeStatus, explainFailedStart } from './container-status.ts'
import { type DeployedProject, type DeployedService, hasEnded, readDeployed } from './deployed.ts'

export type Goal = DependencyCondition | 'stopped' | 'replaced'

export interface ServiceWaiter {
  /** Rejects if the service fails, or at the timeout. `replaced` are the UIDs of the pods that must be gone. */
  until(name: string, goal: Goal, replaced?: ReadonlySet<string | undefined>): Promise<void>
  /** The failure of an optional dependency causes only a warning. */
  untilMet(dependencies: readonly ServiceDependency[]): Promise<void>
}

const VERBS: Readonly<Record<Goal, string>> = {
  service_started: 'start',
  service_healthy: 'become healthy',
  service_completed_successfully: 'complete',
  stopped: 'stop',
  replaced: 'stop its previous containers',
}
const POLL_MS = 200
const PROGRESS_INTERVAL_MS = 10_000

export function createServiceWaiter(
  session: Session,
  report: Reporter,
  projectName: string,
  timeoutSeconds?: number,
): ServiceWaiter {
  const poll = createSharedPoll(session, projectName)
  const read = async (name: string): Promise<DeployedService> => {
    const service = (await poll()).services.find((each) => each.name === name)
    if (service === undefined) throw new ProjectError(`service ${name} is not deployed; run "flotilla compose up"`)
    return service
  }
  const until: ServiceWaiter['until'] = async (name, goal, replaced = new Set()) => {
    let service = await read(name)
    const untilMs = deadlineAfter(timeoutSeconds === undefined ? defaultTimeoutMs(service) : timeoutSeconds * 1_000)
    let nextProgressMs = performance.now() + PROGRESS_INTERVAL_MS
    for (; ; service = await read(name)) {
      const verdict = evaluateGoal(service, goal, replaced, new Date())
      if (verdict === 'met') {
        const lost = goal === 'stopped' && findLostMachine(service.containers)
        if (lost) report.warn(`service ${name}: its container on ${lost} may run until that machine responds again`)
        return
      }
      const status = describeProgress(service, replaced, new Date())
      if (verdict === 'failed' || performance.now() >= untilMs)
        throw new ProjectError(`service ${name} did not ${VERBS[goal]}: ${status}; ${suggestNextStep(service)}`)
      if (performance.now() < nextProgressMs) continue
      report.note(`  waiting for ${name} to ${VERBS[goal]}: ${status}`)
      nextProgressMs = performance.now() + PROGRESS_INTERVAL_MS
    }
  }
  const untilMet: ServiceWaiter['untilMet'] = async (dependencies) => {
    for (const { service, condition, required } of dependencies)
      await until(service, condition).catch((error: unknown) => {
        if (required || !(error instanceof ProjectError)) throw error
        report.warn(`the optional ${error.message}`)
      })
  }
  return { until, untilMet }
}

/** Concurrent waits share their reads. Each gets one that starts after its call, and thus after its own write. */
function createSharedPoll(session: Session, projectName: string): () => Promise<DeployedProject> {
  const { signal } = session
  let next: Promise<DeployedProject> | undefined
  let earliestMs = 0
  const read = async (): Promise<DeployedProject> => {
    await sleep(systemClock, Math.max(0, earliestMs - performance.now()), signal)
    next = undefined
    const options = { untilMs: deadlineAfter(DEFAULT_TIMEOUT_MS) }
    const project = await retryTransient(signal, () => readDeployed(session, projectName), options)
    earliestMs = performance.now() + POLL_MS
    return project
  }
  return () => {
    signal.throwIfAborted()
    next ??= read()
    return next
  }
}

/** Replicas may stop one after the other. */
function defaultTimeoutMs({ workload, containers }: DeployedService): number {
  const graceSeconds = containers.map(({ pod }) => pod?.metadata.deletionGracePeriodSeconds ?? graceSecondsOf(workload))
  return graceSeconds.reduce((totalMs, seconds) => totalMs + seconds * 1_000, DEFAULT_TIMEOUT_MS)
}

function suggestNextStep({ name, type, workload: { metadata }, containers }: DeployedService): string {
  const lost = findLostMachine(containers)
  if (lost && containers.every(({ state }) => state === 'unknown' || state === 'stopping')) return suggestRecovery(lost)
  const hasRun = containers.every((container) => container.since !== undefined && !explainFailedStart(container))
  const reference = formatReference({ type, namespace: metadata.namespace, name: metadata.name })
  return hasRun ? `see "flotilla compose logs ${name}"` : `run "flotilla why ${reference}"`
}

/** Marks the containers that are being replaced, because their "Up" is not the awaited start. Pure. */
export function describeProgress(
  { workload, containers }: DeployedService,
  replaced: ReadonlySet<string | undefined>,
  now: Date,
): string {
  const statuses = containers.map((container) => {
    const status = explainFailedStart(container) ?? describeStatus(container, now)
    return isCurrent(container, workload, replaced) ? status : `${status} (previous container)`
  })
  return statuses.join(', ')
}

function isCurrent({ pod }: ServiceContainer, workload: ApiObject, replaced: ReadonlySet<string | undefined>): boolean {
  return pod === undefined || (hasCurrentTemplate(pod, workload) && !replaced.has(pod.metadata.uid))
}

/** Pure. */
export function evaluateGoal(
  { workload, containers }: DeployedService,
  goal: Goal,
  replaced: ReadonlySet<string | undefined>,
  now: Date,
): 'met' | 'pending' | 'failed' {
  if (goal === 'replaced') return containers.some(({ state }) => state === 'stopping') ? 'pending' : 'met'
  if (goal === 'stopped' || isStopped(workload)) {
    const awaited = containers.filter(mustConfirmStop)
    if (awaited.some(({ state }) => state === 'unknown')) return 'failed'
    return awaited.every(hasEnded) ? 'met' : 'pending'
  }
  const reachable = containers.filter(({ state }) => state !== 'unknown')
  const current = reachable.filter((container) => isCurrent(container, workload, replaced))
  // An update replaces the remaining containers only once the new ones are healthy.
  const isUpdating = reachable.some((container) => container.state === 'running' && !current.includes(container))
  if (current.some((container) => hasFailed(container, isUpdating ? 'service_healthy' : goal, now))) return 'failed'
  // A finished Job may lack its pods, as after a rollback, and gets no new ones.
  const isFinished = workload.kind === 'Job' && resultOf(workload) !== undefined
  const isComplete = current.length === reachable.length && (isFinished || current.length === countReplicas(workload))
  return isComplete && current.every((container) => meets(container, goal)) ? 'met' : 'pending'
}

function hasFailed(container: ServiceContainer, goal: DependencyCondition, now: Date): boolean {
  const { state, exitCode } = container
  if (explainFailedStart(container)) return true
  if (goal === 'service_healthy' && describeHealth(container, now) === 'unhealthy') return true
  return goal !== 'service_started' && state === 'exited' && exitCode !== 0
}

function meets({ state, pod }: ServiceContainer, goal: DependencyCondition): boolean {
  if (state === 'exited') return true
  if (goal === 'service_started') return state === 'running' || state === 'restarting'
  return goal === 'service_healthy' && state === 'running' && pod !== undefined && isReady(pod)
}
