/** Waits until the containers of a deployed service have reached a state. */
import { setTimeout as delay } from 'node:timers/promises'
import type { ApiObject } from '../../../crds/kind/kind.ts'
import { deadlineAfter } from '../../../lib/domain/operations/client/follow.ts'
import { suggestRecovery } from '../../../lib/domain/operations/client/lost-machine.ts'
import { formatReference, type Reference } from '../../../lib/domain/operations/client/reference.ts'
import { retryTransient } from '../../../lib/domain/operations/client/retry.ts'
import {
  CONDITION_VERBS,
  hasCurrentTemplate,
  toIdleRun,
  toStartupGoal,
} from '../../../lib/domain/operations/compose/conditions.ts'
import { ProjectError } from '../../../lib/domain/operations/compose/error.ts'
import { trackServiceStartup } from '../../../lib/domain/operations/compose/service-startup.ts'
import { isStopped, type ServiceContainer } from '../../../lib/domain/operations/compose/service-state.ts'
import { DEFAULT_TIMEOUT_MS } from '../../../lib/domain/operations/rollout/apply-and-wait.ts'
import { followStartup } from '../../../lib/domain/operations/workloads/startup.ts'
import { toPodRun } from '../../../lib/domain/workloads/runs.ts'
import { type Run, STABILITY_PERIOD_MS, type StartupGoal } from '../../../lib/domain/workloads/startup.ts'
import type { Session } from '../../cli/client/session.ts'
import { findLostMachine, mustConfirmStop } from '../lost-machines.ts'
import type { ServiceDependency } from '../mapping/result.ts'
import type { Reporter } from '../report.ts'
import type { DependencyCondition } from '../schema.ts'
import { graceSecondsOf } from '../writes.ts'
import { describeStatus, explainFailedStart, unhealthyAfterMs } from './container-status.ts'
import { type DeployedProject, type DeployedService, hasEnded, readDeployed } from './deployed.ts'

export type Goal = DependencyCondition | 'stopped' | 'replaced'

export interface ServiceWaiter {
  /** Rejects if the service fails, or at the timeout. `replaced` are the UIDs of the pods that must be gone. */
  until(name: string, goal: Goal, replaced?: ReadonlySet<string | undefined>): Promise<void>
  /** Also waits until the service has stayed healthy, as `up --wait` does. */
  untilUp(name: string, isChanged: boolean): Promise<void>
  /** The failure of an optional dependency causes only a warning. */
  untilMet(dependencies: readonly ServiceDependency[]): Promise<void>
}

interface ServiceWait {
  readonly goal: Goal
  readonly replaced?: ReadonlySet<string | undefined> | undefined
  readonly periodMs?: number
  readonly isChanged?: boolean
}

interface Subject {
  readonly runs: readonly Run[]
  readonly goal: StartupGoal
  readonly isBlocked?: boolean
}

const VERBS: Readonly<Record<Goal, string>> = {
  ...CONDITION_VERBS,
  stopped: 'stop',
  replaced: 'stop its previous containers',
}
const ENDED: StartupGoal = { condition: 'completed', replicas: 0 }
/** Between two reads of the project, however many services are awaited. */
const READ_GAP_MS = 200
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
  const awaitGoal = async (name: string, wait: ServiceWait): Promise<void> => {
    const { goal, replaced = new Set(), periodMs = 0, isChanged = false } = wait
    const first = await retryTransient(session.signal, () => read(name), { untilMs: deadlineAfter(DEFAULT_TIMEOUT_MS) })
    const judge = trackServiceStartup(session, referenceOf(first), isChanged)
    let unread: DeployedService | undefined = first
    let nextProgressMs = performance.now() + PROGRESS_INTERVAL_MS
    const check = async () => {
      const service = unread ?? (await read(name))
      unread = undefined
      const subject = describeGoal(service, goal, replaced)
      const startup = await judge(subject.runs, { ...subject.goal, periodMs }, subject.isBlocked)
      if (startup.state === 'pending' && performance.now() >= nextProgressMs) {
        report.note(`  waiting for ${name} to ${VERBS[goal]}: ${describeProgress(service, replaced, new Date())}`)
        nextProgressMs = performance.now() + PROGRESS_INTERVAL_MS
      }
      return { service, startup }
    }
    const { service, startup } = await followStartup(session, {
      subject: `service ${name}`,
      read: check,
      untilMs: deadlineAfter(timeoutSeconds === undefined ? defaultTimeoutMs(first) : timeoutSeconds * 1_000),
    })
    if (startup.state !== 'met') {
      const status = describeProgress(service, replaced, new Date())
      const verb = startup.state === 'stabilizing' ? 'stay up' : VERBS[goal]
      throw new ProjectError(`service ${name} did not ${verb}: ${status}; ${suggestNextStep(service)}`)
    }
    const lost = goal === 'stopped' && findLostMachine(service.containers)
    if (lost) report.warn(`service ${name}: its container on ${lost} may run until that machine responds again`)
  }
  const until: ServiceWaiter['until'] = (name, goal, replaced) => awaitGoal(name, { goal, replaced })
  const untilUp: ServiceWaiter['untilUp'] = (name, isChanged) =>
    awaitGoal(name, { goal: 'service_healthy', periodMs: STABILITY_PERIOD_MS, isChanged })
  const untilMet: ServiceWaiter['untilMet'] = async (dependencies) => {
    for (const { service, condition, required } of dependencies)
      await until(service, condition).catch((error: unknown) => {
        if (required || !(error instanceof ProjectError)) throw error
        report.warn(`the optional ${error.message}`)
      })
  }
  return { until, untilUp, untilMet }
}

/** Concurrent waits share their reads. Each gets one that starts after its call, and thus after its own write. */
function createSharedPoll(session: Session, projectName: string): () => Promise<DeployedProject> {
  let current: Promise<unknown> = Promise.resolve()
  let next: Promise<DeployedProject> | undefined
  const read = (): Promise<DeployedProject> => {
    next = undefined
    const project = readDeployed(session, projectName)
    current = project.catch(() => undefined).then(() => delay(READ_GAP_MS))
    return project
  }
  return () => {
    next ??= current.then(read)
    return next
  }
}

function referenceOf({ type, workload: { metadata } }: DeployedService): Reference {
  return { type, namespace: metadata.namespace, name: metadata.name }
}

/** Replicas may stop one after the other. */
function defaultTimeoutMs({ workload, containers }: DeployedService): number {
  const graceSeconds = containers.map(({ pod }) => pod?.metadata.deletionGracePeriodSeconds ?? graceSecondsOf(workload))
  return graceSeconds.reduce((totalMs, seconds) => totalMs + seconds * 1_000, DEFAULT_TIMEOUT_MS)
}

function suggestNextStep(service: DeployedService): string {
  const { name, containers } = service
  const lost = findLostMachine(containers)
  if (lost && containers.every(({ state }) => state === 'unknown' || state === 'stopping')) return suggestRecovery(lost)
  const hasRun = containers.every((container) => container.since !== undefined && !explainFailedStart(container))
  return hasRun ? `see "flotilla compose logs ${name}"` : `run "flotilla why ${formatReference(referenceOf(service))}"`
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

/** What `judgeStartup` needs to decide whether the service has reached the goal. Pure. */
export function describeGoal(
  { workload, containers }: DeployedService,
  goal: Goal,
  replaced: ReadonlySet<string | undefined>,
): Subject {
  if (goal === 'replaced')
    return { runs: [], goal: ENDED, isBlocked: containers.some(({ state }) => state === 'stopping') }
  if (goal === 'stopped' || isStopped(workload)) {
    const awaited = containers.filter(mustConfirmStop)
    // A lost machine is not going to confirm the stop.
    const lost = awaited.filter(({ state }) => state === 'unknown').map(({ name }) => toIdleRun(name, 'failed'))
    return { runs: lost, goal: ENDED, isBlocked: !awaited.every(hasEnded) }
  }
  const reachable = containers.filter(({ state }) => state !== 'unknown')
  const current = reachable.filter((container) => isCurrent(container, workload, replaced))
  const runs = current.map(toRun)
  const wanted = toStartupGoal(workload, goal)
  const limitsMs = current.flatMap(({ pod }) => (pod ? unhealthyAfterMs(pod) : []))
  const limited = { ...wanted, unhealthyAfterMs: limitsMs[0] }
  // An update replaces the remaining containers only once the new ones are healthy.
  const isUpdating = reachable.some((container) => container.state === 'running' && !current.includes(container))
  if (isUpdating) return { runs, goal: { ...limited, condition: 'healthy', mustKeepRunning: false }, isBlocked: true }
  const hasSurplus = wanted.replicas > 0 && current.length > wanted.replicas
  const isStopping = current.some(({ state }) => state === 'stopping')
  return { runs, goal: limited, isBlocked: current.length < reachable.length || hasSurplus || isStopping }
}

function toRun(container: ServiceContainer): Run {
  const { name, state, pod, exitCode } = container
  if (explainFailedStart(container)) return toIdleRun(name, 'unstartable')
  if (state === 'exited') return toIdleRun(name, exitCode === 0 ? 'exited' : 'failed')
  return pod && (state === 'running' || state === 'restarting') ? toPodRun(pod) : toIdleRun(name, 'starting')
}
