/** Reads, dry-runs and saves the edited object. Only the changed fields are sent. */
import type { ApiObject } from '../../../../crds/kind/kind.ts'
import { retryOnConflict, withResourceVersion } from '../../../../lib/client/conflicts.ts'
import { discover, objectPath, type ResourceType } from '../../../../lib/client/resources.ts'
import { equalsIgnoringNulls } from '../../../../lib/encoding/json.ts'
import { requests } from '../data/api.ts'
import { qualifiedPlural } from '../hrefs.ts'
import { type Conflict, changesBetween, conflictsOf, editableFields } from './changes.ts'

export interface Target {
  readonly type: ResourceType
  readonly path: string
}

/**
 * Resolves `['units.flotilla.dev', 'web.service']` or `['services', 'default', 'web']`. Throws if the kind is unknown.
 */
export async function targetOf([kind = '', ...names]: readonly string[]): Promise<Target> {
  const types = await discover(requests)
  const type = types.find((type) => qualifiedPlural(type) === kind)
  if (type === undefined) throw new Error(`the server has no kind "${kind}"`)
  const [name = '', namespace] = names.toReversed()
  return { type, path: objectPath(type, name, namespace) }
}

export async function read({ path }: Target): Promise<ApiObject> {
  return (await requests.request('GET', path)).value as ApiObject
}

export interface DryRunOutcome {
  readonly before: ApiObject
  readonly after: ApiObject
  readonly warnings: readonly string[]
  readonly conflicts: readonly Conflict[]
}

const MERGE_PATCH = 'application/merge-patch+json'

/** Returns undefined if nothing changed. `base` is the object as it was loaded into the editor. */
export async function dryRunEdit(
  target: Target,
  base: ApiObject,
  wanted: ApiObject,
): Promise<DryRunOutcome | undefined> {
  const patch = changesBetween(editableFields(base), wanted)
  if (patch === undefined) return undefined
  const now = await read(target)
  const { value, warnings } = await requests.request('PATCH', target.path, {
    query: { dryRun: 'All', fieldValidation: 'Strict' },
    contentType: MERGE_PATCH,
    body: patch,
  })
  const conflicts = conflictsOf(patch, editableFields(base), editableFields(now))
  return { before: now, after: value as ApiObject, warnings, conflicts }
}

const MAX_ATTEMPTS = 5

/** Uses a resourceVersion precondition. Returns undefined if there are conflicts other than those in `accepted`. */
export async function save(
  target: Target,
  base: ApiObject,
  wanted: ApiObject,
  accepted: readonly Conflict[],
): Promise<ApiObject | undefined> {
  const patch = changesBetween(editableFields(base), wanted) ?? {}
  return await retryOnConflict(MAX_ATTEMPTS, async () => {
    const now = await read(target)
    const conflictingFields = conflictsOf(patch, editableFields(base), editableFields(now)).filter(
      (one) => !accepted.some(({ field, theirs }) => field === one.field && equalsIgnoringNulls(theirs, one.theirs)),
    )
    if (conflictingFields.length > 0) return undefined
    const body = withResourceVersion(patch, now.metadata.resourceVersion)
    const query = { fieldValidation: 'Strict' }
    const { value } = await requests.request('PATCH', target.path, { query, contentType: MERGE_PATCH, body })
    return value as ApiObject
  })
}
