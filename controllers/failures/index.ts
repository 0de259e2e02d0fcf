/**
 * Counts the crashes, OOM kills and evictions of each workload in one Event, from which the diagnosis reports failures
 * that are minutes apart. A failure is identified by its time, so a new leader does not count it again.
 */
import type { ApiObject } from '../../crds/kind/kind.ts'
import { controllerOf } from '../../crds/kind/owners.ts'
import { Event, type Pod } from '../../crds/kubernetes/index.ts'
import type { Machine } from '../../crds/machine/machine.ts'
import type { Unit } from '../../crds/unit/unit.ts'
import { ignoreApiError } from '../../lib/client/api-error.ts'
import type { ApiClient } from '../../lib/client/client.ts'
import { type Informer, keyOf } from '../../lib/client/informer.ts'
import { type ControllerDeps, createController, DONE, type Reconcile } from '../../lib/controller/controller.ts'
import type { Runnable } from '../../lib/controller/runnable.ts'
import { systemClock } from '../../lib/time/clock.ts'
import { withWatches } from '../workloads/shared/controller.ts'
import { watch } from '../workloads/shared/dependents.ts'
import { type Failure, findPodFailure, findUnitFailure, inferUnitFailure } from './detect.ts'
import { extendSeries, locateSeries, MAX_GAP_MS } from './series.ts'

type Owners = Pick<Informer<ApiObject>, 'get'>

interface FailureCounterOptions extends ControllerDeps {
  readonly client: Pick<ApiClient, 'get' | 'create' | 'update'>
  readonly pods: Informer<Pod>
  readonly units: Informer<Unit>
  readonly machines: Pick<Informer<Machine>, 'get'>
  /** The objects that may control a pod, a ReplicaSet or a unit. */
  readonly owners: readonly Owners[]
}

export function createFailureCounter(options: FailureCounterOptions): Runnable {
  const { client, pods, units, machines, owners, log, clock = systemClock } = options
  /** By the workload's UID. The pod or the status that showed the failure may be gone before it is stored. */
  const pending = new Map<string, { readonly workload: Readonly<ApiObject>; readonly failure: Failure }>()

  /** Returns the keys to reconcile. */
  const remember = (failure: Failure | undefined): string[] => {
    if (failure === undefined || clock.now().getTime() - failure.atMs > MAX_GAP_MS) return []
    const workload = failure.isAmbiguous ? failure.instance : findWorkload(failure.instance, owners)
    const { uid = '' } = workload.metadata
    if (failure.atMs > (pending.get(uid)?.failure.atMs ?? 0)) pending.set(uid, { workload, failure })
    return [uid]
  }
  const observePod = (pod: Readonly<Pod> | undefined): string[] =>
    remember(pod && findPodFailure(pod, machines.get(pod.spec.nodeName ?? '')))
  const observeUnit = (key: string, previous?: Readonly<Unit>): string[] => {
    const unit = units.get(key)
    return remember(previous && unit && findUnitFailure(previous, unit, clock.now().getTime()))
  }

  const reconcile: Reconcile = async ({ name: uid }, { signal }) => {
    const entry = pending.get(uid)
    if (entry === undefined) return DONE
    const { name, namespace } = locateSeries(entry.workload)
    const call = { namespace, signal }
    const stored = await client.get(Event, name, call).catch(ignoreApiError(404))
    const series = extendSeries(stored, entry.workload, entry.failure)
    if (series && stored) await client.update(Event, { ...stored, ...series } as Event, call)
    // The namespace may be terminating or gone.
    else if (series) await client.create(Event, series, call).catch(ignoreApiError(403, 404))
    if (pending.get(uid) === entry) pending.delete(uid)
    return DONE
  }
  const controller = createController({ name: 'failure-counter', reconcile, log, clock })
  const watches = [watch(pods, (key) => observePod(pods.get(key))), watch(units, observeUnit)]
  return withWatches(controller, watches, () => [
    ...pods.list().flatMap(observePod),
    ...units.list().map(inferUnitFailure).flatMap(remember),
  ])
}

/** The top-level owner, which is at most two levels up, or the instance itself. */
function findWorkload(instance: Readonly<ApiObject>, owners: readonly Owners[]): Readonly<ApiObject> {
  const owner = findOwner(instance, owners)
  return owner ? (findOwner(owner, owners) ?? owner) : instance
}

function findOwner({ metadata }: Readonly<ApiObject>, owners: readonly Owners[]): Readonly<ApiObject> | undefined {
  const reference = controllerOf(metadata)
  if (reference === undefined) return undefined
  const key = keyOf({ metadata: { ...metadata, name: reference.name } })
  return owners.map((informer) => informer.get(key)).find((owner) => owner?.metadata.uid === reference.uid)
}
