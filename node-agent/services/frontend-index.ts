/**
 * The frontends of this machine, updated incrementally. A change to a Service or its endpoints recomputes only that
 * Service's frontends. A change to the machine or to the API servers' addresses recomputes all of them.
 */
import { isDeepStrictEqual } from 'node:util'
import type { EndpointSlice, Service } from '../../crds/kubernetes/index.ts'
import { isServerSlice } from '../../crds/subnet/server-slices.ts'
import { addToGroup, removeFromGroup } from '../../lib/client/object-index.ts'
import { comparePortClaims, formatClaim } from '../../lib/domain/ports/claims.ts'
import type { DepartingPorts } from './departures.ts'
import {
  backendsOf,
  type Endpoint,
  endpointAt,
  hasEndpointAt,
  type ListensAt,
  type MachineContext,
  type Port,
  type ServiceState,
  unitsOf,
} from './endpoints.ts'
import {
  capturesPort,
  type Frontend,
  frontendKey,
  hostPortFrontends,
  serviceFrontends,
  unitFrontends,
} from './frontends.ts'

export interface MachineFacts {
  readonly machine: Omit<MachineContext, 'units'>
  /** The ports that this machine's Units declare. */
  readonly unitPorts: readonly Port[]
  /** Must give the same answers for as long as it keeps its identity. */
  readonly listensAt: ListensAt
}

export interface Frontends {
  readonly context: MachineContext
  /** By `frontendKey`. Valid until the next update; an unchanged frontend keeps its identity. */
  readonly frontends: ReadonlyMap<string, Frontend>
}

/** `changes` must hold every Service whose state differs from that in the previous call. */
export type UpdateFrontends = (changes: readonly ServiceState[], facts: MachineFacts) => Frontends

export function createFrontendIndex(departing?: Pick<DepartingPorts, 'extend'>): UpdateFrontends {
  const states = new Map<string, ServiceState>()
  /** The slices that affect all Services: those of the API servers, and those that lead to this machine's units. */
  const shared = new Map<string, readonly Readonly<EndpointSlice>[]>()
  let last:
    | { readonly context: MachineContext; readonly servers: Endpoint[]; readonly update: UpdateWinners }
    | undefined
  return (changes, { machine, unitPorts, listensAt }) => {
    for (const state of changes)
      if (state.service || state.slices.length > 0) states.set(state.key, state)
      else states.delete(state.key)
    for (const { key, slices } of last?.context.gateway === machine.gateway
      ? changes
      : [...changes, ...states.values()]) {
      const found = slices.filter((slice) => isServerSlice(slice.metadata) || hasEndpointAt(slice, machine.gateway))
      if (found.length > 0) shared.set(key, found)
      else shared.delete(key)
    }
    const slices = [...shared.values()].flat()
    const units = unitsOf(slices, unitPorts, machine, listensAt)
    const context = { ...machine, units: departing?.extend(units) ?? units }
    const ofServers = slices.filter(({ metadata }) => isServerSlice(metadata))
    const serverBackends = backendsOf(ofServers, 'https', 'tcp', { ...context, unreachable: [] })
    const servers = serverBackends.map(({ endpoint }) => endpoint)
    const previous = last
    // If the update throws, the next one starts over.
    last = undefined
    const isSame = previous && isDeepStrictEqual([previous.context, previous.servers], [context, servers])
    const update = isSame ? previous.update : createWinners(context, servers)
    const frontends = update(isSame ? changes : states.values(), listensAt)
    last = { context, servers, update }
    return { context, frontends }
  }
}

type UpdateWinners = (changes: Iterable<ServiceState>, listensAt: ListensAt) => Frontends['frontends']

interface ServiceFrontends {
  readonly service: Readonly<Service>
  readonly frontends: readonly Frontend[]
}

/** Lists the claims through which a Service can want the frontend's address and port. */
function listMatchingClaims(frontend: Frontend, { addresses }: MachineContext): string[] {
  const asExternalIP = formatClaim(frontend, frontend.address)
  return addresses.includes(frontend.address) ? [asExternalIP, formatClaim(frontend)] : [asExternalIP]
}

/**
 * If Services conflict on an address, protocol and port, the earliest claim wins. The machine's units and host ports
 * precede them all.
 */
function createWinners(context: MachineContext, servers: readonly Endpoint[]): UpdateWinners {
  // A Service must never intercept a machine's traffic to its API servers.
  const isAllowed = ({ address, port }: Frontend) => !servers.includes(endpointAt(address, port))
  const allowed = [...hostPortFrontends(context), ...unitFrontends(context)].filter(isAllowed)
  const ofUnits = new Map(allowed.map((frontend) => [frontendKey(frontend), frontend]))
  const winners = new Map(ofUnits)
  const offers = new Map<string, ServiceFrontends>()
  /** The Services that want each frontend. */
  const contenders = new Map<string, Set<string>>()
  /** The frontends at the machine's own addresses, which depend on its listening sockets. */
  const onMachine = new Set<string>()
  let lastListensAt: ListensAt | undefined
  const decide = (key: string, listensAt: ListensAt): void => {
    const found = [...(contenders.get(key) ?? [])].flatMap((service) => offers.get(service) ?? [])
    const candidates = found.flatMap(({ service, frontends }) =>
      frontends
        .filter((each) => frontendKey(each) === key && !capturesPort(each, service, context, listensAt))
        .map((frontend) => ({ service, frontend })),
    )
    const [winner] = candidates.toSorted((a, b) =>
      comparePortClaims(a.service, b.service, listMatchingClaims(a.frontend, context)),
    )
    if (winner) winners.set(key, winner.frontend)
    else winners.delete(key)
    if (found.length === 0) onMachine.delete(key)
  }
  /** Returns the keys of the frontends that the Service wanted before or wants now. */
  const replaceOffer = ({ key: name, service, slices }: ServiceState): string[] => {
    const before = offers.get(name)?.frontends.map(frontendKey) ?? []
    for (const key of before) removeFromGroup(contenders, key, name)
    offers.delete(name)
    if (service === undefined) return before
    const frontends = serviceFrontends(service, slices, context).filter(isAllowed)
    offers.set(name, { service, frontends })
    for (const frontend of frontends) {
      addToGroup(contenders, frontendKey(frontend), name)
      if (context.addresses.includes(frontend.address)) onMachine.add(frontendKey(frontend))
    }
    return [...before, ...frontends.map(frontendKey)]
  }
  return (changes, listensAt) => {
    const stale = new Set([...(listensAt === lastListensAt ? [] : onMachine), ...[...changes].flatMap(replaceOffer)])
    lastListensAt = listensAt
    for (const key of stale) if (!ofUnits.has(key)) decide(key, listensAt)
    return winners
  }
}
