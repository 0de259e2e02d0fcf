/** Users' changes to workloads. The object history has their authors, and shows whether a change is a rollback. */
import { Unit } from '../../../crds/index.ts'
import type { ApiObject, Kind } from '../../../crds/kind/kind.ts'
import { isComposeObject } from '../../../crds/kubernetes/compose-labels.ts'
import { sameJson } from '../../../lib/encoding/same-json.ts'
import { specOf } from '../../../lib/history/content.ts'
import {
  diffFields,
  type FieldDifference,
  isShortValue,
  summarizeDifferences,
  withoutComposeCommands,
} from '../../../lib/history/field-differences.ts'
import { restartHash } from '../../../lib/workloads/unit-hash.ts'
import type { Change } from '../../registry/changes.ts'
import { type ObjectLocation, objectOf } from '../../registry/entry.ts'
import type { Stamp } from '../../registry/history/records.ts'
import { openTimeline } from '../../registry/history/timeline.ts'
import type { Registry } from '../../registry/registry.ts'
import { classifyChange } from '../../user-events/user-actions.ts'
import { type Finding, toRef } from './detector.ts'

type Description = Pick<Finding, 'reason' | 'summary' | 'cause'>

/** A return to one of this many preceding revisions is a rollback. */
const ROLLBACK_DEPTH = 5
const COMMON_PREFIXES = ['spec.', 'jobTemplate.spec.', 'template.', 'spec.', 'containers[0].']
/** The part of a Compose service from which each field of a pod or its container is generated. */
const COMPOSE_TERMS: Readonly<Record<string, readonly string[]>> = {
  'the command': ['command', 'args'],
  'the environment': ['env', 'envFrom'],
  'the health check': ['startupProbe', 'readinessProbe', 'livenessProbe'],
  'the mounts': ['volumes', 'volumeMounts'],
  'the ports': ['ports'],
  'the user or privileges': ['securityContext'],
  'the working directory': ['workingDir'],
}

/** Only an edit changes an object's stamp. Generated objects have none. */
export function isNewRevision({ previous, entry }: Change): boolean {
  return previous?.stamp !== entry?.stamp
}

export async function detectDeployment(registry: Registry, kind: Kind, change: Change): Promise<Finding[]> {
  const { previous, entry } = change
  const latest = entry ?? previous
  const stamp = findUserStamp(registry, kind, change)
  if (latest === undefined || stamp === undefined) return []
  const place = { kind, namespace: latest.namespace, name: latest.name }
  const object = objectOf(latest)
  const common = { type: 'Deployment', object: toRef(object), start: stamp.time, user: stamp.user } as const
  if (!entry) return [{ ...common, reason: 'Deleted', summary: 'was deleted' }]
  if (!previous) return [{ ...common, reason: 'Created', summary: 'was created' }]

  const before = objectOf(previous)
  const edit = describeEdit(kind, before, object)
  if (edit === undefined) return []
  const hasNewProgram = edit.reason === 'Deployed' && !sameJson(programOf(before), programOf(object))
  const isRollback =
    stamp.restored !== undefined || (hasNewProgram && (await ranEarlier(registry, place, stamp, object)))
  return [{ ...common, ...edit, ...(isRollback && { reason: 'RolledBack', summary: 'was rolled back' }) }]
}

/** The author and time of a change. Undefined if a controller made it. */
export function findUserStamp(registry: Registry, kind: Kind, { previous, entry }: Change): Stamp | undefined {
  const latest = entry ?? previous
  if (latest?.stamp === undefined) return undefined
  const { namespace, name } = latest
  const stamp = entry ? (JSON.parse(latest.stamp) as Stamp) : findDeletion(registry, { kind, namespace, name })
  return stamp?.automatic ? undefined : stamp
}

function findDeletion(registry: Registry, place: ObjectLocation): Stamp | undefined {
  const last = registry.history.storedRevisions(place).at(-1)
  return last?.action === 'Deleted' ? last : undefined
}

/** Undefined if only metadata changed. */
function describeEdit(kind: Kind, before: ApiObject, after: ApiObject): Description | undefined {
  const action = classifyChange({ kind, before, after }, diffSpecs(before, after))
  if (action === undefined) return undefined
  const differences = diffSpecs(keyVariablesByName(before), keyVariablesByName(after))
  const redacted = withoutComposeCommands(after, differences)
  const cause = isComposeObject(after) ? summarizeForCompose(redacted) : summarize(redacted)
  if (action.reason === 'Edited') return { reason: 'Deployed', summary: 'was deployed', cause }
  return { reason: action.reason, summary: `was ${action.verb}`, ...(action.reason === 'Scaled' && { cause }) }
}

function diffSpecs(before: ApiObject, after: ApiObject): FieldDifference[] {
  return diffFields({ before, after }).filter(({ field }) => field.startsWith('spec.'))
}

/** A difference is then `env.RELEASE` instead of `env[0].value`. */
function keyVariablesByName(workload: ApiObject): ApiObject {
  return JSON.parse(JSON.stringify(workload), (key, value: unknown) => {
    if (!['env', 'environment'].includes(key) || !Array.isArray(value)) return value
    return Object.fromEntries(value.map((variable) => [variable.name, JSON.stringify(variable)]))
  })
}

/** Hides the values of variables, which may be passwords. Annotations, such as checksums, are listed only on their own. */
export function summarize(differences: readonly FieldDifference[]): string {
  const significant = differences.filter(({ field }) => !field.includes('.annotations.'))
  const shown = (significant.length > 0 ? significant : differences).map((difference) => ({
    ...difference,
    field: shortenField(difference.field),
    isHidden: difference.isHidden === true || /\.(?:env|credentials|annotations)/.test(difference.field),
    ...(difference.field.endsWith('.image') && {
      before: shortenImage(difference.before),
      after: shortenImage(difference.after),
    }),
  }))
  return summarizeDifferences(shown, false)
}

/** `image web:1 → web:2; changed the command, the environment` */
function summarizeForCompose(differences: readonly FieldDifference[]): string {
  const terms = new Set(differences.flatMap((difference) => findComposeTerm(difference) ?? []))
  const others = differences.filter((each) => !findComposeTerm(each) && !each.field.includes('.annotations.'))
  const parts = [summarize(others), terms.size > 0 && `changed ${[...terms].sort().join(', ')}`]
  return parts.filter(Boolean).join('; ') || 'changed the configuration'
}

function findComposeTerm({ field }: FieldDifference): string | undefined {
  const [name = ''] = shortenField(field).split(/[.[]/)
  return Object.keys(COMPOSE_TERMS).find((term) => COMPOSE_TERMS[term]?.includes(name))
}

function shortenField(field: string): string {
  return COMMON_PREFIXES.reduce((rest, prefix) => (rest.startsWith(prefix) ? rest.slice(prefix.length) : rest), field)
}

/** A summary omits long values, so this drops the registry and abbreviates a digest. */
function shortenImage(image: unknown): unknown {
  if (typeof image !== 'string' || isShortValue(image)) return image
  return image.slice(image.lastIndexOf('/') + 1).replace(/[0-9a-f]{64}/, (digest) => digest.slice(0, 12))
}

/** What the workload runs, regardless of its size and of restarts. */
function programOf(workload: ApiObject): unknown {
  if (workload.kind === Unit.kind) return restartHash(workload as Unit)
  const { template, jobTemplate } = specOf(workload)
  return ((template ?? jobTemplate) as { readonly spec?: unknown } | undefined)?.spec
}

/** kubectl, Helm and Compose roll back with an ordinary write. */
async function ranEarlier(
  registry: Registry,
  place: ObjectLocation,
  stamp: Stamp,
  object: ApiObject,
): Promise<boolean> {
  try {
    const history = await openTimeline(registry, place)
    const earlier = history.stamps.filter(({ revision }) => revision < stamp.revision).slice(-ROLLBACK_DEPTH, -1)
    const entries = await Promise.all(earlier.map(({ revision }) => history.read(revision)))
    return entries.some((entry) => entry !== undefined && sameJson(programOf(objectOf(entry)), programOf(object)))
  } catch {
    return false // Without the history, the change is still listed as a deployment.
  }
}
