/** How the agent and the control plane refer to the files that containers keep outside their pods' volumes. Pure. */
import { isServiceObject, SERVICE_LABEL } from '../../../crds/kubernetes/compose-labels.ts'
import type { Pod } from '../../../crds/kubernetes/index.ts'
import type { PodCondition } from '../../../crds/kubernetes/pod/status.ts'
import type { Machine } from '../../../crds/machine/machine.ts'
import { ownerChain } from './owner-chain.ts'

/** A pod condition, and the reason of its problem: a container has written to a `VOLUME` that is in no volume. */
export const UNMOUNTED_IMAGE_VOLUME = 'UnmountedImageVolume'

/** Enough for valid names. The author of a pod chooses its owner references, and must not inflate the Machine. */
const MAX_KEY_LENGTH = 400
const DATA_SUFFIX = '#data'

export function findUnmountedData({ status }: Readonly<Pod>): PodCondition | undefined {
  return status?.conditions?.find(({ type, status }) => type === UNMOUNTED_IMAGE_VOLUME && status === 'True')
}

/** The Compose service that the pod runs. Undefined for `compose run`. */
export function findComposeService(pod: Readonly<Pod>): string | undefined {
  return isServiceObject(pod) ? pod.metadata.labels?.[SERVICE_LABEL] : undefined
}

/**
 * `NAMESPACE/KIND/NAME`, shared by the pods that succeed each other, as a Machine's `status.containerFiles` lists it.
 * Undefined for the pod of a Job, which has no successor.
 */
export function successionKey(pod: Readonly<Pod>): string | undefined {
  const { namespace = '', name } = pod.metadata
  const service = findComposeService(pod)
  if (service !== undefined) return `${namespace}/Service/${service}`
  const owners = ownerChain(pod)
  if (owners.some(({ kind }) => kind === 'Job')) return undefined
  const top = owners.at(-1)
  if (top === undefined || top.kind === 'StatefulSet') return `${namespace}/Pod/${name}`
  return `${namespace}/${top.kind}/${top.name}`.slice(0, MAX_KEY_LENGTH)
}

/**
 * How a machine lists the `key` of a replica that may move: `KEY@TEMPLATE-HASH`. It attracts the pods of a restart or an
 * update, which have another template, but not the replacement of an evicted pod.
 */
export function replicaKey(key: string, { metadata }: Readonly<Pod>): string {
  return `${key}@${metadata.labels?.['pod-template-hash'] ?? ''}`
}

/** How a machine lists the `key` of a Compose service a second time, if its files include the data of a `VOLUME`. */
export function dataKey(key: string): string {
  return key + DATA_SUFFIX
}

/** The keys of the Compose services, running or not, whose unmounted `VOLUME` has data on the machine. */
export function listServicesWithData({ status }: Readonly<Machine>): string[] {
  const entries = status?.containerFiles?.filter((entry) => entry.endsWith(DATA_SUFFIX)) ?? []
  return entries.map((entry) => entry.slice(0, -DATA_SUFFIX.length))
}

/** Undefined for the key of another workload. */
export function parseServiceKey(key: string): { readonly namespace: string; readonly service: string } | undefined {
  const [namespace = '', kind, service = ''] = key.split('/')
  return kind === 'Service' ? { namespace, service } : undefined
}
