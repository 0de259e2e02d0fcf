/** Waits until a service meets a condition, shows its progress, and gives up when Compose would. */

import type { Pod } from '../../../../crds/kubernetes/index.ts'
import type { Limits } from '../../../../crds/rollout/compose-plan.ts'
import { printable } from '../../../util/printable.ts'
import type { StartupFailure } from '../../workloads/startup.ts'
import { formatCause } from '../client/diagnosis.ts'
import { noteChanges } from '../client/follow.ts'
import type { ApiSession } from '../client/session.ts'
import { isTransientError } from '../client/watch.ts'
import type { Change } from '../rollout/change.ts'
import { type Checked, checkHealth, isOwnCause } from '../workloads/wait.ts'
import {
  CONDITION_VERBS,
  type DependencyCondition,
  describeFailedExit,
  describeStartup,
  listCurrentPods,
} from './conditions.ts'
import type { NamespaceWatch, Observed } from './namespace-watch.ts'
import { trackServiceStartup } from './service-startup.ts'

export interface ServiceWait {
  readonly name: string
  readonly workload: Change
  readonly condition: DependencyCondition
  readonly limits: Limits
  /** How long the condition must hold without a restart. */
  readonly holdMs: number
  /** The time for which an unchanged service has been up counts toward `holdMs`. */
  readonly isChanged?: boolean
  /** On the monotonic clock. */
  readonly untilMs: number
}

const FAILURES: Readonly<Record<Exclude<StartupFailure, 'failed'>, string>> = {
  unstartable: 'cannot start',
  exited: `exited with code 0; if it is a task, give it 'restart: "no"'`,
  crashing: 'keeps crashing',
  unhealthy: 'is unhealthy',
}

const PROGRESS_INTERVAL_MS = 2_000

/** Resolves to undefined on success, and otherwise to a phrase that follows the service's name. Rejects on abort. */
export async function waitForService(
  session: ApiSession,
  watch: NamespaceWatch,
  wait: ServiceWait,
): Promise<string | undefined> {
  const { name, workload, condition, limits, holdMs, isChanged = false, untilMs } = wait
  const judge = trackServiceStartup(session, workload, isChanged)
  const note = noteChanges(session)
  let nextProgressMs = performance.now() + PROGRESS_INTERVAL_MS
  for (;;) {
    const observed = watch.observe()
    const { runs, goal } = describeStartup(workload.after, condition, observed)
    const { state, failure, remainingMs, memory } = await judge(runs, { ...goal, ...limits, periodMs: holdMs })
    if (failure !== undefined) return describeFailure(failure, workload, observed)
    if (state === 'met') return undefined
    const nowMs = performance.now()
    const pods = listCurrentPods(workload.after, observed)
    if (nowMs >= untilMs && memory.hasRelapsed)
      return `did not stay up before the timeout${describeLastExit(name, pods)}`
    if (state === 'stabilizing') {
      await watch.waitForChange(remainingMs)
      continue
    }
    if (nowMs >= untilMs) return `did not ${CONDITION_VERBS[condition]} before the timeout`
    if (nowMs < nextProgressMs) {
      await watch.waitForChange(Math.min(nextProgressMs, untilMs) - nowMs)
      continue
    }
    const checked = await checkWorkload(session, workload)
    if (checked && isDeleted(checked)) return 'was deleted'
    if (checked) note(`  waiting for ${name} to ${CONDITION_VERBS[condition]}: ${describeProgress(checked, pods)}`)
    nextProgressMs = performance.now() + PROGRESS_INTERVAL_MS
  }
}

function describeFailure(failure: StartupFailure, workload: Change, observed: Observed): string {
  return failure === 'failed' ? describeFailedExit(workload.after, observed) : FAILURES[failure]
}

function describeActivity(pods: readonly Pod[]): string {
  return pods.some(({ status }) => status?.phase === 'Running') ? 'is running' : 'has no running container'
}

/** The diagnosis of a crash loop can find it between two crashes, and then has no cause. */
function describeLastExit(service: string, pods: readonly Pod[]): string {
  const containers = pods.flatMap(({ status }) => status?.containerStatuses ?? [])
  const [exit] = containers.flatMap(({ lastState }) => lastState?.terminated ?? [])
  return exit ? `: it last exited with code ${exit.exitCode}; see "flotilla compose logs ${service}"` : ''
}

/** Undefined during an outage of the server. */
async function checkWorkload(session: ApiSession, workload: Change): Promise<Checked | undefined> {
  try {
    const [checked] = await checkHealth(session, [workload])
    return checked
  } catch (error) {
    if (isTransientError(error)) return undefined
    throw error
  }
}

function isDeleted({ target, assessment: { cause } }: Checked): boolean {
  return isOwnCause(target, cause) && cause.reason === 'NotFound'
}

function describeProgress({ target, assessment: { cause, because, verdict } }: Checked, pods: readonly Pod[]): string {
  // The verdict of a Job only counts its pods.
  const state = target.type.kind === 'Job' ? describeActivity(pods) : verdict
  return cause ? formatCause(cause) : printable(because[0] ?? `it ${state}`)
}
