/**
 * The writer of a Unit must be allowed to read the Secrets that it references, because the unit can print them. This
 * applies to every change of its content or placement, even if another user added the reference. Starting, stopping and
 * scaling are exempt, because they reveal nothing.
 */
import { isDeepStrictEqual } from 'node:util'
import type { Identity } from '../../crds/access/identity.ts'
import type { Attributes, Decision } from './authorize.ts'

/** Units are cluster-scoped; their ConfigMaps and Secrets are in this namespace. */
export const SOURCES_NAMESPACE = 'default'

interface Reference {
  readonly name?: string
}

export interface UnitWithSources {
  readonly metadata?: { readonly annotations?: Record<string, string> }
  readonly spec?: {
    readonly machineName?: string
    readonly environment?: readonly { readonly configMapKeyRef?: Reference }[]
    readonly credentials?: readonly { readonly secretKeyRef?: Reference }[]
  }
  readonly status?: { readonly machineName?: string }
}

/** The referenced Secrets, in order and including duplicates. */
export function referencedSecrets({ spec }: UnitWithSources): readonly string[] {
  return (spec?.credentials ?? []).flatMap(({ secretKeyRef: ref }) => ref?.name ?? [])
}

export interface UnitWithSecrets {
  readonly metadata?: unknown
  readonly spec?: unknown
}

/** Returns the denial for the first Secret that `next` references and the caller cannot get, if any. */
export function checkSecretAccess(
  authorizer: { decide(identity: Identity, attributes: Attributes): Decision },
  identity: Identity,
  next: UnitWithSecrets,
  previous: UnitWithSecrets | undefined,
): string | undefined {
  const names = [...new Set(referencedSecrets(next as UnitWithSources))].sort()
  if (
    names.length === 0 ||
    (previous !== undefined && isDeepStrictEqual(specWithoutScale(next), specWithoutScale(previous)))
  )
    return undefined
  for (const name of names) {
    const secretRead = { verb: 'get', group: '', resource: 'secrets', namespace: SOURCES_NAMESPACE, name }
    const decision = authorizer.decide(identity, secretRead)
    if (!decision.allowed) return `a unit may name only Secrets that its writer may read: ${decision.reason}`
  }
  return undefined
}

function specWithoutScale({ spec }: UnitWithSecrets): object {
  const { desiredState: _state, replicas: _replicas, ...rest } = (spec ?? {}) as Record<string, unknown>
  return rest
}
