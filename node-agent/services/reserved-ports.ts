/**
 * Keeps a Service off the port of a host service or Ingress proxy that is not running. Admission cannot do that for a
 * Service that is older than the host service, or than the machine. Pure.
 */
import type { Service } from '../../crds/kubernetes/index.ts'
import { INGRESS_PORTS } from '../../lib/domain/ingress/class.ts'
import { isWaitingForProxy } from '../../lib/domain/network/load-balancer.ts'
import { isWildcard } from '../../lib/domain/ports/bindings.ts'
import { findClaimTimeMs, formatClaim, readPrivilegedClaims } from '../../lib/domain/ports/claims.ts'
import type { ListensAt, ReservedPorts } from './endpoints.ts'

/** Treats a reserved socket as listening, unless an administrator has given its port to the Service. */
export function withReservedPorts(
  listensAt: ListensAt,
  service: Readonly<Service>,
  reserved: ReservedPorts | undefined,
): ListensAt {
  if (reserved === undefined) return listensAt
  return (protocol, port, address) => {
    const claim = formatClaim({ protocol, port })
    const isReserved = reserved.sockets.some(
      (socket) => formatClaim(socket) === claim && (isWildcard(socket.address) || socket.address === address),
    )
    if (!isReserved && !isReservedForProxy(claim, service, reserved)) return listensAt(protocol, port, address)
    const ofNamespace = reserved.allowed.find(({ namespace }) => namespace === service.metadata.namespace)
    const granted = [...(ofNamespace?.ports ?? []), ...readPrivilegedClaims(service)]
    const isGranted = granted.includes(claim) || granted.includes(formatClaim({ protocol, port }, address))
    return isGranted ? listensAt(protocol, port, address) : address
  }
}

/**
 * A Service that waits for the proxy's ports does not gain them on a machine that joins later. On an older machine
 * without the proxy, it is the existing holder. An excluded machine has no proxy to reserve them for.
 */
function isReservedForProxy(claim: string, service: Readonly<Service>, reserved: ReservedPorts): boolean {
  const { joinedAt, isProxyExcluded } = reserved
  const isProxyPort = INGRESS_PORTS.some((port) => formatClaim({ port }) === claim)
  if (!isProxyPort || isProxyExcluded || !isWaitingForProxy(service)) return false
  return joinedAt === undefined || Date.parse(joinedAt) >= findClaimTimeMs(service, [claim])
}
