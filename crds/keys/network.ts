/** The keys of the pod network, Services and network policies. */
import { annotation, type KeyDeclaration, label } from './declaration.ts'

export const SERVICE_ALIASES = 'flotilla.dev/aliases'
export const ALL_PORTS = 'flotilla.dev/all-ports'
export const PORT_CLAIMS = 'flotilla.dev/port-claims'
export const ALLOWED_PORTS = 'flotilla.dev/allowed-ports'
export const SERVICE_CIDR_ANNOTATION = 'flotilla.dev/service-cidr'
export const ALLOW_OVERLAP_ANNOTATION = 'flotilla.dev/allow-service-range-overlap'
export const HOST_ADDRESSES = 'flotilla.dev/host-addresses'
export const BOOT_ANNOTATION = 'flotilla.dev/boot'
/** An agent that does not set it ignores a pending switch. */
export const APPLIED_BACKEND = 'flotilla.dev/applied-backend'
/** Agents before version 0.3 do not set it. */
export const WIREGUARD_SUPPORT = 'flotilla.dev/wireguard'
export const PENDING_SWITCH_ANNOTATION = 'flotilla.dev/pending-switch'
export const FORCE_WIREGUARD = 'flotilla.dev/force-wireguard'
export const ROTATE_KEY_ANNOTATION = 'flotilla.dev/rotate-key'
export const VXLAN_SOURCES_ANNOTATION = 'flotilla.dev/vxlan-sources'
export const ISOLATION_LABEL = 'flotilla.dev/isolation'

export function declareNetworkKeys(): KeyDeclaration[] {
  return [
    annotation(
      SERVICE_ALIASES,
      { on: ['Service'], writers: ['user', 'command'], value: 'list', undo: 'restore', isPublic: true },
      'Additional DNS names within the namespace, which may contain `_` and dots.',
    ),
    annotation(
      ALL_PORTS,
      { on: ['Service'], writers: ['user', 'command'], value: 'boolean', undo: 'restore', isPublic: true },
      'The cluster IP forwards every port and protocol unchanged, so the Service needs no `ports`.',
    ),
    annotation(
      PORT_CLAIMS,
      { on: ['Service'], writers: ['server'], value: 'json', undo: 'forget', isPublic: true },
      "When the Service claimed each port of the machines or of an external IP, and which claims are an administrator's.",
    ),
    annotation(
      ALLOWED_PORTS,
      { on: ['Namespace'], writers: ['user'], value: 'list', undo: 'restore', isPublic: true },
      'The reserved ports and external IPs that the namespace may use, such as `80,53/UDP,192.0.2.9`.',
    ),
    annotation(
      SERVICE_CIDR_ANNOTATION,
      { on: ['Service'], writers: ['server'], value: 'text', undo: 'restore' },
      'On the Service `kubernetes`: the range of cluster IPs.',
    ),
    annotation(
      ALLOW_OVERLAP_ANNOTATION,
      { on: ['Machine'], writers: ['user'], value: 'boolean', undo: 'restore', isPublic: true },
      'Accepts that a network of the machine overlaps the range of cluster IPs.',
    ),
    annotation(
      HOST_ADDRESSES,
      { on: ['Subnet'], writers: ['agent'], value: 'list', undo: 'restore' },
      "On a lease: the machine's own addresses within the range of cluster IPs.",
    ),
    annotation(
      BOOT_ANNOTATION,
      { on: ['Subnet'], writers: ['agent'], value: 'text', undo: 'restore' },
      "On a lease: an identifier of the machine's boot and its time, separated by a space.",
    ),
    annotation(
      APPLIED_BACKEND,
      { on: ['Subnet'], writers: ['agent'], value: 'text', undo: 'restore' },
      'On a lease: the backend that the machine uses, such as `vxlan:8472`.',
    ),
    annotation(
      WIREGUARD_SUPPORT,
      { on: ['Subnet'], writers: ['agent'], value: 'text', undo: 'restore' },
      'On a lease: `ready`, or why the machine cannot use WireGuard.',
    ),
    annotation(
      PENDING_SWITCH_ANNOTATION,
      { on: ['Subnet'], writers: ['server', 'controller'], value: 'json', undo: 'forget' },
      'On the root: the backend that stays in use while a switch to WireGuard waits for the machines.',
    ),
    annotation(
      FORCE_WIREGUARD,
      { on: ['Subnet'], writers: ['user', 'command'], value: 'boolean', undo: 'restore', isPublic: true },
      'On the root: switches to WireGuard without waiting, and cuts off the machines that cannot follow.',
    ),
    annotation(
      ROTATE_KEY_ANNOTATION,
      { on: ['Subnet'], writers: ['user'], value: 'text', undo: 'restore', isPublic: true },
      "Any change replaces the WireGuard key of a lease's machine or, on the root, the keys of all machines.",
    ),
    annotation(
      VXLAN_SOURCES_ANNOTATION,
      { on: ['Subnet'], writers: ['user'], value: 'list', undo: 'restore', isPublic: true },
      'On the root: addresses and ranges that may send VXLAN packets without being in a lease.',
    ),
    label(
      ISOLATION_LABEL,
      { on: ['NetworkPolicy'], writers: ['command', 'controller'], value: ['true', 'proxies'] },
      'Marks the policies of `flotilla set isolation`, and those that admit the ingress proxies.',
    ),
  ]
}
