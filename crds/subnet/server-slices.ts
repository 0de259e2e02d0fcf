/**
 * The EndpointSlices through which agents and controllers discover the API servers: `default/flotilla`, plus
 * `default/flotilla-…` if servers use different ports. They belong to no Service, so users can still name one
 * `flotilla`.
 */
import type { Metadata } from '../kind/kind.ts'

export const SERVER_SLICES = 'flotilla'
/** The label on all slices that API servers write. */
export const WRITTEN_BY_SERVERS = { 'endpointslice.kubernetes.io/managed-by': 'api-server.flotilla.dev' } as const
export const SERVERS_SELECTOR = Object.entries(WRITTEN_BY_SERVERS)
  .map((label) => label.join('='))
  .join()

export function isWrittenByServers({ labels }: Pick<Metadata, 'labels'>): boolean {
  return Object.entries(WRITTEN_BY_SERVERS).every(([key, value]) => labels?.[key] === value)
}

export function isServerSlice(metadata: Pick<Metadata, 'namespace' | 'name' | 'labels'>): boolean {
  const { namespace, name } = metadata
  if (namespace !== 'default') return false
  return name === SERVER_SLICES || (isWrittenByServers(metadata) && name.startsWith(`${SERVER_SLICES}-`))
}
