/**
 * disruption: owns the status of PodDisruptionBudgets, together with the server and the drain, which write what they take
 * into it first. Reads Pods, Units and what made them. Every write is for the version it was worked out from, so nothing
 * that was taken is written over.
 */
import type { Logger } from 'pino'
import { PodDisruptionBudget } from '../../crds/core/index.ts'
import { isApiError } from '../../lib/api-error.ts'
import type { ApiReader, ApiWriter } from '../../lib/client.ts'
import { aborted, type Clock, systemClock } from '../../lib/clock.ts'
import { createController, DONE, type Reconcile } from '../../lib/controller.ts'
import { UNITS_NAMESPACE } from '../../lib/disruption.ts'
import type { EventRecorder } from '../../lib/events.ts'
import { createInformer, type Informer, keyOf } from '../../lib/informer.ts'
import { group, type Runnable } from '../../lib/runnable.ts'
import { aroundIn, type Counted } from './around.ts'
import { plan } from './plan.ts'

type Subscribable = Pick<Informer<unknown>, 'subscribe'>

export interface DisruptionOptions extends Counted {
  readonly client: Pick<ApiReader, 'get' | 'list' | 'watch'> & Pick<ApiWriter, 'update'>
  readonly pods: Counted['pods'] & Subscribable
  readonly units: Counted['units'] & Subscribable
  readonly events: Pick<EventRecorder, 'record'>
  readonly log: Logger
  readonly clock?: Clock
}

const WORKERS = 4
/** Everything reports while much moves; a look at thousands of units and pods takes a fifth of the time at most. */
const PAUSE_PER_LOOK = 4

/** To be started by the leader: it observes only while it acts. */
export function createDisruption(options: DisruptionOptions): Runnable {
  const { client, pods, units, log, clock = systemClock } = options
  const budgets = createInformer({ client, kind: PodDisruptionBudget, log, onChange: (key) => controller.enqueue(key) })
  let restUntilMs = 0
  const reconcile: Reconcile = async ({ name: key }, { signal, log }) => {
    const budget = budgets.get(key)
    if (budget === undefined) return DONE
    const begunMs = clock.monotonicMs()
    if (begunMs < restUntilMs) return { requeueAfterMs: restUntilMs - begunMs }
    const around = aroundIn(budget.metadata.namespace ?? '', options)
    const { report, againAtMs } = plan({ budget, around, now: clock.now() })
    restUntilMs = clock.monotonicMs() + PAUSE_PER_LOOK * (clock.monotonicMs() - begunMs)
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
    name: 'what budgets are about',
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
