/** Users' changes to workloads. The object history has their authors, and shows whether a change is a rollback. */
import { Secret, Unit } from '../../../crds/index.ts'
import type { ApiObject, Kind } from '../../../crds/kind/kind.ts'
import { isComposeObject } from '../../../crds/kubernetes/compose-labels.ts'
import { specOf } from '../../../lib/domain/history/content.ts'
import { describeWorkloadChange, diffSpecs } from '../../../lib/domain/history/workload-changes.ts'
import { restartHash } from '../../../lib/domain/workloads/unit-hash.ts'
import { sameJson } from '../../../lib/encoding/same-json.ts'
import type { Change } from '../../registry/changes.ts'
import { type ObjectLocation, objectOf } from '../../registry/entry.ts'
import type { Stamp } from '../../registry/history/records.ts'
import { openTimeline } from '../../registry/history/timeline.ts'
import type { Registry } from '../../registry/registry.ts'
import { createRelatedLookup } from '../../registry/related-objects.ts'
import { classifyChange } from '../../user-events/user-actions.ts'
import type { Finding } from './detector.ts'

type Description = Pick<Finding, 'reason' | 'summary' | 'cause' | 'secretCause'>

/** A return to one of this many preceding revisions is a rollback. */
const ROLLBACK_DEPTH = 5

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
  const ref = { kind: kind.kind, group: kind.group, namespace: place.namespace, name: place.name }
  const common = { type: 'Deployment', object: ref, start: stamp.time, user: stamp.user } as const
  if (!entry) return [{ reason: 'Deleted', summary: 'was deleted', ...common }]
  if (!previous) return [{ reason: 'Created', summary: 'was created', ...common }]

  const before = objectOf(previous)
  const object = objectOf(entry)
  const edit = describeEdit(registry, kind, before, object)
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
function describeEdit(registry: Registry, kind: Kind, before: ApiObject, after: ApiObject): Description | undefined {
  const action = classifyChange({ kind, before, after }, diffSpecs(before, after))
  if (action === undefined) return undefined
  const cause = describeWorkloadChange(before, after)
  if (action.reason === 'Edited') {
    const related = createRelatedLookup(registry, after.metadata.namespace)
    const secretCause = isComposeObject(after)
      ? describeWorkloadChange(before, after, { findSecret: (name) => related.find(Secret, name) })
      : cause
    return { reason: 'Deployed', summary: 'was deployed', cause, ...(secretCause !== cause && { secretCause }) }
  }
  return { reason: action.reason, summary: `was ${action.verb}`, ...(action.reason === 'Scaled' && { cause }) }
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
