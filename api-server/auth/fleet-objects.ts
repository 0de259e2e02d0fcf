/**
 * Objects in the `default` namespace that affect the whole fleet. They stay there because agents and controllers of earlier
 * releases use them, so a RoleBinding in `default` would otherwise reach beyond the namespace. Writing one takes a
 * cluster-wide permission.
 */

import type { Identity } from '../../crds/access/identity.ts'
import { CONTROLLERS_LEASE, FLOTILLA } from '../../crds/group.ts'
import type { ApiObject } from '../../crds/kind/kind.ts'
import { recordAt } from '../../crds/kind/record.ts'
import { SERVICE_NAME_LABEL } from '../../crds/kubernetes/well-known-keys.ts'
import { isServerSlice, isWrittenByServers } from '../../crds/subnet/server-slices.ts'
import type { ResourceAttributes } from './authorize.ts'
import type { Authorizer } from './rbac/authorizer.ts'

const NAMESPACE = 'default'
const API_SERVICE = 'kubernetes'
const WRITE_VERBS = new Set(['create', 'update', 'patch', 'delete', 'deletecollection'])

/** Returns what the fleet uses the object for, or undefined for an ordinary object. */
type FleetUse = (object: ApiObject, authorizer: Authorizer) => string | undefined

const apiAddress: FleetUse = ({ metadata }) =>
  metadata.name === API_SERVICE ? 'it leads pods to the API servers' : undefined

const serverSlice: FleetUse = ({ metadata }) => {
  const { labels = {} } = metadata
  const isFleetObject =
    isServerSlice({ ...metadata, namespace: NAMESPACE }) ||
    metadata.name === API_SERVICE ||
    labels[SERVICE_NAME_LABEL] === API_SERVICE ||
    isWrittenByServers(metadata)
  return isFleetObject ? 'it lists the API servers' : undefined
}

const fleetEvent: FleetUse = (event) => {
  const { apiVersion, kind } = recordAt(event, 'involvedObject') ?? recordAt(event, 'regarding') ?? {}
  const isFleetKind = kind === 'Node' || String(apiVersion).startsWith(`${FLOTILLA.group}/`)
  return isFleetKind ? `it records the history of a ${String(kind)}` : undefined
}

/** A unit runs as root, and its environment can make it run other code. */
function unitInput(resource: 'configmaps' | 'secrets'): FleetUse {
  return ({ metadata }, authorizer) =>
    authorizer.isUsedByUnit(resource, metadata.name) ? 'a Unit reads it' : undefined
}

const unitAutoscaler: FleetUse = ({ spec }) =>
  String(recordAt(spec, 'scaleTargetRef')?.apiVersion).split('/')[0] === FLOTILLA.group ? 'it scales a Unit' : undefined

/** By `GROUP/RESOURCE`. */
const FLEET_USES: ReadonlyMap<string, FleetUse> = new Map([
  [
    'coordination.k8s.io/leases',
    ({ metadata }) => (metadata.name === CONTROLLERS_LEASE ? 'it elects the leader of the controllers' : undefined),
  ],
  ['/services', apiAddress],
  ['/endpoints', apiAddress],
  ['discovery.k8s.io/endpointslices', serverSlice],
  ['/events', fleetEvent],
  ['events.k8s.io/events', fleetEvent],
  ['autoscaling/horizontalpodautoscalers', unitAutoscaler],
  ['/configmaps', unitInput('configmaps')],
  ['/secrets', unitInput('secrets')],
])

/**
 * For a write that RBAC allows, returns a guard that throws if the stored or the new object is protected. Returns undefined
 * if no object can be refused.
 */
export function fleetObjectGuard(
  authorizer: Authorizer,
  identity: Identity,
  request: ResourceAttributes,
  refuse: (message: string) => Error,
): ((object: ApiObject, next?: ApiObject) => void) | undefined {
  const { verb, group, resource, namespace } = request
  const useOf = namespace === NAMESPACE && WRITE_VERBS.has(verb) ? FLEET_USES.get(`${group}/${resource}`) : undefined
  if (useOf === undefined || authorizer.decide(identity, { ...request, namespace: undefined }).allowed) return undefined
  return (object, next) => {
    const use = useOf(object, authorizer) ?? (next && useOf(next, authorizer))
    if (use === undefined) return
    const subject = `${group ? `${resource}.${group}` : resource} ${JSON.stringify(object.metadata.name)}`
    throw refuse(
      `${subject} is forbidden: ${use}, so permissions in the namespace "${NAMESPACE}" are not enough to ${verb} it; ask an administrator for a ClusterRoleBinding`,
    )
  }
}
