/**
 * stateful-set: owns the pods of StatefulSets, the claims that it makes for them, and the ControllerRevisions that remember
 * their templates. Reads Pods and PersistentVolumeClaims. A member is only made when the last of its name is gone, so no
 * two of them ever run.
 */
import type { Logger } from 'pino'
import { type ControllerRevision, PersistentVolumeClaim, type Pod, StatefulSet } from '../../../crds/core/index.ts'
import { selects } from '../../../crds/label-selector.ts'
import { isApiError, unlessChanged } from '../../../lib/api-error.ts'
import type { ApiWriter, Draft } from '../../../lib/client.ts'
import { type Clock, systemClock } from '../../../lib/clock.ts'
import { createController, DONE, forEachConcurrently, type Reconcile } from '../../../lib/controller.ts'
import type { EventRecorder } from '../../../lib/events.ts'
import type { Informer } from '../../../lib/informer.ts'
import { group, type Runnable } from '../../../lib/runnable.ts'
import { createMutationCache, MUTATION_TTL_MS } from '../../mutation-cache.ts'
import { controllerUid } from '../../owner-references.ts'
import { followOwned } from '../shared/follow-owned.ts'
import { createPodWriter, type PodWriter } from '../shared/pod-writer.ts'
import { claim, familyOf, nearOf, type PodTemplate } from '../shared/pods.ts'
import { reportCounts } from '../shared/report-counts.ts'
import { applyRevision, HASH, reviseTemplate } from '../shared/revisions.ts'
import { plan, revisionOf } from './plan.ts'
import { type Birth, claimsFor, ordinalOf, ownersOfClaim, podFor, templateOf } from './pod.ts'

type Source<T> = Pick<Informer<T>, 'get' | 'list' | 'subscribe'>

export interface StatefulSetOptions {
  readonly client: Pick<ApiWriter, 'create' | 'delete' | 'patch'>
  readonly sets: Source<StatefulSet>
  readonly revisions: Source<ControllerRevision>
  readonly claims: Pick<Informer<PersistentVolumeClaim>, 'get'>
  readonly pods: Source<Pod>
  readonly events: Pick<EventRecorder, 'record'>
  readonly log: Logger
  readonly clock?: Clock
}

const WORKERS = 4
const AT_ONCE = 16
/** A run; the rest comes with the next. */
const MAX_WRITES = 256

export function createStatefulSets(options: StatefulSetOptions): Runnable {
  const { client, sets, revisions, pods, log, clock = systemClock } = options
  const newestPods = createMutationCache(pods, familyOf, clock)
  const newestRevisions = createMutationCache(revisions, controllerUid, clock)
  const reconcile: Reconcile = async ({ name: key }, { signal }) => {
    const set = sets.get(key)
    if (set === undefined) return DONE
    const { name, uid = '' } = set.metadata
    const near = nearOf(set, newestPods).filter((pod) => ordinalOf(set, pod) !== undefined)
    const { own, adopt, release } = claim(set, set.spec.selector, near)
    const inUse = hashesInUse(set, own)
    const known = newestRevisions.childrenOf(uid)
    const { hash, actions } = reviseTemplate(set, known, inUse)
    for (const action of actions) await applyRevision(client, set, action, newestRevisions, signal)
    const next = plan({ set, pods: [...own, ...adopt], update: `${name}-${hash}`, nowMs: clock.now().getTime() })
    const writer = createPodWriter({ ...options, newest: newestPods, owner: set, signal })
    const births = createBirths(options, set, known, writer, signal)
    for (const pod of own) await keepClaims(options, set, pod, next.surplus.includes(pod), signal)
    const writes = [
      ...adopt.map((pod) => () => writer.adopt(pod)),
      ...release.map((pod) => () => writer.release(pod)),
      ...[...next.remove, ...next.surplus].map((pod) => () => writer.delete(pod)),
      ...next.create.map((birth) => () => births(birth)),
    ]
    await forEachConcurrently(writes.slice(0, MAX_WRITES), AT_ONCE, (write) => write())
    // Counts are told after the writes that change them: in the run that their answers bring about.
    if (writes.length > 0) return { requeueAfterMs: 0 }
    await reportCounts(options.client, StatefulSet, set, next.status, signal)
    const waits = [next.againAfterMs ?? [], newestPods.isBehind(uid) ? MUTATION_TTL_MS : []].flat()
    return waits.length === 0 ? DONE : { requeueAfterMs: Math.min(...waits) }
  }
  const controller = createController({ name: 'stateful-set', reconcile, log, clock, workers: WORKERS })
  const { enqueue } = controller
  return group('stateful-set', [
    controller,
    followOwned({ owners: sets, owned: pods, newest: newestPods, claimants: claimantsIn(sets), enqueue }),
    followOwned({ owners: sets, owned: revisions, newest: newestRevisions, enqueue }),
  ])
}

/** Of revisions that pods have, or are to have again. */
function hashesInUse(
  { metadata: { name }, status }: Readonly<StatefulSet>,
  pods: readonly Readonly<Pod>[],
): Set<string> {
  const revisions = [status?.currentRevision, ...pods.map(revisionOf)]
  return new Set(revisions.flatMap((revision) => revision?.slice(name.length + 1) ?? []))
}

const claimantsIn = (sets: Source<StatefulSet>) => (pod: Readonly<Pod>) =>
  sets
    .list()
    .filter(
      (set) =>
        set.metadata.namespace === pod.metadata.namespace &&
        ordinalOf(set, pod) !== undefined &&
        selects(set.spec.selector, pod.metadata.labels ?? {}),
    )

/** Makes a member after its claims. */
function createBirths(
  { client, claims }: StatefulSetOptions,
  set: Readonly<StatefulSet>,
  revisions: readonly Readonly<ControllerRevision>[],
  writer: PodWriter,
  signal: AbortSignal,
) {
  const { name, namespace = '' } = set.metadata
  const templateFor = (revision: string): PodTemplate => {
    const past = revisions.find(({ metadata }) => `${name}-${metadata.labels?.[HASH]}` === revision)
    return past ? templateOf(past) : (set.spec.template as PodTemplate)
  }
  return async (birth: Birth): Promise<void> => {
    for (const { draft } of claimsFor(set, birth.ordinal)) {
      const { name: claimName } = draft.metadata
      const isGoing = claims.get(`${namespace}/${claimName}`)?.metadata.deletionTimestamp !== undefined
      if (isGoing) throw new Error(`PersistentVolumeClaim ${claimName} is being deleted`)
      await makeClaim(client, namespace, draft, signal)
    }
    await writer.create(podFor(set, birth, templateFor(birth.revision)))
  }
}

async function makeClaim(
  client: Pick<ApiWriter, 'create'>,
  namespace: string,
  draft: Draft<typeof PersistentVolumeClaim>,
  signal: AbortSignal,
): Promise<void> {
  try {
    await client.create(PersistentVolumeClaim, draft, { namespace, signal })
  } catch (error) {
    // The one that an earlier pod of this name had.
    if (!isApiError(error, 409)) throw error
  }
}

/** Has the claims of a pod go with whom they are to go; one that went while the pod waited for a machine is made anew. */
async function keepClaims(
  { client, claims }: StatefulSetOptions,
  set: Readonly<StatefulSet>,
  pod: Readonly<Pod>,
  isGivenUp: boolean,
  signal: AbortSignal,
): Promise<void> {
  const { namespace = '' } = set.metadata
  if (pod.metadata.deletionTimestamp) return
  for (const { draft } of claimsFor(set, ordinalOf(set, pod) ?? 0)) {
    const { name } = draft.metadata
    const found = claims.get(`${namespace}/${name}`)
    if (found === undefined && !pod.spec.nodeName) await makeClaim(client, namespace, draft, signal)
    const ownerReferences = found && ownersOfClaim(set, pod, found, isGivenUp)
    if (ownerReferences === undefined) continue
    const { uid, resourceVersion } = found?.metadata ?? {}
    const body = { metadata: { uid, resourceVersion, ownerReferences } }
    await unlessChanged(
      async () => void (await client.patch(PersistentVolumeClaim, name, { namespace, type: 'merge', body, signal })),
    )
  }
}
