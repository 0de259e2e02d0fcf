/** Decides which Ingresses may use a host: those of the namespace that claimed it first. Pure. */
import { claimedHostsOf, readClaims, UNMATCHED, wildcardOf } from './claims.ts'
import type { Ingress } from './class.ts'

export interface Claimant {
  readonly key: string
  readonly namespace: string
  readonly ingress: Ingress
  readonly sharedWith: readonly string[]
}

export interface Claim<C extends Claimant> {
  readonly host: string
  readonly claimant: C
  /** The Ingress of another namespace that owns the host. Undefined if the claim is granted. */
  readonly lostTo: C | undefined
}

/** Returns all claims, oldest first. A wildcard also owns the hosts that it matches, unless they were claimed before it. */
export function decideClaims<C extends Claimant>(claimants: readonly C[]): Claim<C>[] {
  const holders = new Map<string, C[]>()
  return claimsByAge(claimants).map(({ host, claimant }) => {
    const held = holders.get(host) ?? holders.get(wildcardOf(host) ?? host) ?? []
    const [owner] = held
    const isShared = ({ namespace, sharedWith }: C) =>
      namespace === owner?.namespace && (sharedWith.includes(claimant.namespace) || sharedWith.includes('*'))
    if (owner && owner.namespace !== claimant.namespace && !held.some(isShared))
      return { host, claimant, lostTo: owner }
    const granted = holders.get(host) ?? [...held]
    granted.push(claimant)
    holders.set(host, granted)
    return { host, claimant, lostTo: undefined }
  })
}

function claimsByAge<C extends Claimant>(claimants: readonly C[]) {
  const claims = claimants.flatMap((claimant) => {
    const { ingress, key } = claimant
    const times = readClaims(ingress)
    return claimedHostsOf(ingress).map((host) => {
      // An Ingress without rules exists to be the fleet's default backend, so it precedes those that also have rules.
      const rank = host === UNMATCHED && ingress.spec?.rules?.length ? 1 : 0
      // A claim that the API server has not recorded yet sorts last.
      const time = times.get(host) ?? `~${ingress.metadata.creationTimestamp}`
      return { host, claimant, order: `${rank} ${time} ${key}` }
    })
  })
  return claims.sort((a, b) => (a.order === b.order ? 0 : a.order < b.order ? -1 : 1))
}
