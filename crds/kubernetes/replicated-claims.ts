/**
 * The annotations with which a StatefulSet declares that its members replicate one data set, and the names of the members'
 * claims. Without the declaration, the claims may be shards. Pure.
 */

import { CLAIMS_ANNOTATION, PRIMARY_ANNOTATION } from '../keys/backups.ts'
import type { ApiObject, Metadata, Violation } from '../kind/kind.ts'
import { recordsAt } from '../kind/record.ts'
import { type LabelSelector, matchesLabels, parseRequirements, SelectorError } from './selector-syntax.ts'
import { optionalOneOf } from './shared/violations.ts'

const REPLICAS = 'replicas'

/** The values that Patroni, Spilo and common Redis charts give to a label such as `role`. */
const PRIMARY_ROLES = ['master', 'primary', 'leader']

interface Named {
  readonly metadata: Readonly<Metadata>
}

/** A StatefulSet. Other workloads have no claim templates, and so own no claims. */
export interface ClaimOwner extends Named {
  readonly spec?: unknown
}

export interface ClaimName {
  readonly namespace?: string | undefined
  readonly name: string
}

/** The place of a claim in its StatefulSet. */
export interface Membership<Owner extends ClaimOwner = ClaimOwner> {
  readonly set: Owner
  /** The name of the claim template. */
  readonly template: string
  readonly ordinal: number
}

export function declaresReplicas({ metadata }: Named): boolean {
  return metadata.annotations?.[CLAIMS_ANNOTATION] === REPLICAS
}

export function formatDeclareCommand({ metadata }: Named): string {
  return `kubectl annotate statefulset/${metadata.name} -n ${metadata.namespace} ${CLAIMS_ANNOTATION}=${REPLICAS}`
}

export function listClaimTemplates({ spec }: ClaimOwner): string[] {
  return recordsAt(spec, 'volumeClaimTemplates').map(({ metadata }) => (metadata as Metadata | undefined)?.name ?? '')
}

export function memberPodName({ set, ordinal }: Omit<Membership, 'template'>): string {
  return `${set.metadata.name}-${ordinal}`
}

export function memberClaimName(member: Membership): string {
  return `${member.template}-${memberPodName(member)}`
}

/** Also finds a set that does not declare replicas, and an ordinal that the set is not scaled to. */
export function findMembership<Owner extends ClaimOwner>(
  { namespace, name }: ClaimName,
  sets: readonly Owner[],
): Membership<Owner> | undefined {
  const ordinal = Number(name.slice(name.lastIndexOf('-') + 1))
  if (!Number.isInteger(ordinal)) return undefined
  for (const set of sets) {
    if (set.metadata.namespace !== namespace) continue
    const template = listClaimTemplates(set).find((each) => memberClaimName({ set, template: each, ordinal }) === name)
    if (template !== undefined) return { set, template, ordinal }
  }
  return undefined
}

/** As `findMembership`, but only in a set that declares replicas. */
export function findReplicaMembership<Owner extends ClaimOwner>(
  claim: ClaimName,
  sets: readonly Owner[],
): Membership<Owner> | undefined {
  return findMembership(claim, sets.filter(declaresReplicas))
}

/** The claims that the other members have from the same template, including members that were scaled away. */
export function listSiblingClaims<Claim extends Named>(member: Membership, claims: readonly Claim[]): Claim[] {
  return claims.filter(({ metadata }) => {
    const other = findMembership(metadata, [member.set])
    return other?.template === member.template && other.ordinal !== member.ordinal
  })
}

/** Without the annotation, a conventional role label identifies the primary. */
export function isPrimary(set: Named, { metadata: { labels = {} } }: Named): boolean {
  const selector = parsePrimary(set.metadata.annotations?.[PRIMARY_ANNOTATION] ?? '')
  if (selector) return matchesLabels(selector, labels)
  return Object.entries(labels).some(([key, value]) => key.endsWith('role') && PRIMARY_ROLES.includes(value))
}

/** Undefined if the selector is empty or invalid. Older servers stored the annotation without checking it. */
function parsePrimary(text: string): LabelSelector | undefined {
  try {
    const selector = parseRequirements(text)
    return selector.length > 0 ? selector : undefined
  } catch (error) {
    if (error instanceof SelectorError) return undefined
    throw error
  }
}

export function checkReplicaAnnotations(set: ApiObject): Violation[] {
  const { [CLAIMS_ANNOTATION]: claims, [PRIMARY_ANNOTATION]: primary } = set.metadata.annotations ?? {}
  const claimsPath = ['metadata', 'annotations', CLAIMS_ANNOTATION]
  const primaryPath = ['metadata', 'annotations', PRIMARY_ANNOTATION]
  const violations = optionalOneOf(claimsPath, claims, [REPLICAS])
  if (declaresReplicas(set) && listClaimTemplates(set).length === 0)
    violations.push({ path: claimsPath, message: 'requires spec.volumeClaimTemplates' })
  if (primary === undefined) return violations

  if (claims === undefined)
    violations.push({ path: primaryPath, message: `requires the annotation ${CLAIMS_ANNOTATION}=${REPLICAS}` })
  if (parsePrimary(primary) === undefined)
    violations.push({ path: primaryPath, message: 'must be a label selector, such as role=master' })
  return violations
}
