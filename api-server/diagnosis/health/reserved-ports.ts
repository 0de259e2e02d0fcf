/** Reports the objects that requested a port before it was reserved. That may be deliberate, so it is only a notice. */
import { Machine, Namespace, Subnet } from '../../../crds/index.ts'
import type { ApiObject } from '../../../crds/kind/kind.ts'
import { EndpointSlice, Pod, Service } from '../../../crds/kubernetes/index.ts'
import { SERVER_SLICES } from '../../../crds/subnet/server-slices.ts'
import { formatRef, type Notice } from '../../../lib/domain/diagnosis/report.ts'
import { formatAllowCommand, readAllowedPorts } from '../../../lib/domain/ports/allowed-ports.ts'
import { type Binding, formatBinding, listBindings } from '../../../lib/domain/ports/bindings.ts'
import { readPrivilegedClaims } from '../../../lib/domain/ports/claims.ts'
import { createRestrictionLookup, listReservations } from '../../../lib/domain/ports/reservations.ts'
import { isTerminal } from '../../../lib/domain/workloads/pod-state.ts'
import { groupBy } from '../../../lib/util/group-by.ts'
import { abbreviateList } from '../../../lib/util/text.ts'
import type { Indexer } from '../object-index.ts'
import { findTopOwner } from '../owners.ts'
import type { View } from '../view.ts'
import { toObjectRef } from './result.ts'

const MAX_NAMED = 3
const PUBLISHING = 'publishing'

const byPublishing: Indexer = (handle, source, kind) => {
  const markers = kind.key === Pod.key ? ['"hostPort"'] : ['"LoadBalancer"', '"nodePort"', '"externalIPs"']
  return markers.some((marker) => source.contains(handle, marker)) ? [PUBLISHING] : []
}

/** Covers the objects that the caller may list, and reveals only what admission reports when it refuses a port. */
export async function findReservedPortNotices(view: View): Promise<Notice[]> {
  const services = await view.listGroup<Service>(Service, byPublishing, PUBLISHING)
  const pods = await view.listGroup<Pod>(Pod, byPublishing, PUBLISHING)
  const publishers: ApiObject[] = [...services, ...pods.filter((pod) => !isTerminal(pod))]
  if (publishers.length === 0) return []

  const fleetView = view.unrestricted()
  const machines = fleetView.list<Machine>(Machine)
  const servers = fleetView.get<EndpointSlice>(EndpointSlice, 'default', SERVER_SLICES)
  const fleet = { machines, subnets: fleetView.list<Subnet>(Subnet), serverSlices: servers ? [servers] : [] }
  const listRestrictions = createRestrictionLookup(listReservations(fleet, view.now), machines)
  const notices = new Map<string, Notice>()
  for (const [namespace, objects] of groupBy(publishers, ({ metadata }) => metadata.namespace ?? '')) {
    const allowed = readAllowedPorts(fleetView.get(Namespace, undefined, namespace))
    const findings = objects.map((publisher) => {
      const needed = listUnprivilegedBindings(publisher).flatMap(listRestrictions)
      return { publisher, missing: needed.filter(({ item }) => !allowed.includes(item)) }
    })
    // One command for the whole namespace, because a second would overwrite the first.
    const items = findings.flatMap(({ missing }) => missing.map(({ item }) => item))
    const command = formatAllowCommand(namespace, [...allowed, ...items])
    for (const { publisher, missing } of findings) {
      if (missing.length === 0) continue
      const object = toObjectRef(findTopOwner(publisher, view))
      const causes = abbreviateList([...new Set(missing.map(({ message }) => message))], MAX_NAMED, '; ')
      const remedy = `stop publishing it, or have an administrator let its namespace take that traffic whenever the port is free: ${command}`
      notices.set(formatRef(object), { object, message: `${causes}; ${remedy}` })
    }
  }
  return [...notices.values()]
}

function listUnprivilegedBindings(object: ApiObject): Binding[] {
  const privileged = object.kind === Service.kind ? readPrivilegedClaims(object as Service) : []
  return listBindings(object).filter((binding) => !privileged.includes(formatBinding(binding)))
}
