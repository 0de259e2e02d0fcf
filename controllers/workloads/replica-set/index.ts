/**
 * replica-set: owns the pods of ReplicaSets and of ReplicationControllers, and their counts. Reads Pods. Who is deleted
 * takes his pods with him by the garbage collector.
 */
import type { Logger } from 'pino'
import type { Pod, ReplicaSet, ReplicationController } from '../../../crds/core/index.ts'
import type { ApiObject, Kind } from '../../../crds/kind.ts'
import { selects } from '../../../crds/label-selector.ts'
import { unlessChanged } from '../../../lib/api-error.ts'
import type { ApiWriter } from '../../../lib/client.ts'
import { type Clock, systemClock } from '../../../lib/clock.ts'
import { createController, DONE, forEachConcurrently, type Reconcile } from '../../../lib/controller.ts'
import type { EventRecorder } from '../../../lib/events.ts'
import type { Informer } from '../../../lib/informer.ts'
import { group, type Runnable } from '../../../lib/runnable.ts'
import { createMutationCache, type MutationCache } from '../../mutation-cache.ts'
import { followOwned } from '../shared/follow-owned.ts'
import { createPodWriter } from '../shared/pod-writer.ts'
import { familyOf, nearOf, podFrom } from '../shared/pods.ts'
import { type Action, type PodSet, plan, selectorOf } from './plan.ts'

export interface ReplicaSetOptions {
  readonly client: Pick<ApiWriter, 'create' | 'delete' | 'patch'>
  /** ReplicaSet, or ReplicationController. */
  readonly kind: typeof ReplicaSet | typeof ReplicationController
  readonly sets: Pick<Informer<PodSet>, 'get' | 'list' | 'subscribe'>
  readonly pods: Pick<Informer<Pod>, 'get' | 'list' | 'subscribe'>
  readonly events: Pick<EventRecorder, 'record'>
  readonly log: Logger
  readonly clock?: Clock
}

const WORKERS = 4
const AT_ONCE = 16
/** A run; the rest comes with the next. */
const MAX_WRITES = 256

export function createReplicaSets(options: ReplicaSetOptions): Runnable {
  const { sets, pods, kind, log, clock = systemClock } = options
  const newest = createMutationCache(pods, familyOf, clock)
  const reconcile: Reconcile = async ({ name }, { signal }) => {
    const set = sets.get(name)
    if (set === undefined) return DONE
    const { actions, againAfterMs } = plan(set, nearOf(set, newest), clock.now().getTime())
    // Counts are told after the writes that change them: in the run that their answers bring about.
    const writes = actions.filter((action) => action.do !== 'report')
    const now = writes.length > 0 ? writes.slice(0, MAX_WRITES) : actions
    await forEachConcurrently(now, AT_ONCE, (action) => apply(options, set, action, newest, signal))
    if (writes.length > 0) return { requeueAfterMs: 0 }
    return againAfterMs === undefined ? DONE : { requeueAfterMs: againAfterMs }
  }
  const name = `controller of ${kind.plural}`
  const controller = createController({ name, reconcile, log, clock, workers: WORKERS })
  const claimants = ({ metadata }: Readonly<Pod>) =>
    sets
      .list()
      .filter((set) => set.metadata.namespace === metadata.namespace && selects(selectorOf(set), metadata.labels ?? {}))
  const { enqueue } = controller
  return group(name, [controller, followOwned({ owners: sets, owned: pods, newest, claimants, enqueue })])
}

async function apply(
  options: ReplicaSetOptions,
  set: Readonly<PodSet>,
  action: Action,
  newest: MutationCache<Pod>,
  signal: AbortSignal,
): Promise<void> {
  const { client, kind } = options
  const { name, namespace = '' } = set.metadata
  if (action.do === 'report') {
    const body = { status: action.status }
    const call = { namespace, type: 'merge', subresource: 'status', body, signal } as const
    return void (await unlessChanged(async () => void (await client.patch(kind as Kind, name, call))))
  }
  const writer = createPodWriter({ ...options, newest, owner: set as ApiObject, signal })
  if (action.do !== 'create') return writer[action.do](action.pod)
  const { template } = set.spec
  if (template !== undefined) await writer.create(podFrom(set, template))
}
