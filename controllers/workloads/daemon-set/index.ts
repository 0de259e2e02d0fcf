/**
 * daemon-set: owns the pods of DaemonSets, and the ControllerRevisions that remember their templates. Reads Pods and
 * Machines. Each pod is made for one machine; the scheduler puts it there.
 */
import type { Logger } from 'pino'
import { type ControllerRevision, DaemonSet, type Pod } from '../../../crds/core/index.ts'
import type { Machine } from '../../../crds/machine.ts'
import type { ApiWriter } from '../../../lib/client.ts'
import { type Clock, systemClock } from '../../../lib/clock.ts'
import { createController, createTrigger, DONE, forEachConcurrently, type Reconcile } from '../../../lib/controller.ts'
import type { EventRecorder } from '../../../lib/events.ts'
import { type Informer, keyOf } from '../../../lib/informer.ts'
import { group, type Runnable } from '../../../lib/runnable.ts'
import { createMutationCache } from '../../mutation-cache.ts'
import { controllerUid } from '../../owner-references.ts'
import { machinesForDaemon } from '../../scheduler/pods.ts'
import { followOwned } from '../shared/follow-owned.ts'
import { createPodWriter } from '../shared/pod-writer.ts'
import { claim, familyOf, nearOf } from '../shared/pods.ts'
import { reportCounts } from '../shared/report-counts.ts'
import { applyRevision, HASH, reviseTemplate } from '../shared/revisions.ts'
import { plan } from './plan.ts'
import { podFor, specFor } from './pod.ts'

type Source<T> = Pick<Informer<T>, 'get' | 'list' | 'subscribe'>

export interface DaemonSetOptions {
  readonly client: Pick<ApiWriter, 'create' | 'delete' | 'patch'>
  readonly sets: Source<DaemonSet>
  readonly revisions: Source<ControllerRevision>
  readonly pods: Source<Pod>
  readonly machines: Source<Machine>
  readonly events: Pick<EventRecorder, 'record'>
  readonly log: Logger
  readonly clock?: Clock
}

const WORKERS = 2
const AT_ONCE = 16
/** A run; the rest comes with the next. */
const MAX_WRITES = 256

export function createDaemonSets(options: DaemonSetOptions): Runnable {
  const { sets, revisions, pods, machines, log, clock = systemClock } = options
  const newestPods = createMutationCache(pods, familyOf, clock)
  const newestRevisions = createMutationCache(revisions, controllerUid, clock)
  const reconcile: Reconcile = async ({ name }, { signal }) => {
    const set = sets.get(name)
    if (set === undefined) return DONE
    const { uid = '' } = set.metadata
    const { own, adopt, release } = claim(set, set.spec.selector, nearOf(set, newestPods))
    const inUse = new Set(own.flatMap(({ metadata }) => metadata.labels?.[HASH] ?? []))
    const { hash, actions } = reviseTemplate(set, newestRevisions.childrenOf(uid), inUse)
    for (const action of actions) await applyRevision(options.client, set, action, newestRevisions, signal)
    const places = machinesForDaemon({ metadata: set.metadata, spec: specFor(set) }, machines.list())
    const next = plan({ set, pods: [...own, ...adopt], ...places, hash, nowMs: clock.now().getTime() })
    const writer = createPodWriter({ ...options, newest: newestPods, owner: set, signal })
    const writes = [
      ...adopt.map((pod) => () => writer.adopt(pod)),
      ...release.map((pod) => () => writer.release(pod)),
      ...next.remove.map((pod) => () => writer.delete(pod)),
      ...next.create.map((machine) => () => writer.create(podFor(set, hash, machine))),
    ]
    await forEachConcurrently(writes.slice(0, MAX_WRITES), AT_ONCE, (write) => write())
    // Counts are told after the writes that change them: in the run that their answers bring about.
    if (writes.length > 0) return { requeueAfterMs: 0 }
    await reportCounts(options.client, DaemonSet, set, next.status, signal)
    return next.againAfterMs === undefined ? DONE : { requeueAfterMs: next.againAfterMs }
  }
  const controller = createController({ name: 'daemon-set', reconcile, log, clock, workers: WORKERS })
  const { enqueue } = controller
  const all = () => {
    for (const set of sets.list()) enqueue(keyOf(set))
  }
  return group('daemon-set', [
    controller,
    followOwned({ owners: sets, owned: pods, newest: newestPods, enqueue }),
    followOwned({ owners: sets, owned: revisions, newest: newestRevisions, enqueue }),
    createTrigger('machines of DaemonSets', [machines], all),
  ])
}
