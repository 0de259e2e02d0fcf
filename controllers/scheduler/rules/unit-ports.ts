import { createRule, type Host, type PlacementRequest, type Rule } from './rule.ts'

/**
 * A unit avoids the machines on which another unit declares one of its ports. This is no filter, because units can
 * share a port: with SO_REUSEPORT, on different addresses, or as a socket and its service.
 */
export const unitPorts: Rule<readonly string[]> = createRule({
  name: 'unitPorts',
  isMachineOnly: false,
  requiredDuringExecution: false,
  constraint: ({ spec }) => spec.ports?.map(({ port, protocol }) => `${port}/${protocol}`),
  score: (ports, request) => {
    if (!ports?.length) return undefined
    return (host) => (hasConflict(request, host) ? 1 : 0)
  },
  cacheHints: { minScore: () => 0 },
})

function sharesPort(one: PlacementRequest, other: PlacementRequest): boolean {
  const ports = unitPorts.constraintOf(one) ?? []
  return ports.some((port) => unitPorts.constraintOf(other)?.includes(port))
}

function hasConflict(request: PlacementRequest, host: Host): boolean {
  for (const other of host.requests) if (other.name !== request.name && sharesPort(request, other)) return true
  return false
}
