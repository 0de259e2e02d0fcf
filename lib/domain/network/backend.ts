/** The backend that the root Subnet requests, and the one that stays in use while a switch to WireGuard waits. Pure. */
import { parseEnclosingRange, rangeText } from '../../../crds/subnet/ipv4-range.ts'
import type { Subnet } from '../../../crds/subnet/subnet.ts'

export type Backend = NonNullable<Subnet['spec']['backend']>

export const DEFAULT_WIREGUARD_PORT = 51_820
/** flannel's default. */
const DEFAULT_VXLAN_PORT = 8472

/** On the root: a `PendingSwitch` as JSON. The API server maintains it, and clients cannot change it. */
export const PENDING_SWITCH_ANNOTATION = 'flotilla.dev/pending-switch'
/** `"true"` on the root switches without waiting, and cuts off the machines that cannot follow. */
export const FORCE_ANNOTATION = 'flotilla.dev/force-wireguard'
/** On a lease: `formatBackend` of what its machine uses. An agent that does not set it ignores a pending switch. */
export const APPLIED_BACKEND_ANNOTATION = 'flotilla.dev/applied-backend'
/** On the root: comma-separated addresses and ranges that may send VXLAN packets without being in a lease. */
export const VXLAN_SOURCES_ANNOTATION = 'flotilla.dev/vxlan-sources'

export interface PendingSwitch {
  readonly from: Backend
  /** Also identifies the switch in the machines' checks. */
  readonly requestedAt: string
}

type Root = Pick<Subnet, 'metadata' | 'spec'>

export function requestedBackend({ spec }: Root): Backend {
  return spec.backend ?? { type: 'vxlan' }
}

export function activeBackend(root: Root): Backend {
  return readPendingSwitch(root)?.from ?? requestedBackend(root)
}

export function readPendingSwitch({ metadata, spec }: Root): PendingSwitch | undefined {
  const text = metadata.annotations?.[PENDING_SWITCH_ANNOTATION]
  if (text === undefined || spec.parent !== undefined || spec.backend?.type !== 'wireguard') return undefined
  try {
    const pending = JSON.parse(text) as PendingSwitch
    return pending.from.type ? pending : undefined
  } catch {
    return undefined // an older server stores any value
  }
}

/** In CIDR notation. Undefined if an item is invalid. */
export function readVxlanSources({ metadata }: Root): string[] | undefined {
  const items = metadata.annotations?.[VXLAN_SOURCES_ANNOTATION]?.split(/[\s,]/).filter(Boolean) ?? []
  const ranges = items.flatMap((item) => parseEnclosingRange(item.includes('/') ? item : `${item}/32`) ?? [])
  return ranges.length === items.length ? ranges.map((range) => rangeText(range)) : undefined
}

export function hasTunnel({ type }: Backend): boolean {
  return type === 'vxlan' || type === 'wireguard'
}

export function tunnelPort({ type, port }: Backend): number {
  return port ?? (type === 'wireguard' ? DEFAULT_WIREGUARD_PORT : DEFAULT_VXLAN_PORT)
}

export function usesPort(backend: Backend, port: number): boolean {
  return hasTunnel(backend) && tunnelPort(backend) === port
}

/** Such as `vxlan:8472` or `host-gw`. */
export function formatBackend(backend: Backend): string {
  return hasTunnel(backend) ? `${backend.type}:${tunnelPort(backend)}` : backend.type
}

/** Such as `vxlan on UDP port 8472 (not encrypted)`. */
export function describeBackend(backend: Backend): string {
  const port = hasTunnel(backend) ? ` on UDP port ${tunnelPort(backend)}` : ''
  return `${backend.type}${port} (${backend.type === 'wireguard' ? 'encrypted' : 'not encrypted'})`
}

export function formatCancelCommand(backend: Backend): string {
  return `flotilla network set ${backend.type}${backend.type === 'wireguard' ? ` --port ${tunnelPort(backend)}` : ''}`
}
