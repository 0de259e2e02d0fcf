/** Decides how long a change to a Service's endpoints may wait for further ones while the API server is busy. Pure. */
import type { EndpointSlice, Service } from '../../crds/kubernetes/index.ts'
import type { Backend } from './backends.ts'

export const BATCH_MS = 3_000
/** For a new endpoint that may be the only one that a client can reach. */
export const FIRST_ENDPOINT_BATCH_MS = 200

/** A change that may take traffic away from an endpoint is never delayed, because that would cost requests. */
export function maxBatchDelayMs(
  { spec }: Readonly<Service>,
  slices: readonly Readonly<EndpointSlice>[],
  backends: readonly Backend[],
): number {
  const listed = slices.flatMap(({ endpoints, ports = [] }) => endpoints.map((endpoint) => ({ endpoint, ports })))
  const listedReady = readyTargets(listed)
  const ready = new Set(readyTargets(backends))
  if (listedReady.some((target) => !ready.has(target))) return 0
  // An agent stops a Service's only endpoint without draining it, so it must learn of a replacement first.
  if (listedReady.length === 1 && ready.size > 1) return 0
  const fallbacks = listed.filter(({ endpoint: { conditions } }) => conditions?.serving && !conditions.ready)
  // An isolated machine keeps using its own withdrawn endpoints.
  if (fallbacks.some(({ endpoint }) => !endpoint.conditions?.terminating)) return 0
  const isLocal = spec.internalTrafficPolicy === 'Local' || spec.externalTrafficPolicy === 'Local'
  if (listedReady.length > 0 && !isLocal) return BATCH_MS
  // A proxy that has no ready endpoint to choose from uses the terminating ones that still serve.
  if (fallbacks.length > 0) return 0
  return ready.size > 0 ? FIRST_ENDPOINT_BATCH_MS : BATCH_MS
}

/** Identifies each ready backend by its addresses and ports. */
function readyTargets(backends: readonly Backend[]): string[] {
  return backends
    .filter(({ endpoint }) => endpoint.conditions?.ready)
    .map(({ endpoint, ports }) => `${endpoint.addresses} ${ports.map(({ name, port }) => `${name}:${port}`)}`)
}
