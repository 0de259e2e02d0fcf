/**
 * The disruption controller maintains the status of PodDisruptionBudgets from Pods, Units and their owners. The API
 * server and the drain controller also record disruptions there, so every write is conditional on the version that it
 * was computed from.
 */
import type { Logger } from 'pino'
import { PodDisruptionBudget } from '../../crds/kubernetes/index.ts'
import { isApiError } from '../../lib/client/api-error.ts'
import type { ApiReader, ApiWriter } from '../../lib/client/client.ts'
import { createInformer, type Informer, keyOf } from '../../lib/client/informer.ts'
import { createController, DONE, type Reconcile } from '../../lib/controller/controller.ts'
import type { EventRecorder } from '../../lib/controller/events.ts'
import { group, type Runnable } from '../../lib/controller/runnable.ts'
import { UNITS_NAMESPACE } from '../../lib/fleet/disruption.ts'
import { aborted, type Clock, systemClock } from '../../lib/time/clock.ts'
import { type BudgetSources, getBudgetContext } from './context.ts'
import { plan } from './plan.ts'

type Subscribable = Pick<Informer<unknown>, 'subscribe'>

export interface DisruptionOptions extends BudgetSources {
  readonly client: Pick<ApiReader, 'get' | 'list' | 'watch'> & Pick<ApiWriter, 'update'>
  readonly pods: BudgetSources['pods'] & Subscribable
  readonly units: BudgetSources['units'] & Subscribable
  readonly events: Pick<EventRecorder, 'record'>
  readonly log: Logger
  readonly clock?: Clock
}

const WORKERS = 4
/**
 * Pause as a multiple of the last reconcile's duration. Caps the controller at 20% of the CPU time during heavy churn.
 */
const PAUSE_FACTOR = 4

/** Must be started by the leader. Its informer runs only while it does. */
export function createDisruption(options: DisruptionOptions): Runnable {
  const { client, pods, units, log, clock = systemClock } = options
  const budgets = createInformer({ client, kind: PodDisruptionBudget, log, onChange: (key) => controller.enqueue(key) })
  let restUntilMs = 0
  const reconcile: Reconcile = async ({ name: key }, { signal, log }) => {
    const budget = budgets.get(key)
    if (budget === undefined) return DONE
    const begunMs = clock.monotonicMs()
    if (begunMs < restUntilMs) return { requeueAfterMs: restUntilMs - begunMs }
    const around = getBudgetContext(budget.metadata.namespace ?? '', options)
    const { report, againAtMs } = plan({ budget, around, now: clock.now() })
    restUntilMs = clock.monotonicMs() + PAUSE_FACTOR * (clock.monotonicMs() - begunMs)
    if (report !== undefined) {
      await write(client, { ...budget, status: report.status }, signal)
      log.debug({ budget: key, reason: report.reason }, 'status written')
    }
    return againAtMs === undefined ? DONE : { requeueAfterMs: Math.max(1, againAtMs - clock.now().getTime()) }
  }
  const warnings = { events: options.events, objectOf: budgets.get }
  const controller = createController({ name: 'disruption', reconcile, log, clock, workers: WORKERS, warnings })
  const enqueueIn = (namespace: string): void => {
    for (const budget of budgets.list()) if (budget.metadata.namespace === namespace) controller.enqueue(keyOf(budget))
  }
  const following: Runnable = {
    name: 'disruption trigger',
    start: async (signal) => {
      const unsubscribes = [
        pods.subscribe((key) => enqueueIn(key.slice(0, key.indexOf('/')))),
        units.subscribe(() => enqueueIn(UNITS_NAMESPACE)),
      ]
      await aborted(signal)
      for (const unsubscribe of unsubscribes) unsubscribe()
    },
  }
  return group('disruption', [following, budgets, controller])
}

async function write(
  client: DisruptionOptions['client'],
  budget: PodDisruptionBudget,
  signal: AbortSignal,
): Promise<void> {
  try {
    await client.update(PodDisruptionBudget, budget, { subresource: 'status', signal })
  } catch (error) {
    if (!isApiError(error, 404)) throw error
  }
}
