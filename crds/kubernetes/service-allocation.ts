/** Allocates unique cluster IPs and node ports to Services. */

import type { AllocationState, Allocator, ApiObject, Kind, Violation } from '../kind/kind.ts'
import { isRecord, recordAt, recordsAt } from '../kind/record.ts'
import { Machine } from '../machine/machine.ts'
import { addressText, type Ipv4Range, parseAddress, rangeText, sizeOf } from '../subnet/ipv4-range.ts'
import { FIRST_NODE_PORT, LAST_NODE_PORT, reservedFor } from '../subnet/service-range.ts'
import { Unit } from '../unit/unit.ts'
import { Pod } from './pod/index.ts'

type Spec = Record<string, unknown>

/** Low values are allocated last, because users tend to choose them explicitly. */
const LOW_ADDRESSES = 256
const LOW_PORTS = 86
const PORT_PREFIX = 'port/'
const SOCKET_PREFIX = 'socket/'
const NETWORK_PREFIX = 'network/'

export const SERVICE_ALLOCATOR: Allocator = {
  claims: ({ spec }) => {
    if (!isRecord(spec)) return []
    const { clusterIP, type } = spec
    const address =
      type === 'ExternalName' || !clusterIP || clusterIP === 'None' ? [] : [addressClaim(String(clusterIP))]
    return [...new Set([...address, ...(hasNodePorts(spec) ? recordsAt(spec, 'ports').flatMap(portClaims) : [])])]
  },
  consumers: [
    { kind: Machine as Kind, prefix: NETWORK_PREFIX, jsonMarker: '"networks"', usedValues: networksOfMachine },
    { kind: Machine as Kind, prefix: SOCKET_PREFIX, jsonMarker: '"listens"', usedValues: socketsOfMachine },
    { kind: Pod as Kind, prefix: PORT_PREFIX, jsonMarker: '"hostPort"', usedValues: portsOfPod },
    {
      kind: Unit as Kind,
      prefix: PORT_PREFIX,
      jsonMarker: '"ports"',
      usedValues: ({ spec }) => recordsAt(spec, 'ports').map(portUsed),
    },
  ],
  allocate: (object, state) => {
    const spec = recordAt(object, 'spec')
    if (spec === undefined || spec.type === 'ExternalName') return []
    const violations = resolveIpFamilies(spec)
    return violations.length > 0
      ? violations
      : [...allocateClusterIp(object, spec, state), ...allocateNodePorts(spec, state)]
  },
}

export function hasNodePorts({ type }: Spec): boolean {
  return type === 'NodePort' || type === 'LoadBalancer'
}

const addressClaim = (address: string) => `address/${address}`
const portClaim = (protocol: unknown, port: unknown) => `${PORT_PREFIX}${protocol}/${port}`
const socketClaim = (protocol: unknown, port: unknown) => `${SOCKET_PREFIX}${protocol}/${port}`
const portClaims = ({ protocol, nodePort }: Spec) => (nodePort ? [portClaim(protocol, nodePort)] : [])

const portUsed = ({ protocol, port }: Spec) => portClaim(protocol, port)

function networksOfMachine(machine: ApiObject): string[] {
  return ((machine as Machine).status?.networks ?? []).map((cidr) => NETWORK_PREFIX + cidr)
}

function socketsOfMachine(machine: ApiObject): string[] {
  const { listens = [], closedSockets = [] } = (machine as Machine).status ?? {}
  return [...new Set([...listens, ...closedSockets].map(({ protocol, port }) => socketClaim(protocol, port)))]
}

/** The host ports that the pod uses. */
function portsOfPod({ spec, status }: ApiObject): string[] {
  const phase = recordAt({ status }, 'status')?.phase
  if (phase === 'Succeeded' || phase === 'Failed') return []
  const ports = recordsAt(spec, 'containers').flatMap((container) => recordsAt(container, 'ports'))
  return ports.flatMap(({ protocol, hostPort }) => (hostPort ? [portClaim(protocol, hostPort)] : []))
}

/** A headless Service without a selector may use both IP families, because it needs no cluster addresses. */
function resolveIpFamilies(spec: Spec): Violation[] {
  const isFree = spec.clusterIP === 'None' && Object.keys(recordAt(spec, 'selector') ?? {}).length === 0
  spec.ipFamilyPolicy ??= isFree ? 'RequireDualStack' : 'SingleStack'
  const families = Array.isArray(spec.ipFamilies) ? spec.ipFamilies : []
  if (isFree) {
    if (families.length === 0) spec.ipFamilies = spec.ipFamilyPolicy === 'SingleStack' ? ['IPv4'] : ['IPv4', 'IPv6']
    return []
  }
  if (spec.ipFamilyPolicy === 'RequireDualStack')
    return [{ path: ['spec', 'ipFamilyPolicy'], message: 'this cluster is not configured for dual-stack services' }]
  const other = families.findIndex((family) => family !== 'IPv4')
  if (other >= 0) return [{ path: ['spec', 'ipFamilies', other], message: 'not configured on this cluster' }]
  spec.ipFamilies = ['IPv4']
  return []
}

function allocateClusterIp({ metadata }: ApiObject, spec: Spec, state: AllocationState): Violation[] {
  const { isTaken, serviceRange, random } = state
  const { range } = serviceRange
  const path = ['spec', 'clusterIPs']
  const wanted = String(spec.clusterIP ?? '')
  if (wanted === 'None') return []
  if (wanted !== '') {
    const why = checkRequestedIp(wanted, `${metadata.namespace}/${metadata.name}`, state)
    if (why !== undefined) return [{ path, message: `failed to allocate IP ${wanted}: ${why}` }]
    spec.clusterIPs = [wanted]
    return []
  }
  const isFree = (at: number) => {
    const address = addressText(range.first + at)
    return reservedFor(serviceRange, address) === undefined && !isTaken(addressClaim(address))
  }
  // The first and last address of the range are reserved.
  const choice = { first: 1, low: Math.min(LOW_ADDRESSES, Math.max(16, sizeOf(range) / 16)), end: sizeOf(range) - 1 }
  const isUnshared = (at: number) => isFree(at) && !isInMachineNetwork(range, range.first + at, isTaken)
  const found = findFree(choice, isUnshared, random) ?? findFree(choice, isFree, random)
  if (found === undefined) return [{ path, message: 'failed to allocate a serviceIP: range is full' }]
  spec.clusterIP = addressText(range.first + found)
  spec.clusterIPs = [spec.clusterIP]
  return []
}

/** A network that covers the whole range cannot be avoided, and is ignored. */
function isInMachineNetwork(range: Ipv4Range, address: number, isTaken: AllocationState['isTaken']): boolean {
  for (let length = range.length + 1; length <= 32; length++)
    if (isTaken(NETWORK_PREFIX + rangeText({ first: address - (address % 2 ** (32 - length)), length }))) return true
  return false
}

function checkRequestedIp(
  wanted: string,
  serviceKey: string,
  { isTaken, serviceRange }: AllocationState,
): string | undefined {
  const { range, cidr } = serviceRange
  const at = (parseAddress(wanted) ?? 0) - range.first
  if (at <= 0 || at >= sizeOf(range) - 1)
    return `the provided IP (${wanted}) is not in the valid range. The range of valid IPs is ${cidr}`
  const isReserved = (reservedFor(serviceRange, wanted) ?? serviceKey) !== serviceKey
  return isReserved || isTaken(addressClaim(wanted)) ? 'provided IP is already allocated' : undefined
}

function allocateNodePorts(spec: Spec, state: AllocationState): Violation[] {
  if (!hasNodePorts(spec)) return []
  const ports = recordsAt(spec, 'ports')
  const own = new Set<string>()
  const isFree = (port: Spec, nodePort: number) => {
    const claim = portClaim(port.protocol, nodePort)
    return !own.has(claim) && !state.isTaken(claim)
  }
  const violations = ports.flatMap((port, at): Violation[] => {
    if (!port.nodePort) return []
    const why = checkRequestedNodePort(Number(port.nodePort), (nodePort) => isFree(port, nodePort))
    for (const claim of portClaims(port)) own.add(claim)
    return why === undefined ? [] : [{ path: ['spec', 'ports', at, 'nodePort'], message: why }]
  })
  if (violations.length > 0 || (spec.type === 'LoadBalancer' && spec.allocateLoadBalancerNodePorts === false))
    return violations
  for (const [at, port] of ports.entries()) {
    if (port.nodePort) continue
    // The same port with two protocols shares one node port.
    const sharedNodePort = Number(
      ports.find(({ port: number, nodePort }) => number === port.port && nodePort)?.nodePort,
    )
    const range = { first: FIRST_NODE_PORT, low: FIRST_NODE_PORT + LOW_PORTS, end: LAST_NODE_PORT + 1 }
    // The port of a host service is given out only on request, which admission checks.
    const isUnused = (nodePort: number) =>
      isFree(port, nodePort) && !state.isTaken(socketClaim(port.protocol, nodePort))
    const found = sharedNodePort && isUnused(sharedNodePort) ? sharedNodePort : findFree(range, isUnused, state.random)
    if (found === undefined)
      return [{ path: ['spec', 'ports', at, 'nodePort'], message: 'failed to allocate a nodePort: range is full' }]
    port.nodePort = found
    own.add(portClaim(port.protocol, found))
  }
  return []
}

function checkRequestedNodePort(nodePort: number, isFree: (nodePort: number) => boolean): string | undefined {
  if (nodePort < FIRST_NODE_PORT || nodePort > LAST_NODE_PORT)
    return `provided port is not in the valid range. The range of valid ports is ${FIRST_NODE_PORT}-${LAST_NODE_PORT}`
  return isFree(nodePort) ? undefined : 'provided port is already allocated'
}

interface AllocationRange {
  readonly first: number
  /** Values below this are allocated last. */
  readonly low: number
  readonly end: number
}

/** Starts at a random offset, so that concurrent allocations rarely collide. */
function findFree(
  { first, low, end }: AllocationRange,
  isFree: (one: number) => boolean,
  random: () => number,
): number | undefined {
  for (const [from, to] of [
    [low, end],
    [first, low],
  ] as const) {
    const start = Math.floor(random() * (to - from))
    for (let step = 0; step < to - from; step++) {
      const one = from + ((start + step) % (to - from))
      if (isFree(one)) return one
    }
  }
  return undefined
}
