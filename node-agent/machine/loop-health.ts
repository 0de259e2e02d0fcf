/** Turns the agent's failing and stuck loops into the condition ReconcileFailing. */

import { childController } from '../../lib/async/abort.ts'
import type { NewCondition } from '../../lib/controller/conditions.ts'
import { DONE, type Result } from '../../lib/controller/controller.ts'
import { type LoopProblem, monitorLoops } from '../../lib/controller/health.ts'
import { createLoop } from '../../lib/controller/loop.ts'
import type { Runnable } from '../../lib/controller/runnable.ts'
import { RECONCILE_FAILING } from '../../lib/domain/machines/reconcile-failing.ts'
import { type Clock, systemClock } from '../../lib/time/clock.ts'
import { errorMessage } from '../../lib/util/errors.ts'
import { abbreviateList } from '../../lib/util/text.ts'
import type { ConditionRegistry } from './conditions.ts'

type Conditions = readonly Pick<NewCondition, 'type' | 'status'>[]

interface Options {
  readonly conditions: Pick<ConditionRegistry, 'own'>
  /** The Machine's current conditions. */
  readonly storedConditions: () => Conditions
  readonly clock?: Clock
}

const CHECK_MS = 5_000
/** An error's text may differ with each attempt, so the message follows it only this often. */
const REFRESH_MS = 600_000
const MAX_LISTED = 3
const MAX_ERROR_LENGTH = 400

/** By runnable, the conditions that explain its failures while they are False. */
const EXPLAINED_BY: Readonly<Record<string, readonly string[]>> = {
  units: ['Ready'],
  pods: ['DockerReady'],
  'loaded images': ['DockerReady'],
  'restore tests': ['DockerReady'],
  network: ['NetworkReady'],
  services: ['NetworkReady'],
  policies: ['NetworkReady'],
  ingress: ['IngressReady'],
}

/** Runs `agent`, and monitors all loops and controllers in it. */
export async function runMonitored(agent: Runnable, options: Options, signal: AbortSignal): Promise<void> {
  const { conditions, storedConditions, clock = systemClock } = options
  const owner = conditions.own([RECONCILE_FAILING])
  // The caller's signal may also be that of a server or another agent in this process.
  const scope = childController(signal)
  const monitor = monitorLoops(scope.signal, clock)
  let reported = { loops: '', atMs: 0 }
  const sync = async (): Promise<Result> => {
    const problems = monitor.check((subsystem, error) => isExplained(subsystem, error, storedConditions()))
    const loops = problems.map(describeLoop).join()
    const nowMs = clock.monotonicMs()
    if (loops === reported.loops && nowMs - reported.atMs < REFRESH_MS) return DONE
    reported = { loops, atMs: nowMs }
    owner.set([buildCondition(problems)])
    return DONE
  }
  const checking = createLoop(clock).run({ sync, resyncMs: CHECK_MS }, scope.signal)
  await Promise.all([checking, agent.start(scope.signal).finally(() => scope.abort())])
}

function isExplained(subsystem: string, error: unknown, conditions: Conditions): boolean {
  return conditions.some(({ type, status }) => {
    if (status === 'False') return EXPLAINED_BY[subsystem]?.includes(type)
    if (status !== 'True') return false
    return type === 'DiskFailure' || (type === 'DiskPressure' && /no space left/i.test(errorMessage(error)))
  })
}

function buildCondition(problems: readonly LoopProblem[]): NewCondition | undefined {
  if (problems.length === 0) return undefined
  const reason = problems.some(({ error }) => error !== undefined) ? 'LoopFailing' : 'LoopStuck'
  const listed = abbreviateList(problems.map(describeProblem), MAX_LISTED, '; ')
  const message = `${listed}; run "journalctl -u flotilla-agent" on the machine`
  return { type: RECONCILE_FAILING, status: 'True', reason, message }
}

function describeLoop({ subsystem, name = subsystem }: LoopProblem): string {
  return `the agent's ${subsystem} loop${name === subsystem ? '' : ` (${name})`}`
}

function describeProblem(problem: LoopProblem): string {
  if (problem.error === undefined) return `${describeLoop(problem)} is stuck, possibly on a hung disk or mount`
  const error = problem.error.slice(0, MAX_ERROR_LENGTH).replaceAll(/\s+/g, ' ')
  return `${describeLoop(problem)} keeps failing: ${error}`
}
