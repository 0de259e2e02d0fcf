/**
 * Decides which Service gets a port that several want: the one that claimed it first. A Service's age cannot decide,
 * because an old Service can be edited to name any port. The API server records the claims in an annotation. Pure.
 */

import { PortClaimsJson } from '../../../crds/keys/json/guards.ts'
import type { Service } from '../../../crds/kubernetes/service.ts'
import { opensLoadBalancerPorts } from '../network/load-balancer.ts'

/** The key in the annotation that lists the claims of administrators, which may take reserved ports. */
const PRIVILEGED = 'privileged'

type Claimant = Readonly<Pick<Service, 'metadata' | 'spec'>>

interface Port {
  readonly port: number
  readonly protocol?: string
}

/** Returns `80/TCP` for a port of all machines, or `192.0.2.1:80/TCP` for a port of one external IP. */
export function formatClaim({ port, protocol = 'TCP' }: Port, externalIP?: string): string {
  const claim = `${port}/${protocol.toUpperCase()}`
  return externalIP === undefined ? claim : `${externalIP}:${claim}`
}

/** Returns the annotation's value, if it needs one. Ignores the annotation of `service`, which a client wrote. */
export function recordPortClaims(
  service: Claimant,
  previous: Claimant | undefined,
  now: Date,
  isPrivileged = false,
): string | undefined {
  const existing = new Set(previous ? listClaims(previous) : [])
  const recorded = previous ? readRecord(previous) : {}
  const entries = listClaims(service)
    .toSorted()
    .map((claim) => [claim, existing.has(claim) ? recorded[claim] : now.toISOString()])
    .filter(([, time]) => time !== undefined)
  const inherited = new Set(previous ? readPrivilegedClaims(previous) : [])
  const privileged = listClaims(service).filter((claim) => (existing.has(claim) ? inherited.has(claim) : isPrivileged))
  if (privileged.length > 0) entries.push([PRIVILEGED, privileged.toSorted()])
  return entries.length > 0 ? JSON.stringify(Object.fromEntries(entries)) : undefined
}

export function readPrivilegedClaims(service: Claimant): string[] {
  const claims = readRecord(service)[PRIVILEGED]
  return Array.isArray(claims) ? claims : []
}

/**
 * Returns when the Service made the first of `claims`, or Infinity if it has none of them. A claim without a record
 * dates from the Service's creation.
 */
export function findClaimTimeMs(service: Claimant, claims: readonly string[]): number {
  const recorded = readRecord(service)
  const createdMs = Date.parse(service.metadata.creationTimestamp ?? '') || 0
  const own = [...listClaims(service), ...listNodePorts(service)].filter((claim) => claims.includes(claim))
  return Math.min(...own.map((claim) => Date.parse(String(recorded[claim])) || createdMs))
}

/** Orders Services that want the same address and port through any of `claims`. The first gets it. */
export function comparePortClaims(a: Claimant, b: Claimant, claims: readonly string[]): number {
  return findClaimTimeMs(a, claims) - findClaimTimeMs(b, claims) || compareAge(a, b)
}

function compareAge(a: Claimant, b: Claimant): number {
  const fields = ['creationTimestamp', 'name', 'namespace'] as const
  const field = fields.find((each) => a.metadata[each] !== b.metadata[each])
  if (field === undefined) return 0
  return String(a.metadata[field]) < String(b.metadata[field]) ? -1 : 1
}

function listClaims({ spec }: Claimant): string[] {
  return (spec.ports ?? []).flatMap((port) => [
    ...(opensLoadBalancerPorts(spec) ? [formatClaim(port)] : []),
    ...(spec.externalIPs ?? []).map((address) => formatClaim(port, address)),
  ])
}

/** Node ports are allocated after admission, so they have no record. */
function listNodePorts({ spec }: Claimant): string[] {
  return (spec.ports ?? []).flatMap(({ nodePort, protocol }) =>
    nodePort ? formatClaim({ port: nodePort, protocol }) : [],
  )
}

function readRecord(service: Claimant): Record<string, unknown> {
  return PortClaimsJson.read(service) ?? {}
}
