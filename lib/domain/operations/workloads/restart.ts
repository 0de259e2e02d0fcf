/** Restarts units in place, and replaces pods without exceeding what their workload allows. */

import { controllerOf } from '../../../../crds/kind/owners.ts'
import type { Pod } from '../../../../crds/kubernetes/index.ts'
import { isMirror } from '../../../../crds/machine/mirror.ts'
import { ignoreApiError } from '../../../client/api-error.ts'
import {
  DAEMON_SETS,
  isOfType,
  objectPath,
  PODS,
  REPLICA_SETS,
  STATEFUL_SETS,
  UNITS,
} from '../../../client/resources.ts'
import { isPodAvailable } from '../../workloads/pod-state.ts'
import { isCountedAsActive } from '../../workloads/replacement.ts'
import { STABILITY_PERIOD_MS } from '../../workloads/startup.ts'
import { deadlineAfter, follow } from '../client/follow.ts'
import { callRoute, patchObject, type Route, readObject } from '../client/objects.ts'
import { type Permission, requirePermissions } from '../client/permissions.ts'
import { formatReference, type Reference } from '../client/reference.ts'
import { retryTransient } from '../client/retry.ts'
import type { ApiSession } from '../client/session.ts'
import { restartUnit } from '../units/restart.ts'
import { readPods } from './members.ts'
import { continuationOfRollout, printFailure, type WaitOptions, waitUntilHealthy } from './wait.ts'

interface Limits {
  /** On the monotonic clock. */
  readonly untilMs: number
  readonly stableMs: number
}

interface WorkloadSpec {
  readonly minReadySeconds?: number
  readonly paused?: boolean
  readonly updateStrategy?: { readonly type?: string; readonly rollingUpdate?: { readonly partition?: number } }
}

/** The annotation of `kubectl rollout restart`. */
export const RESTARTED_AT = 'kubectl.kubernetes.io/restartedAt'
/** The kinds that replace a deleted pod. */
export const POD_OWNERS = [REPLICA_SETS, STATEFUL_SETS, DAEMON_SETS]

/** Returns whether the object is available again. If it is not, the cause has been printed. */
export function restartObject(
  session: ApiSession,
  reference: Reference,
  timeoutMs: number,
  stableMs = STABILITY_PERIOD_MS,
): Promise<boolean> {
  return reference.type === UNITS
    ? restartUnit(session, reference.name, { timeoutMs, stableMs })
    : restartPods(session, reference, timeoutMs, stableMs)
}

export function toRestartPermission({ type, namespace, name }: Reference): Permission {
  const object = { group: type.group, resource: type.plural, namespace, name }
  if (type === UNITS) return { ...object, verb: 'create', subresource: 'action' }
  if (type === PODS || type === REPLICA_SETS) return evictionPermission(namespace)
  return { ...object, verb: 'patch' }
}

function evictionPermission(namespace: string | undefined): Permission {
  return { verb: 'create', resource: PODS.plural, subresource: 'eviction', namespace }
}

async function restartPods(
  session: ApiSession,
  reference: Reference,
  timeoutMs: number,
  stableMs: number,
): Promise<boolean> {
  const { api, out, signal } = session
  const limits = { untilMs: deadlineAfter(timeoutMs), stableMs }
  const { type, namespace, name } = reference
  const label = formatReference(reference)
  const object = await readObject(api, type, name, { namespace, signal })
  if (isOfType(object, PODS)) return await replacePod(session, object, ownerOf(object, label), limits)
  const { paused, updateStrategy, minReadySeconds = 0 } = object.spec as WorkloadSpec
  if (paused) throw new Error(`${label} is paused: kubectl -n ${namespace} rollout resume deployment/${name}`)
  const pods = await readActivePods(session, reference)
  // A template change would not reach all pods of these.
  if (type === REPLICA_SETS || updateStrategy?.type === 'OnDelete' || updateStrategy?.rollingUpdate?.partition) {
    const podStableMs = Math.max(stableMs, minReadySeconds * 1_000)
    for (const pod of pods.toSorted((one, other) => Number(isPodAvailable(one)) - Number(isPodAvailable(other)))) {
      const podLimits = { untilMs: deadlineAfter(timeoutMs), stableMs: podStableMs }
      if (!(await replacePod(session, pod, reference, podLimits))) return false
    }
  } else if (!(await rollOut(session, reference, pods, limits))) return false
  await out.line(pods.length === 0 ? `${label} had no pods to restart` : `${label} restarted`)
  return true
}

async function rollOut(
  session: ApiSession,
  workload: Reference,
  pods: readonly Pod[],
  limits: Limits,
): Promise<boolean> {
  const { api, signal } = session
  // A StatefulSet does not roll out while one of its pods is not ready.
  const blocking = workload.type === STATEFUL_SETS ? pods.filter((pod) => !isPodAvailable(pod)) : []
  if (blocking.length > 0) await requirePermissions(session, [evictionPermission(workload.namespace)])
  await patchObject(api, workload.type, workload.name, {
    namespace: workload.namespace,
    query: { fieldManager: 'kubectl-rollout' },
    body: { spec: { template: { metadata: { annotations: { [RESTARTED_AT]: new Date().toISOString() } } } } },
    signal,
  })
  for (const pod of blocking) await evict(session, pod, limits.untilMs)
  return await waitUntilUp(session, workload, { ...limits, continuation: continuationOfRollout(workload) })
}

function ownerOf(pod: Pod, label: string): Reference {
  if (isMirror(pod)) throw new Error(`${label} runs from a file on ${pod.spec.nodeName}: change it there`)
  const owner = controllerOf(pod.metadata)
  const type = POD_OWNERS.find(({ kind, group }) => kind === owner?.kind && owner.apiVersion.startsWith(`${group}/`))
  if (owner && type) return { type, namespace: pod.metadata.namespace, name: owner.name }
  throw new Error(
    `cannot restart ${label}: no Deployment, StatefulSet or DaemonSet would replace it; delete it and apply it again`,
  )
}

async function readActivePods(session: ApiSession, owner: Reference): Promise<Pod[]> {
  return (await readPods(session, owner)).filter(isCountedAsActive)
}

async function replacePod(session: ApiSession, pod: Pod, owner: Reference, limits: Limits): Promise<boolean> {
  const { out } = session
  const referenceOf = ({ metadata: { namespace, name } }: Pod): Reference => ({ type: PODS, namespace, name })
  const label = formatReference(referenceOf(pod))
  const known = new Set((await readActivePods(session, owner)).map(({ metadata }) => metadata.uid))
  if (!known.has(pod.metadata.uid)) {
    out.note(`${label} has already stopped`)
    return await waitUntilUp(session, owner, limits)
  }
  await evict(session, pod, limits.untilMs)
  out.note(`  ${label} is stopping`)
  const successor = await follow(session, {
    subject: label,
    read: () => readActivePods(session, owner),
    check: (pods) => pods.find(({ metadata }) => !known.has(metadata.uid)),
    timeoutMs: limits.untilMs - performance.now(),
    onTimeout: () => {
      throw new Error(`timed out: ${label} was not replaced: flotilla why ${formatReference(owner)}`)
    },
  })
  const isUp = await waitUntilUp(session, referenceOf(successor), limits)
  if (isUp) await out.line(`${label} replaced by ${formatReference(referenceOf(successor))}`)
  return isUp
}

/** Waits while a PodDisruptionBudget forbids the eviction. */
async function evict({ api, out, signal }: ApiSession, { metadata }: Pod, untilMs: number): Promise<void> {
  const { name, namespace, uid } = metadata
  const deleteOptions = { preconditions: { uid } }
  const body = { apiVersion: 'policy/v1', kind: 'Eviction', metadata: { name, namespace }, deleteOptions }
  let hasReported = false
  const onRetry = (error: unknown): void => {
    if (!hasReported) out.note(`  pod/${namespace}/${name}: ${(error as Error).message} (retrying)`)
    hasReported = true
  }
  const request = () => callRoute(api, evictionRoute(name, namespace), { body, signal })
  await retryTransient(signal, request, { untilMs, onRetry }).catch(ignoreApiError(404, 409))
}

function evictionRoute(name: string, namespace: string | undefined): Route<unknown, object> {
  return { method: 'POST', path: `${objectPath(PODS, name, namespace)}/eviction` }
}

async function waitUntilUp(session: ApiSession, reference: Reference, options: WaitOptions): Promise<boolean> {
  const failure = await waitUntilHealthy(session, [reference], options)
  if (failure) await printFailure(session, failure)
  return failure === undefined
}
