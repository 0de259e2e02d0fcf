/**
 * Keeps a switch to WireGuard pending until every machine can make it. Rejects a lease that claims the key of
 * another, and invalid VXLAN sources.
 */
import { Machine, Subnet } from '../../crds/index.ts'
import type { PendingSwitch } from '../../crds/keys/json/guards.ts'
import { FORCE_WIREGUARD, PENDING_SWITCH_ANNOTATION, VXLAN_SOURCES_ANNOTATION } from '../../crds/keys/network.ts'
import {
  activeBackend,
  formatBackend,
  readPendingSwitch,
  readVxlanSources,
  requestedBackend,
} from '../../lib/domain/network/backend.ts'
import { holderOf } from '../../lib/domain/network/wireguard.ts'
import {
  describeBlocker,
  describeWait,
  type Fleet,
  findBlockers,
  findHostsWithoutSupport,
  hasProblem,
  switchesAtOnce,
} from '../../lib/domain/network/wireguard-switch.ts'
import { abbreviateList } from '../../lib/util/text.ts'
import { type AdmissionPlugin, type AdmissionRequest, rejection } from '../registry/admission.ts'
import { objectOf } from '../registry/entry.ts'
import type { Registry } from '../registry/registry.ts'
import { createRelatedLookup } from '../registry/related-objects.ts'

const MAX_NAMED = 10
const FORCE_HINT = `to switch anyway, run "flotilla network set wireguard --force" or annotate this Subnet with ${FORCE_WIREGUARD}=true`

export function wireguardAdmission(registry: Registry): AdmissionPlugin {
  return {
    handles: (kind, { operation }) => kind.key === Subnet.key && (operation === 'CREATE' || operation === 'UPDATE'),
    stamp: async (object, request) => {
      const subnet = object as Subnet
      const isSwitch = requestsSwitch(subnet, request.previous as Subnet | undefined)
      setPendingSwitch(subnet, isSwitch ? admitSwitch(subnet, await readFleet(registry), request) : undefined)
    },
    validate: async (object, { kind, previous }) => {
      if (readVxlanSources(object as Subnet) === undefined)
        throw rejection(
          kind,
          object,
          `${VXLAN_SOURCES_ANNOTATION} must list IPv4 addresses or ranges, such as 192.0.2.1,10.0.0.0/24`,
        )
      const key = (object as Subnet).spec.wireguard?.publicKey
      if (!key || key === (previous as Subnet | undefined)?.spec.wireguard?.publicKey) return
      await registry.cacheSync.ensure()
      const candidates = [...registry.feed.cache(kind).entries.from('')].filter(({ bytes }) => bytes.includes(key))
      const owner = candidates.find((entry) => (objectOf(entry) as Subnet).spec.wireguard?.publicKey === key)
      if (owner) throw rejection(kind, object, `spec.wireguard.publicKey is the key of the Subnet ${owner.name}`)
    },
  }
}

async function readFleet(registry: Registry): Promise<Fleet> {
  await registry.cacheSync.ensure()
  const { list } = createRelatedLookup(registry, undefined)
  return { subnets: list(Subnet) as Subnet[], machines: list(Machine) as Machine[] }
}

/** A change of WireGuard's port is a switch too. */
function requestsSwitch({ spec }: Subnet, previous: Subnet | undefined): boolean {
  if (spec.parent !== undefined || spec.backend?.type !== 'wireguard') return false
  return previous === undefined || formatBackend(activeBackend(previous)) !== formatBackend(spec.backend)
}

/** Returns undefined if the switch takes effect with this write. */
function admitSwitch(root: Subnet, fleet: Fleet, request: AdmissionRequest): PendingSwitch | undefined {
  const previous = request.previous as Subnet | undefined
  const isForced = root.metadata.annotations?.[FORCE_WIREGUARD] === 'true'
  if (previous?.spec.backend?.type !== 'wireguard') {
    const hosts = findHostsWithoutSupport(fleet)
    const problem = `WireGuard would cut off ${abbreviateList(hosts, MAX_NAMED)}, where an older agent or flanneld runs`
    if (hosts.length > 0 && !isForced)
      throw rejection(request.kind, root, `${problem}; upgrade or remove them; ${FORCE_HINT}`)
    if (hosts.length > 0 && previous === undefined) request.warn(problem)
  }
  // A new network has no other backend to wait on.
  if (previous === undefined) return undefined

  const isSameRequest = formatBackend(requestedBackend(previous)) === formatBackend(requestedBackend(root))
  const ongoing = isSameRequest ? readPendingSwitch(previous) : undefined
  const pending = ongoing ?? { from: activeBackend(previous), requestedAt: new Date().toISOString() }
  const blockers = findBlockers(root, pending, fleet)
  const problems = blockers.filter(hasProblem)
  const loss = `WireGuard would cut off ${abbreviateList(problems.map(describeBlocker), MAX_NAMED, '; ')}`
  if (isForced) {
    if (problems.length > 0) request.warn(loss)
    return undefined
  }

  const olderAgents = ongoing ? [] : fleet.subnets.filter(switchesAtOnce).map(holderOf)
  if (olderAgents.length > 0) {
    const cause = `the switch cannot wait for the machines' checks, because an older agent runs on ${abbreviateList(olderAgents.sort(), MAX_NAMED)}`
    if (problems.length > 0) throw rejection(request.kind, root, `${loss}; ${cause}; ${FORCE_HINT}`)
    request.warn(cause)
    return undefined
  }
  if (problems.length > 0) request.warn(describeWait(problems))
  return blockers.length > 0 ? pending : undefined
}

function setPendingSwitch({ metadata }: Subnet, pending: PendingSwitch | undefined): void {
  const { [PENDING_SWITCH_ANNOTATION]: submitted, ...others } = metadata.annotations ?? {}
  if (pending) metadata.annotations = { ...others, [PENDING_SWITCH_ANNOTATION]: JSON.stringify(pending) }
  else if (submitted !== undefined) metadata.annotations = others
}
