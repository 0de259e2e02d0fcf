/** Objects of any kind whose deletion does not finish, traced to the finalizer or the other object that blocks it. */

import { claimNames } from '../../../controllers/scheduler/volume-claims.ts'
import { Namespace, PersistentVolume, PersistentVolumeClaim, Pod } from '../../../crds/index.ts'
import { qualifiedResource } from '../../../crds/kind/kind.ts'
import { CustomResourceDefinition } from '../../../crds/kubernetes/index.ts'
import { formatRetainCommand, isErasedWithClaim } from '../../../crds/machine/volume-directories.ts'
import { isScratchVolume } from '../../../lib/domain/data-copies/deleted-claims.ts'
import { type Assessment, formatRef } from '../../../lib/domain/diagnosis/report.ts'
import { isTerminal } from '../../../lib/domain/workloads/pod-state.ts'
import type { PartialObject, View } from '../view.ts'
import { checkPod } from './pod.ts'
import {
  checkDeletion,
  failed,
  type HealthResult,
  isOfKind,
  PROGRESSING,
  STUCK_TERMINATING,
  toAssessment,
  toObjectRef,
} from './result.ts'

const MAX_SHOWN = 5
const PODS_FIRST = "a namespace's other objects are deleted once its pods are gone"
/** Enough for a Namespace, a Deployment, its ReplicaSet and a pod. Owner references may form cycles. */
const MAX_DEPTH = 4
/** Flotilla's own controllers remove these. Removing one by hand would leave processes or data behind. */
const BUILT_IN_FINALIZER =
  /^(?:foregroundDeletion|orphan|kubernetes\.io\/pvc?-protection|customresourcecleanup\..*|flotilla\.dev\/.*)$/

/** The terminating objects of all kinds that the caller may list. */
export function findTerminating(view: View): Promise<readonly PartialObject[]> {
  return view.memoize('terminating', async () => {
    const found: PartialObject[][] = []
    for (const kind of view.storedKinds())
      found.push((await view.listCandidates(kind)).filter(({ metadata }) => metadata.deletionTimestamp))
    return found.flat()
  })
}

/** Whether the object remains only until the pods of its terminating namespace are gone. */
export function awaitsNamespaceDeletion({ metadata }: PartialObject, view: View): boolean {
  if (!metadata.namespace || metadata.deletionTimestamp) return false
  return view.get(Namespace, undefined, metadata.namespace)?.metadata.deletionTimestamp !== undefined
}

export function assessNamespaceContent(object: PartialObject): Assessment {
  const next = [`flotilla why namespace/${object.metadata.namespace}`]
  const verdict = 'is being deleted with its namespace'
  return toAssessment(object, { verdict, tone: 'warn', because: [PODS_FIRST], next }, PROGRESSING)
}

export async function assessDeletion(object: PartialObject, view: View): Promise<Assessment> {
  const { result, stuckObject } = await traceDeletion(object, view)
  const blockers = view.query ? await findBlockers(object, view) : []
  const waitsForPods = isOfKind(object, Namespace) && blockers.some((blocker) => isOfKind(blocker, Pod))
  const because = [
    ...(object.metadata.finalizers ?? []).map((finalizer) => `held by the finalizer ${finalizer}`),
    ...blockers.slice(0, MAX_SHOWN).map(describeBlocker),
    ...(blockers.length > MAX_SHOWN ? [`and ${blockers.length - MAX_SHOWN} more objects`] : []),
    ...(blockers.length === 0 ? namespaceObstacles(object) : []),
    ...(waitsForPods ? [PODS_FIRST] : []),
  ]
  const mainBlocker = blockers.find((blocker) => blocker === stuckObject) ?? blockers[0]
  const others = mainBlocker ? [`flotilla why ${formatRef(toObjectRef(mainBlocker))}`] : []
  // Removing a finalizer does not help a pod that waits for its machine.
  const hasOtherCause = result.cause !== undefined && result.cause.reason !== STUCK_TERMINATING
  const removal = hasOtherCause ? [] : suggestFinalizerRemoval(stuckObject ?? object, view)
  const next = removal.length > 0 ? removal : others
  const volume = await findVolumeToBeErased(object, view)
  if (volume === undefined)
    return toAssessment(object, { verdict: 'is being deleted', tone: 'warn', because, next }, result)
  const isKept = !isScratchVolume(volume)
  const verdict = `is being deleted, and its data is erased ${isKept ? 'seven days after' : 'when'} its pods stop`
  const rescue = isKept
    ? `to get it back after they have stopped: flotilla volume revert pvc/${object.metadata.namespace}/${object.metadata.name}`
    : `to keep the data: ${formatRetainCommand(volume.metadata.name)}`
  return toAssessment(object, { verdict, tone: 'warn', because, next: [rescue, ...next] }, result)
}

/** The volume of a claim that remains only because a running pod uses it. */
async function findVolumeToBeErased(object: PartialObject, view: View): Promise<PersistentVolume | undefined> {
  if (!isOfKind(object, PersistentVolumeClaim)) return undefined
  const { volumeName = '' } = (object as PersistentVolumeClaim).spec
  const volume = view.get<PersistentVolume>(PersistentVolume, undefined, volumeName)
  if (volume === undefined || !isErasedWithClaim(volume)) return undefined
  const pods = await findBlockers(object, view)
  return pods.some(({ metadata }) => !metadata.deletionTimestamp) ? volume : undefined
}

function describeBlocker(blocker: PartialObject): string {
  const { deletionTimestamp, finalizers = [] } = blocker.metadata
  const held = finalizers.length > 0 ? `, held by the finalizer ${finalizers.join(', ')}` : ''
  return `waiting for ${formatRef(toObjectRef(blocker))}${deletionTimestamp ? held : ', which still uses it'}`
}

/** How to remove the finalizers of other controllers. Empty if there are none. */
export function suggestFinalizerRemoval(object: PartialObject, view: View): string[] {
  const { name, namespace, finalizers = [] } = object.metadata
  const foreign = finalizers.filter((finalizer) => !BUILT_IN_FINALIZER.test(finalizer))
  const kind = view.findKind(toObjectRef(object))
  if (foreign.length === 0 || kind === undefined) return []
  const patch = JSON.stringify({ metadata: { finalizers: finalizers.filter((each) => !foreign.includes(each)) } })
  const word = /^[\w.:@-]+$/.test(name) ? name : `'${name.replaceAll("'", `'\\''`)}'`
  const target = `${qualifiedResource(kind)} ${word}${namespace ? ` -n ${namespace}` : ''}`
  return [
    `check the controller that is responsible for ${foreign.join(', ')}`,
    `if it is gone for good, skip its cleanup: kubectl patch ${target} --type merge -p '${patch}'`,
  ]
}

interface Trace {
  readonly result: HealthResult
  /** The object whose own deletion is stuck. */
  readonly stuckObject?: PartialObject
}

/** A deletion that waits for other objects is stuck only if one of them is. Pods may have long grace periods. */
async function traceDeletion(object: PartialObject, view: View, depth = 0): Promise<Trace> {
  if (isOfKind(object, Pod)) return { result: await checkPod(object as Pod, view), stuckObject: object }
  const own = checkDeletion(object, view)
  if (own?.cause === undefined) return { result: PROGRESSING }
  const blockers = depth < MAX_DEPTH ? await findBlockers(object, view) : []
  const stuck = (message: string): Trace => ({
    result: failed(object, STUCK_TERMINATING, message, { since: own.cause?.since }),
    stuckObject: object,
  })
  for (const blocker of blockers) {
    if (!blocker.metadata.deletionTimestamp) return stuck(`its deletion is ${describeBlocker(blocker)}`)
    const trace = await traceDeletion(blocker, view, depth + 1)
    if (trace.result.cause) return trace
  }
  if (blockers.length > 0) return { result: PROGRESSING }
  const obstacles = namespaceObstacles(object)
  return obstacles.length > 0 ? stuck(obstacles.join('; ')) : { result: own, stuckObject: object }
}

/** The objects that must disappear first. */
async function findBlockers(object: PartialObject, view: View): Promise<readonly PartialObject[]> {
  const { name, namespace, uid, finalizers = [] } = object.metadata
  const terminating = async (matches: (other: PartialObject) => boolean) =>
    (await findTerminating(view)).filter(matches)
  if (isOfKind(object, Namespace)) return await terminating(({ metadata }) => metadata.namespace === name)
  if (isOfKind(object, CustomResourceDefinition)) {
    const { group, names } = (object as CustomResourceDefinition).spec
    return await terminating((other) => other.kind === names.kind && toObjectRef(other).group === group)
  }
  if (isOfKind(object, PersistentVolumeClaim))
    return view
      .list<Pod>(Pod, namespace)
      .filter((pod) => pod.spec.nodeName && !isTerminal(pod) && claimNames(pod).includes(name))
  if (isOfKind(object, PersistentVolume)) {
    const { claimRef } = (object as PersistentVolume).spec
    const claim = view.get(PersistentVolumeClaim, claimRef?.namespace, claimRef?.name ?? '')
    return claim && claim.metadata.uid === claimRef?.uid ? [claim] : []
  }
  if (!finalizers.includes('foregroundDeletion')) return []
  return await terminating(({ metadata }) => metadata.ownerReferences?.some((owner) => owner.uid === uid) === true)
}

/** What a Namespace itself reports, for content that the caller may not list or that another API server holds. */
function namespaceObstacles(object: PartialObject): string[] {
  if (!isOfKind(object, Namespace)) return []
  const { spec, status } = object as Namespace
  const foreign = (spec?.finalizers ?? []).filter((finalizer) => finalizer !== 'kubernetes')
  return [
    ...(status?.conditions ?? []).flatMap(({ status, message }) => (status === 'True' && message) || []),
    ...foreign.map((finalizer) => `held by ${finalizer} in spec.finalizers`),
  ]
}
