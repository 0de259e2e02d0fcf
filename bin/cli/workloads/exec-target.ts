/** Chooses the pod and the container in which `flotilla exec` runs a command. */

import type { Pod } from '../../../crds/kubernetes/index.ts'
import { PODS } from '../../../lib/client/resources.ts'
import { readObject } from '../../../lib/domain/operations/client/objects.ts'
import { formatReference, type Reference } from '../../../lib/domain/operations/client/reference.ts'
import { type Client, isSameType, readPods } from '../../../lib/domain/operations/workloads/members.ts'
import { isReady } from '../../../lib/domain/workloads/pod-state.ts'
import { isCountedAsActive } from '../../../lib/domain/workloads/replacement.ts'

export interface ExecTarget {
  readonly pod: Pod
  readonly container: string
}

const DEFAULT_CONTAINER_ANNOTATION = 'kubectl.kubernetes.io/default-container'

/** Rejects if the object does not exist, or if the container runs in none of its pods. */
export async function findExecTarget(
  client: Client,
  reference: Reference,
  container: string | undefined,
): Promise<ExecTarget> {
  if (reference.type.kind === 'Namespace')
    throw new Error(`name a pod or a workload; list them with: flotilla get pods -n ${reference.name}`)
  const { type, name, namespace } = reference
  const isPod = isSameType(type, PODS)
  // A named pod needs no permission to list pods.
  const pods = isPod
    ? [await readObject(client.api, PODS, name, { namespace, signal: client.signal })]
    : await readPods(client, reference)
  const target = chooseExecTarget(pods, container)
  if (target) return target
  const subject = formatReference(reference)
  const what = container === undefined ? 'its container' : `the container "${container}"`
  const state = isPod ? `is not running ${what}` : `has no pod that is running ${what}`
  throw new Error(`${subject} ${state}; run: flotilla why ${subject}`)
}

/**
 * Prefers a ready pod, then one that is not being deleted, then the first by name, so that consecutive commands reach the
 * same pod. Throws if no pod has a container named `wanted`.
 */
export function chooseExecTarget(pods: readonly Pod[], wanted: string | undefined): ExecTarget | undefined {
  const names = new Set(pods.flatMap(containerNames))
  if (wanted !== undefined && pods.length > 0 && !names.has(wanted))
    throw new Error(`there is no container "${wanted}"; available: ${[...names].join(', ')}`)
  const rank = (pod: Pod): number => (isCountedAsActive(pod) ? Number(!isReady(pod)) : 2)
  const byName = (a: Pod, b: Pod): number => a.metadata.name.localeCompare(b.metadata.name, 'en', { numeric: true })
  return pods
    .toSorted((a, b) => rank(a) - rank(b) || byName(a, b))
    .map((pod) => ({ pod, container: wanted ?? defaultContainer(pod) }))
    .find(isRunning)
}

function containerNames({ spec }: Pod): string[] {
  const { containers, initContainers = [], ephemeralContainers = [] } = spec
  return [...containers, ...initContainers, ...ephemeralContainers].map(({ name }) => name)
}

function defaultContainer(pod: Pod): string {
  const names = containerNames(pod)
  const annotated = pod.metadata.annotations?.[DEFAULT_CONTAINER_ANNOTATION]
  return names.find((name) => name === annotated) ?? names[0] ?? ''
}

function isRunning({ pod, container }: ExecTarget): boolean {
  const { containerStatuses = [], initContainerStatuses = [], ephemeralContainerStatuses = [] } = pod.status ?? {}
  const statuses = [...containerStatuses, ...initContainerStatuses, ...ephemeralContainerStatuses]
  return statuses.some(({ name, state }) => name === container && state?.running !== undefined)
}
