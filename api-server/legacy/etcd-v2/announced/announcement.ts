/** Derives the announcement of a ready, annotated Pod or Unit, using its first port. Pure. */

import { ANNOUNCE, ANNOUNCE_NAMES } from '../../../../crds/keys/access.ts'
import type { ApiObject } from '../../../../crds/kind/kind.ts'
import type { Pod } from '../../../../crds/kubernetes/index.ts'
import type { Unit } from '../../../../crds/unit/unit.ts'
import { isPodAvailable } from '../../../../lib/domain/workloads/pod-state.ts'
import { isServing } from '../../../../lib/domain/workloads/unit-state.ts'
import type { Fault } from '../projection/projection.ts'
import type { AnnounceNames } from './names.ts'

const ROOT = '/services'
/** A single key component that etcd does not treat as hidden. */
export const SERVICE_NAME = /^[A-Za-z0-9][\w.-]*$/

export interface Announcement {
  readonly key: string
  readonly port: number
  /** A Pod has an address of its own; a Unit is reached by its machine's. */
  readonly at: { readonly address: string } | { readonly machine: string }
  readonly createdAt: string
}

/** Returns undefined if there is currently nothing to announce. */
export function toAnnouncement(
  object: ApiObject,
  names: Pick<AnnounceNames, 'allows'>,
): Announcement | Fault | undefined {
  const { annotations, deletionTimestamp, creationTimestamp, name, namespace } = object.metadata
  const service = annotations?.[ANNOUNCE]
  if (service === undefined) return undefined
  if (!SERVICE_NAME.test(service))
    return { fault: `${ANNOUNCE}: "${service}" must consist of letters, digits, "-", "_" and "."` }
  if (namespace !== undefined && !names.allows(namespace, service))
    return {
      fault: `${ANNOUNCE}: the namespace "${namespace}" may not announce "${service}"; an administrator can add the name to its annotation ${ANNOUNCE_NAMES}`,
    }
  const isUnit = object.kind === 'Unit'
  const port = isUnit ? (object as unknown as Unit).spec.ports?.[0]?.port : firstPort(object as unknown as Pod)
  if (port === undefined) return { fault: `${ANNOUNCE}: the object must declare a port` }
  const at = isUnit ? unitEndpoint(object as unknown as Unit) : podEndpoint(object as unknown as Pod)
  if (at === undefined || deletionTimestamp !== undefined) return undefined
  return { key: `${ROOT}/${service}/${name}`, port, at, createdAt: creationTimestamp ?? '' }
}

function firstPort({ spec }: Pod): number | undefined {
  return spec.containers.flatMap(({ ports = [] }) => ports)[0]?.containerPort
}

function podEndpoint(pod: Pod): Announcement['at'] | undefined {
  const podIP = pod.status?.podIP
  return podIP && isPodAvailable(pod) ? { address: podIP } : undefined
}

function unitEndpoint(unit: Unit): Announcement['at'] | undefined {
  const machine = unit.status?.machineName
  return machine && isServing(unit) ? { machine } : undefined
}
