/** The backend that the root Subnet requests, and the one that stays in use while a switch to WireGuard waits. Pure. */

import type { PendingSwitch } from '../../../crds/keys/json/guards.ts'
import { PendingSwitchJson } from '../../../crds/keys/json/guards.ts'
import { VXLAN_SOURCES_ANNOTATION } from '../../../crds/keys/network.ts'
import { parseEnclosingRange, rangeText } from '../../../crds/subnet/ipv4-range.ts'
import type { Subnet } from '../../../crds/subnet/subnet.ts'

export type Backend = NonNullable<Subnet['spec']['backend']>

export const DEFAULT_WIREGUARD_PORT = 51_820
/** flannel's default. */
const DEFAULT_VXLAN_PORT = 8472

type Root = Pick<Subnet, 'metadata' | 'spec'>

export function requestedBackend({ spec }: Root): Backend {
  return spec.backend ?? { type: 'vxlan' }
}

export function activeBackend(root: Root): Backend {
  return readPendingSwitch(root)?.from ?? requestedBackend(root)
}

export function readPendingSwitch({ metadata, spec }: Root): PendingSwitch | undefined {
  const isForWireGuard = spec.parent === undefined && spec.backend?.type === 'wireguard'
  return isForWireGuard ? PendingSwitchJson.read({ metadata }) : undefined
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
