/** Machines that are taken out of service or return to it, and broken links between two machines that both run. */
import { MACHINE_LEASES } from '../../../crds/group.ts'
import { Lease, Machine, Subnet } from '../../../crds/index.ts'
import { describeHoldBack, isDeclaredRepaired, isOutOfService, LINK_SYMPTOMS } from '../../../crds/machine/isolation.ts'
import { activeBackend, tunnelPort } from '../../../lib/domain/network/backend.ts'
import { read } from '../../notifications/storage.ts'
import type { Registry } from '../../registry/registry.ts'
import { type Detector, type Finding, toRef } from './detector.ts'

/** Shorter than the silence after which an agent gives up a WireGuard session. */
const RECENT_HEARTBEAT_MS = 5_000
export const ISOLATED = 'Isolated'
const HELD_BACK = 'HeldBack'
const RETURNED = 'ReturnedToService'
export const ISOLATION_STEPS: readonly string[] = [ISOLATED, HELD_BACK, RETURNED]

export const isolationChanges: Detector<Machine> = {
  kind: Machine,
  isRelevant: (_, after) => after.bytes.includes('"isolation"') || after.bytes.includes('"peerLinks"'),
  detect: (before, after) => [...findBrokenLinks(before, after), ...findIsolationChange(before, after)],
}

function findIsolationChange({ status }: Readonly<Machine>, machine: Readonly<Machine>): Finding[] {
  const previous = status?.isolation
  const current = machine.status?.isolation
  if (current === undefined || (current.phase === previous?.phase && current.reason === previous.reason)) return []
  const common = { type: 'Failover', object: toRef(machine), cause: current.message } as const
  if (current.phase === 'Isolated') return [{ ...common, reason: ISOLATED, summary: 'was taken out of service' }]
  if (current.phase === 'HeldBack') return [{ ...common, reason: HELD_BACK, summary: describeHoldBack(current) }]
  if (!isOutOfService(previous)) return []
  const cause = isDeclaredRepaired(current) ? 'it was uncordoned' : undefined
  return [{ ...common, reason: RETURNED, summary: 'returned to service', cause }]
}

/** A machine that reaches no peer reports a problem of its own instead. */
function findBrokenLinks({ status }: Readonly<Machine>, machine: Readonly<Machine>): Finding[] {
  const links = machine.status?.peerLinks ?? []
  if (!links.some(({ state }) => state === 'Working')) return []
  const known = status?.peerLinks?.filter(({ state }) => state !== 'Working').map(({ machineName }) => machineName)
  return links
    .filter(({ machineName, state }) => state !== 'Working' && state !== 'Flapping' && !known?.includes(machineName))
    .map(({ machineName, state }) => ({
      type: 'Failover',
      object: toRef(machine),
      reason: 'LinkBroken',
      summary: `cannot reach the pods of ${machineName}`,
      cause: `its probes ${LINK_SYMPTOMS[state]}`,
    }))
}

/** WireGuard relays around such a link within seconds, so that no probe fails for long enough to report it. */
export function createSessionDetector(registry: Registry): Detector<Subnet> {
  const findSubnet = (name = ''): Subnet | undefined =>
    read<Subnet>(registry, { kind: Subnet, namespace: undefined, name })
  const findRunningHolder = (subnetName: string): string[] => {
    const name = findSubnet(subnetName)?.spec.machineName ?? ''
    const lease = registry.find({ kind: Lease, namespace: MACHINE_LEASES, name })
    const arrival = lease && registry.feed.heartbeats.findArrival(lease)
    return arrival?.isObserved && Date.now() - arrival.atMs < RECENT_HEARTBEAT_MS ? [name] : []
  }
  return {
    kind: Subnet,
    isRelevant: (_, after) => after.bytes.includes('"disconnected":["'),
    detect: (before, { spec, status }, related) => {
      const known = before.status?.wireguard?.disconnected
      const machine = related.find(Machine, spec.machineName ?? '')
      // The first report of a machine lists the peers that it has never reached.
      if (known === undefined || machine === undefined) return []
      const added = status?.wireguard?.disconnected?.filter((name) => !known.includes(name)) ?? []
      const peers = added.flatMap(findRunningHolder)
      if (peers.length === 0) return []
      const summary = `lost its direct link to ${peers.join(', ')}`
      const root = findSubnet(spec.parent)
      const port = tunnelPort({ ...(root && activeBackend(root)), type: 'wireguard' })
      const cause = `WireGuard packets are dropped in at least one direction; the path must allow UDP port ${port}`
      return [{ type: 'Failover', object: toRef(machine), reason: 'DirectLinkLost', summary, cause }]
    },
  }
}
