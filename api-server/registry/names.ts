/**
 * Validation of names, labels, annotations, owner references and finalizers for all kinds, with Kubernetes' messages.
 */

import type { Kind, Metadata, OwnerReference } from '../../crds/kind/kind.ts'
import { checkLabelValue, checkQualifiedName, checkSubdomain } from '../../crds/kubernetes/shared/names.ts'
import { type Cause, invalidValue } from './errors.ts'

export { checkLabelValue, checkQualifiedName, checkSubdomain }

const MAX_NAME_LENGTH = 253
const MAX_ANNOTATIONS_BYTES = 256 * 1024

/** Validates a decoded path segment. Keeps `..`, `%00` and double encoding out of store keys. */
export function checkPathSegment(name: string): string | undefined {
  if (name.length <= MAX_NAME_LENGTH && /^\w[\w.-]*$/.test(name)) return undefined
  if (name === '.' || name === '..') return `may not be '${name}'`
  if (name.includes('/')) return "may not contain '/'"
  if (name.includes('%')) return "may not contain '%'"
  // biome-ignore lint/suspicious/noControlCharactersInRegex: it detects control characters
  if (/[\u0000-\u001f\u007f]/.test(name)) return 'may not contain control characters'
  return Buffer.byteLength(name) > MAX_NAME_LENGTH ? 'must be no more than 253 bytes' : undefined
}

export function checkMetadata(kind: Kind, metadata: Metadata, previous?: Metadata): Cause[] {
  return [
    ...(previous === undefined ? checkPrefix(kind, metadata) : []),
    ...checkName(kind, metadata),
    ...(metadata.labels ? checkLabels(metadata.labels) : []),
    ...(metadata.annotations ? checkAnnotations(metadata.annotations) : []),
    ...(metadata.ownerReferences ? checkOwners(metadata.ownerReferences) : []),
    ...(metadata.finalizers ? checkFinalizers(metadata.finalizers) : []),
    ...(requiresQualifiedFinalizers(kind)
      ? unqualifiedFinalizers(metadata, previous).map(unqualifiedFinalizerCause)
      : []),
  ]
}

/** Skips Flotilla's kinds, some of which require a name suffix that a prefix cannot have. */
function checkPrefix(kind: Kind, { generateName }: Metadata): Cause[] {
  if (!generateName || !(kind.builtIn || kind.structure)) return []
  const problem = (kind.checkName ?? checkSubdomain)(generateName.replace(/.-$/, 'a'))
  return problem === undefined ? [] : [invalidValue('metadata.generateName', generateName, problem)]
}

function checkName(kind: Kind, { name }: Metadata): Cause[] {
  if (typeof name !== 'string' || name === '')
    return [
      {
        reason: 'FieldValueRequired',
        message: 'Required value: name or generateName is required',
        field: 'metadata.name',
      },
    ]
  const problem = checkPathSegment(name) ?? (kind.checkName ?? checkSubdomain)(name)
  return problem === undefined ? [] : [invalidValue('metadata.name', name, problem)]
}

function checkLabels(labels: Readonly<Record<string, string>>): Cause[] {
  const causes: Cause[] = []
  for (const key in labels) {
    const value = labels[key] ?? ''
    for (const why of checkQualifiedName(key)) causes.push(invalidValue('metadata.labels', key, why))
    for (const why of checkLabelValue(value)) causes.push(invalidValue('metadata.labels', value, why))
  }
  return causes
}

function checkAnnotations(annotations: Readonly<Record<string, string>>): Cause[] {
  const entries = Object.entries(annotations)
  const bytes = entries.reduce((sum, [key, value]) => sum + Buffer.byteLength(key) + Buffer.byteLength(value), 0)
  const causes = entries.flatMap(([key]) =>
    checkQualifiedName(key.toLowerCase()).map((why) => invalidValue('metadata.annotations', key, why)),
  )
  if (bytes > MAX_ANNOTATIONS_BYTES)
    causes.push({
      reason: 'FieldValueTooLong',
      message: `Too long: may not be more than ${MAX_ANNOTATIONS_BYTES} bytes`,
      field: 'metadata.annotations',
    })
  return causes
}

/** At most one owner may be the controller. Events are short-lived and cannot be owners. */
function checkOwners(owners: readonly OwnerReference[]): Cause[] {
  const field = 'metadata.ownerReferences'
  const causes = owners
    .filter(({ apiVersion, kind }) => apiVersion === 'v1' && kind === 'Event')
    .map((owner) => invalidValue(field, owner, '/v1, Kind=Event is disallowed from being an owner'))
  const shown = ({ kind, name }: OwnerReference) => `${kind}/${name}`
  const [first, ...others] = owners.filter(({ controller }) => controller === true)
  if (first === undefined) return causes
  const why = (other: OwnerReference) =>
    `Only one reference can have Controller set to true. Found "true" in references for ${shown(first)} and ${shown(other)}`
  return [...causes, ...others.map((other) => invalidValue(field, owners, why(other)))]
}

/** Removes duplicate owner references and returns the warning for them. */
export function dropDuplicateOwners(metadata: Metadata): string[] {
  const { ownerReferences: owners } = metadata
  if (!owners || owners.length < 2) return []
  const seen = new Set<string>()
  const repeated = new Set<string>()
  const kept = owners.filter(({ uid }) => {
    if (seen.has(uid)) repeated.add(uid)
    const isFirst = !seen.has(uid)
    seen.add(uid)
    return isFirst
  })
  if (repeated.size === 0) return []
  metadata.ownerReferences = kept
  return [
    `.metadata.ownerReferences contains duplicate entries, kept once; duplicate UID(s): ${[...repeated].join(', ').slice(0, 200)}`,
  ]
}

function checkFinalizers(finalizers: readonly string[]): Cause[] {
  const field = 'metadata.finalizers'
  const causes = finalizers.flatMap((name) => checkQualifiedName(name).map((why) => invalidValue(field, name, why)))
  if (finalizers.includes('orphan') && finalizers.includes('foregroundDeletion'))
    causes.push(invalidValue(field, finalizers, 'finalizer orphan and foregroundDeletion cannot be both set'))
  return causes
}

const STANDARD_FINALIZERS = ['kubernetes', 'orphan', 'foregroundDeletion']

/** Finalizers without a domain, with their indexes. Those already on the object are tolerated. */
function unqualifiedFinalizers(
  { finalizers }: Metadata,
  previous: Metadata | undefined,
): (readonly [string, number])[] {
  if (!finalizers) return []
  const known = new Set([...STANDARD_FINALIZERS, ...(previous?.finalizers ?? [])])
  return finalizers.flatMap((name, at) => (name.includes('/') || known.has(name) ? [] : [[name, at] as const]))
}

/** The apiextensions.k8s.io group is exempt. */
function requiresQualifiedFinalizers({ builtIn, group }: Kind): boolean {
  return builtIn === true && group !== 'apiextensions.k8s.io'
}

function unqualifiedFinalizerCause([name, at]: readonly [string, number]): Cause {
  const why = 'name is neither a standard finalizer name nor is it fully qualified'
  return invalidValue(`metadata.finalizers[${at}]`, name, why)
}

/** As in Kubernetes, unqualified finalizers are an error on built-in kinds and a warning on others. */
export function finalizerWarnings(kind: Kind, metadata: Metadata, previous: Metadata | undefined): string[] {
  if (kind.builtIn) return []
  return unqualifiedFinalizers(metadata, previous).map(
    ([name]) =>
      `metadata.finalizers: "${name}": prefer a domain-qualified finalizer name including a path (/) to avoid accidental conflicts with other finalizer writers`,
  )
}

const SUFFIX_ALPHABET = 'bcdfghjklmnpqrstvwxz2456789'

/** The length limit of label values, host names and namespaces. */
const MAX_GENERATED_LENGTH = 63

/** Truncates `prefix` if needed and appends a random suffix; `random` yields 0 ≤ x < 1. */
export function generateObjectName(prefix: string, random: () => number = Math.random): string {
  const suffix = Array.from({ length: 5 }, () => SUFFIX_ALPHABET[Math.floor(random() * SUFFIX_ALPHABET.length)])
  return prefix.slice(0, MAX_GENERATED_LENGTH - 5) + suffix.join('')
}
