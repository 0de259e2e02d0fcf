/**
 * The frontends of this machine, updated incrementally. A change to a Service or its endpoints recomputes only that
 * Service's frontends. A change to the machine or to the API servers' addresses recomputes all of them.
 */
import { isDeepStrictEqual } from 'node:util'
import type { EndpointSlice, Service } from '../../crds/kubernetes/index.ts'
import { isServerSlice } from '../../crds/subnet/server-slices.ts'
import { addToGroup, removeFromGroup } from '../../lib/client/object-index.ts'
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
import { capturesPort, type Frontend, frontendKey, serviceFrontends, unitFrontends } from './frontends.ts'

export interface MachineFacts {
  readonly machine: Omit<MachineContext, 'units'>
  /** The ports that this machine's Units declare. */
  readonly unitPorts: readonly Port[]
  /** Must give the same answers for as long as it keeps its identity. */
  readonly listensAt: ListensAt
}

export interface Frontends {
  readonly place: MachineContext
  /** By `frontendKey`. Valid until the next update; an unchanged frontend keeps its identity. */
  readonly fronts: ReadonlyMap<string, Frontend>
}

/** `changes` must hold every Service whose state differs from that in the previous call. */
export type UpdateFrontends = (changes: readonly ServiceState[], facts: MachineFacts) => Frontends

export function createFrontendIndex(): UpdateFrontends {
  const states = new Map<string, ServiceState>()
  /** The slices that affect all Services: those of the API servers, and those that lead to this machine's units. */
  const shared = new Map<string, readonly Readonly<EndpointSlice>[]>()
  let last: { readonly place: MachineContext; readonly servers: Endpoint[]; readonly update: UpdateWinners } | undefined
  return (changes, { machine, unitPorts, listensAt }) => {
    for (const state of changes)
      if (state.service || state.slices.length > 0) states.set(state.key, state)
      else states.delete(state.key)
    for (const { key, slices } of last?.place.gateway === machine.gateway
      ? changes
      : [...changes, ...states.values()]) {
      const found = slices.filter((slice) => isServerSlice(slice.metadata) || hasEndpointAt(slice, machine.gateway))
      if (found.length > 0) shared.set(key, found)
      else shared.delete(key)
    }
    const slices = [...shared.values()].flat()
    const place = { ...machine, units: unitsOf(slices, unitPorts, machine, listensAt) }
    const ofServers = slices.filter(({ metadata }) => isServerSlice(metadata))
    const servers = backendsOf(ofServers, 'https', 'tcp', place).map(({ endpoint }) => endpoint)
    const previous = last
    // If the update throws, the next one starts over.
    last = undefined
    const isSame = previous && isDeepStrictEqual([previous.place, previous.servers], [place, servers])
    const update = isSame ? previous.update : createWinners(place, servers)
    const fronts = update(isSame ? changes : states.values(), listensAt)
    last = { place, servers, update }
    return { place, fronts }
  }
}

type UpdateWinners = (changes: Iterable<ServiceState>, listensAt: ListensAt) => Frontends['fronts']

interface Offer {
  readonly metadata: Readonly<Service>['metadata']
  readonly fronts: readonly Frontend[]
}

/** If Services conflict on an address, protocol and port, the oldest wins. The machine's units precede them all. */
function createWinners(place: MachineContext, servers: readonly Endpoint[]): UpdateWinners {
  // A Service must never intercept a machine's traffic to its API servers.
  const isAllowed = ({ address, port }: Frontend) => !servers.includes(endpointAt(address, port))
  const allowed = unitFrontends(place).filter(isAllowed)
  const ofUnits = new Map(allowed.map((front) => [frontendKey(front), front]))
  const winners = new Map(ofUnits)
  const offers = new Map<string, Offer>()
  /** The Services that want each frontend. */
  const contenders = new Map<string, Set<string>>()
  /** The frontends at the machine's own addresses, which depend on its listening sockets. */
  const onMachine = new Set<string>()
  let lastListensAt: ListensAt | undefined
  const decide = (key: string, listensAt: ListensAt): void => {
    const found = [...(contenders.get(key) ?? [])].flatMap((service) => offers.get(service) ?? [])
    const [winner] = found
      .toSorted(byAge)
      .flatMap(({ metadata, fronts }) =>
        fronts.filter((each) => frontendKey(each) === key && !capturesPort(each, metadata.namespace, place, listensAt)),
      )
    if (winner) winners.set(key, winner)
    else winners.delete(key)
    if (found.length === 0) onMachine.delete(key)
  }
  /** Returns the keys of the frontends that the Service wanted before or wants now. */
  const replaceOffer = ({ key: name, service, slices }: ServiceState): string[] => {
    const before = offers.get(name)?.fronts.map(frontendKey) ?? []
    for (const key of before) removeFromGroup(contenders, key, name)
    offers.delete(name)
    if (service === undefined) return before
    const fronts = serviceFrontends(service, slices, place).filter(isAllowed)
    offers.set(name, { metadata: service.metadata, fronts })
    for (const front of fronts) {
      addToGroup(contenders, frontendKey(front), name)
      if (place.addresses.includes(front.address)) onMachine.add(frontendKey(front))
    }
    return [...before, ...fronts.map(frontendKey)]
  }
  return (changes, listensAt) => {
    const stale = new Set([...(listensAt === lastListensAt ? [] : onMachine), ...[...changes].flatMap(replaceOffer)])
    lastListensAt = listensAt
    for (const key of stale) if (!ofUnits.has(key)) decide(key, listensAt)
    return winners
  }
}

function byAge({ metadata: one }: Offer, { metadata: other }: Offer): number {
  const fields = ['creationTimestamp', 'name', 'namespace'] as const
  const field = fields.find((each) => one[each] !== other[each])
  return field === undefined || String(one[field]) < String(other[field]) ? -1 : 1
}
