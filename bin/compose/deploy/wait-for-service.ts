/** Waits until a service meets a condition, shows its progress, and gives up when Compose would. */

import type { Pod } from '../../../crds/kubernetes/index.ts'
import type { StartupFailure } from '../../../lib/domain/workloads/startup.ts'
import { formatCause } from '../../cli/client/diagnosis.ts'
import { noteChanges } from '../../cli/client/follow.ts'
import { isTransientError } from '../../cli/client/watch.ts'
import type { Change } from '../../cli/objects/atomic/change.ts'
import { printable } from '../../cli/terminal/output.ts'
import { checkHealth } from '../../cli/workloads/wait.ts'
import type { DependencyCondition } from '../schema.ts'
import { CONDITION_VERBS, describeFailedExit, describeStartup, listCurrentPods } from './conditions.ts'
import type { NamespaceWatch } from './namespace-watch.ts'
import type { Operation } from './operation.ts'
import { trackServiceStartup } from './service-startup.ts'
import type { WaitLimits } from './wait-limits.ts'

export interface ServiceWait {
  readonly name: string
  readonly workload: Change
  readonly condition: DependencyCondition
  readonly limits: WaitLimits
  /** How long the condition must hold without a restart. */
  readonly holdMs: number
  /** An unchanged service is held only if it has crashed. */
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
  operation: Operation,
  watch: NamespaceWatch,
  wait: ServiceWait,
): Promise<string | undefined> {
  const { workload, condition, limits, holdMs, isChanged = false, untilMs } = wait
  const judge = trackServiceStartup(operation.transaction.session, workload, isChanged)
  const reportProgress = createProgress(operation, wait)
  let nextProgressMs = performance.now() + PROGRESS_INTERVAL_MS
  for (;;) {
    const observed = watch.observe()
    const { runs, goal } = describeStartup(workload.after, condition, observed)
    const { state, failure, remainingMs, memory } = await judge(runs, { ...goal, ...limits, periodMs: holdMs })
    if (failure !== undefined)
      return failure === 'failed' ? describeFailedExit(workload.after, observed) : FAILURES[failure]
    if (state === 'met') return undefined
    const nowMs = performance.now()
    if (nowMs >= untilMs && memory.hasRelapsed) return 'did not stay up before the timeout'
    if (state === 'stabilizing') {
      await watch.waitForChange(remainingMs)
      continue
    }
    if (nowMs >= untilMs) return `did not ${CONDITION_VERBS[condition]} before the timeout`
    if (nowMs < nextProgressMs) {
      await watch.waitForChange(Math.min(nextProgressMs, untilMs) - nowMs)
    } else {
      await reportProgress(listCurrentPods(workload.after, observed))
      nextProgressMs = performance.now() + PROGRESS_INTERVAL_MS
    }
  }
}

function describeActivity(pods: readonly Pod[]): string {
  return pods.some(({ status }) => status?.phase === 'Running') ? 'is running' : 'has no running container'
}

/** Reports the diagnosis whenever it changes. */
function createProgress(
  { transaction, report }: Operation,
  { name, workload, condition }: ServiceWait,
): (pods: readonly Pod[]) => Promise<void> {
  const note = noteChanges({ out: report })
  return async (pods) => {
    const [checked] = await checkHealth(transaction.session, [workload]).catch((error: unknown) => {
      if (isTransientError(error)) return []
      throw error
    })
    if (checked === undefined) return
    const { cause, because, verdict } = checked.assessment
    // The verdict of a Job only counts its pods.
    const state = workload.after.kind === 'Job' ? describeActivity(pods) : verdict
    const detail = cause ? formatCause(cause) : printable(because[0] ?? `it ${state}`)
    note(`  waiting for ${name} to ${CONDITION_VERBS[condition]}: ${detail}`)
  }
}
