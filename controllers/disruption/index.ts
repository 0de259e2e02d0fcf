/**
 * The disruption controller maintains the status of PodDisruptionBudgets from Pods, Units and their owners. The API
 * server and the drain controller also record disruptions there, so every write is conditional on the version that it
 * was computed from. A change to a pod or unit reconciles only the budgets that select it.
 */

import { UNITS_NAMESPACE } from '../../crds/group.ts'
import { type Pod, PodDisruptionBudget } from '../../crds/kubernetes/index.ts'
import type { Machine } from '../../crds/machine/machine.ts'
import type { Unit } from '../../crds/unit/unit.ts'
import { ignoreApiError } from '../../lib/client/api-error.ts'
import type { ApiReader, ApiWriter } from '../../lib/client/client.ts'
import { createInformer, distinctChanges, type Informer, keyOf } from '../../lib/client/informer.ts'
import { type ControllerDeps, createController, DONE, type Reconcile } from '../../lib/controller/controller.ts'
import { group, type Runnable } from '../../lib/controller/runnable.ts'
import { isIsolated } from '../../lib/domain/machines/network-isolation.ts'
import { aborted, systemClock } from '../../lib/time/clock.ts'
import { createSelectorIndex, type SelectorIndex } from '../selector-index.ts'
import { type BudgetSources, createOwnerLookup } from './context.ts'
import { plan } from './plan.ts'

type Source<T> = Pick<Informer<T>, 'get' | 'list' | 'subscribe'>

export interface DisruptionOptions extends BudgetSources, ControllerDeps {
  readonly client: Pick<ApiReader, 'get' | 'list' | 'watch'> & Pick<ApiWriter, 'update'>
  readonly machines: Source<Machine>
  readonly pods: Source<Pod>
  readonly units: Source<Unit>
}

const WORKERS = 4
/**
 * Pause as a multiple of the last reconcile's duration. Caps the controller at 20% of the CPU time during heavy churn.
 */
const PAUSE_FACTOR = 4

/** Must be started by the leader. Its informer runs only while it does. */
export function createDisruption(options: DisruptionOptions): Runnable {
  const { client, machines, pods, units, log, clock = systemClock } = options
  const [selectedPods, selectedUnits] = [createSelectorIndex(), createSelectorIndex()]
  const onBudget = (key: string): void => {
    for (const index of [selectedPods, selectedUnits]) index.setSelector(key, budgets.get(key)?.spec?.selector)
    controller.enqueue(key)
  }
  const budgets = createInformer({ client, kind: PodDisruptionBudget, log, onChange: onBudget })
  let restUntilMs = 0
  const reconcile: Reconcile = async ({ name: key }, { signal, log }) => {
    const budget = budgets.get(key)
    if (budget === undefined) return DONE
    const begunMs = clock.monotonicMs()
    if (begunMs < restUntilMs) return { requeueAfterMs: restUntilMs - begunMs }
    const context = {
      pods: selectedPods.targetsOf(key).flatMap((pod) => pods.get(pod) ?? []),
      units: selectedUnits.targetsOf(key).flatMap((unit) => units.get(unit) ?? []),
      findMachine: machines.get,
      find: createOwnerLookup(budget.metadata.namespace ?? '', options),
    }
    const { statusUpdate, requeueAtMs } = plan({ budget, context, now: clock.now() })
    restUntilMs = clock.monotonicMs() + PAUSE_FACTOR * (clock.monotonicMs() - begunMs)
    if (statusUpdate !== undefined) {
      const updated = { ...budget, status: statusUpdate.status }
      await client.update(PodDisruptionBudget, updated, { subresource: 'status', signal }).catch(ignoreApiError(404))
      log.debug({ budget: key, reason: statusUpdate.reason }, 'status written')
    }
    return requeueAtMs === undefined ? DONE : { requeueAfterMs: Math.max(1, requeueAtMs - clock.now().getTime()) }
  }
  const warnings = { events: options.events, objectOf: budgets.get }
  const controller = createController({ name: 'disruption', reconcile, log, clock, workers: WORKERS, warnings })
  const follow = (source: Source<Pod | Unit>, index: SelectorIndex): (() => void) => {
    const onChange = (key: string): void => {
      const metadata = source.get(key)?.metadata
      const target = metadata && { namespace: metadata.namespace ?? UNITS_NAMESPACE, labels: metadata.labels ?? {} }
      for (const budget of index.setTarget(key, target)) controller.enqueue(budget)
    }
    for (const object of source.list()) onChange(keyOf(object))
    return source.subscribe(onChange)
  }
  const followIsolation = (): (() => void) =>
    distinctChanges(machines, isIsolated).subscribe(() => {
      for (const budget of budgets.list()) controller.enqueue(keyOf(budget))
    })
  const following: Runnable = {
    name: 'disruption trigger',
    start: async (signal) => {
      const unsubscribes = [follow(pods, selectedPods), follow(units, selectedUnits), followIsolation()]
      await aborted(signal)
      for (const unsubscribe of unsubscribes) unsubscribe()
    },
  }
  return group('disruption', [following, budgets, controller])
}
