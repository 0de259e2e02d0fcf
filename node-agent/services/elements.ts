/** Converts frontends to nftables elements. Endpoints keep their slots, which preserves session affinity. Pure. */
import { type Elements, type Group, SELF } from '../network/listing.ts'
import { allPortsChain, chainOf, INTERNAL_SLOT, slotMark } from '../network/rules.ts'
import { type Endpoint, isLoopback } from './endpoints.ts'
import type { Frontend } from './frontends.ts'

/** Memoization only: a group is determined by its frontend and the previous elements. */
const groupCache = new WeakMap<Frontend, Group>()

/** `frontends` is keyed by `frontendKey`. `before` holds the table's current elements. */
export function buildElements(frontends: ReadonlyMap<string, Frontend>, before: Elements): Elements {
  const elements = new Map<string, Group>()
  const self = new Map<string, string>()
  for (const [key, frontend] of frontends) {
    const last = before.get(key)
    const known = groupCache.get(frontend)
    const group = known !== undefined && known === last ? known : groupOf(key, frontend, last)
    if (group !== known) groupCache.set(frontend, group)
    elements.set(key, group)
    for (const address of frontend.containers) self.set(`${SELF} ${address} . ${address}`, '')
  }
  const last = before.get(SELF)
  const isSame = last?.size === self.size && [...self.keys()].every((key) => last.has(key))
  return self.size === 0 ? elements : elements.set(SELF, isSame ? last : self)
}

function groupOf(key: string, frontend: Frontend, before: Group | undefined): Group {
  if (frontend.hasAllPorts) return buildAllPortsGroup(key, frontend.endpoints)
  const { endpoints, internalEndpoints = [], isMasqueraded, affinityS } = frontend
  const group = new Map<string, string>()
  if (frontend.isPublished) group.set(`published ${key}`, '')
  if (endpoints.some(isLoopback)) group.set(`hidden ${key}`, '')
  if (endpoints.length === 0) group.set(`refuse ${key}`, '')
  else group.set(`vip ${key}`, `goto ${chainOf({ endpoints: endpoints.length, isMasqueraded, affinityS })}`)
  for (const [slot, endpoint] of assignSlots(endpoints, (slot) => before?.get(`eps ${key} . ${slot}`)).entries()) {
    group.set(`eps ${key} . ${slot}`, endpoint)
    if (affinityS !== undefined) group.set(`aeps ${key} . ${slotMark(slot, isMasqueraded)}`, endpoint)
  }
  if (internalEndpoints.length > 0) group.set(`inside ${key}`, `goto i${internalEndpoints.length}`)
  const others = assignSlots(internalEndpoints, (slot) => before?.get(`eps ${key} . ${slot + INTERNAL_SLOT}`))
  for (const [slot, endpoint] of others.entries()) group.set(`eps ${key} . ${slot + INTERNAL_SLOT}`, endpoint)
  return group
}

/** Without endpoints it is empty, and connections are refused like those to any unused Service address. */
function buildAllPortsGroup(address: string, endpoints: readonly Endpoint[]): Group {
  const group = new Map(endpoints.toSorted().map((endpoint, slot) => [`weps ${address} . ${slot}`, endpoint]))
  if (endpoints.length > 0) group.set(`wvip ${address}`, `goto ${allPortsChain(endpoints.length)}`)
  return group
}

/** Assigns slots. An endpoint keeps its slot if that slot still exists. */
function assignSlots(endpoints: readonly Endpoint[], before: (slot: number) => Endpoint | undefined): Endpoint[] {
  const waiting = new Set(endpoints)
  const slots = endpoints.map((_, slot) => {
    const last = before(slot)
    return last !== undefined && waiting.delete(last) ? last : undefined
  })
  const others = waiting.values()
  return slots.map((kept) => kept ?? others.next().value ?? '')
}
