/** The workloads that NetworkPolicies can select: pods, and Units, which have their machine's addresses. Pure. */

import { UNITS_NAMESPACE } from '../../crds/group.ts'
import type { Namespace, Pod } from '../../crds/kubernetes/index.ts'
import { parseAddress } from '../../crds/subnet/ipv4-range.ts'
import type { Subnet } from '../../crds/subnet/subnet.ts'
import type { Unit } from '../../crds/unit/unit.ts'
import type { MachineAddresses } from '../../lib/domain/network/host-addresses.ts'
import { readSubnets } from '../../lib/domain/network/subnet-network.ts'
import { uidOf } from '../bound-objects.ts'

export type Labels = Readonly<Record<string, string>>

export interface NamedPort {
  readonly name: string
  /** tcp, udp or sctp. */
  readonly protocol: string
  readonly port: number
}

export interface Workload {
  readonly uid: string
  readonly namespace: string
  readonly labels: Labels
  readonly addresses: readonly string[]
  readonly ports: readonly NamedPort[]
}

const PROTOCOLS = new Set(['tcp', 'udp', 'sctp'])
const MAX_PORT = 65_535

/** The pod ranges of all machines but this one. */
export function listRemoteRanges(subnets: readonly Readonly<Subnet>[], machineName: string): string[] {
  const specs = readSubnets(subnets).leases.map(({ subnet }) => subnet.spec)
  return specs.filter((spec) => spec.machineName && spec.machineName !== machineName).map(({ cidr }) => cidr)
}

/** Undefined if the pod has no address or has released it. A host-network pod is indistinguishable from its machine. */
export function podWorkload(
  pod: Readonly<Pod>,
  machines: MachineAddresses,
  address = pod.status?.podIP,
): Workload | undefined {
  const { metadata, spec, status } = pod
  if (!address || status?.phase === 'Succeeded' || status?.phase === 'Failed') return undefined
  const machine = spec.hostNetwork ? machines.get(spec.nodeName ?? '') : undefined
  return {
    uid: uidOf(pod),
    namespace: metadata.namespace ?? '',
    labels: metadata.labels ?? {},
    addresses: [address, ...(machine ?? [])].filter(isAddress),
    ports: [...(spec.initContainers ?? []), ...spec.containers].flatMap(({ ports = [] }) =>
      ports.flatMap(({ name, containerPort, protocol }) => namedPort(name, containerPort, protocol)),
    ),
  }
}

export function unitWorkload(unit: Readonly<Unit>, machines: MachineAddresses): Workload | undefined {
  const { metadata, spec, status } = unit
  const addresses = machines.get(status?.machineName ?? '')
  if (addresses === undefined || status?.currentState !== 'launched') return undefined
  return {
    uid: uidOf(unit),
    namespace: UNITS_NAMESPACE,
    labels: metadata.labels ?? {},
    addresses: addresses.filter(isAddress),
    ports: (spec.ports ?? []).flatMap(({ name, port, protocol }) => namedPort(name, port, protocol)),
  }
}

/** The text is untrusted, and nft would resolve anything but an address through DNS. */
const isAddress = (text: string): boolean => parseAddress(text) !== undefined

function namedPort(name: string | undefined, port: number, protocolName = 'TCP'): NamedPort[] {
  const protocol = protocolName.toLowerCase()
  const isValid = PROTOCOLS.has(protocol) && Number.isInteger(port) && port > 0 && port <= MAX_PORT
  return name && isValid ? [{ name, port, protocol }] : []
}

export function labelsOf(namespaces: readonly Readonly<Namespace>[]): Readonly<Record<string, Labels>> {
  return Object.fromEntries(namespaces.map(({ metadata }) => [metadata.name, metadata.labels ?? {}]))
}
