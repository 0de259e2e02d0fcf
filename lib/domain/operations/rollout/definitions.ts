/**
 * A changed CustomResourceDefinition changes its objects too: the server prunes and defaults them when it serves them,
 * and stores the result with the next write. A revert therefore needs them as they were under the previous definition.
 */

import type { JsonSchema } from '../../../../crds/kind/json-schema.ts'
import type { ApiObject } from '../../../../crds/kind/kind.ts'
import { recordAt, recordsAt } from '../../../../crds/kind/record.ts'
import { discover, type ResourceType } from '../../../client/resources.ts'
import { cloneJson } from '../../../encoding/clone-json.ts'
import { equalsIgnoringNulls } from '../../../encoding/json.ts'
import { schemaNode } from '../../../structural-schema/node.ts'
import { fillDefaults, prune } from '../../../structural-schema/prepare.ts'
import { listObjects } from '../client/objects.ts'
import type { Client } from '../workloads/members.ts'
import { type Change, isDefinition } from './change.ts'

const definitionNameOf = ({ plural, group }: ResourceType): string => `${plural}.${group}`

/** Whether `changes` update the definition of the type. */
export function isRedefined(type: ResourceType, changes: readonly Change[]): boolean {
  return changes.some((each) => each.before && isDefinition(each) && each.name === definitionNameOf(type))
}

/** Call it before the definition is written. Returns its effect on each object, once for each served version. */
export async function snapshotObjects({ api, signal }: Client, { name, before, after }: Change): Promise<Change[]> {
  const versionsOf = (definition: ApiObject | undefined) => recordsAt(definition?.spec, 'versions')
  const previous = versionsOf(before)
  if (before === undefined || equalsIgnoringNulls(previous, versionsOf(after))) return []
  const schemas = versionsOf(after)
    .filter(({ name, schema }) => !equalsIgnoringNulls(schema, previous.find((each) => each.name === name)?.schema))
    .map(({ schema }) => schemaNode(recordAt(schema, 'openAPIV3Schema') as JsonSchema))
  const served = (await discover(api, { signal })).find((type) => definitionNameOf(type) === name)
  const snapshots: Change[] = []
  for (const type of served?.versions.map((version) => ({ ...served, version })) ?? [])
    for (const object of (await listObjects(api, type, { signal })).items) {
      const pruned = cloneJson(object)
      for (const schema of schemas) {
        prune(pruned, schema)
        fillDefaults(pruned, schema)
      }
      const { namespace, name } = object.metadata
      snapshots.push({ type, namespace, name, before: object, after: pruned })
    }
  return snapshots
}

/** Bases the writes to custom resources on their snapshots, and adds the objects that only the definition changed. */
export function withSnapshots(changes: readonly Change[], snapshots: readonly Change[]): Change[] {
  const seen = new Set<string | undefined>()
  const isFirst = ({ after: { metadata } }: Change): boolean =>
    !seen.has(metadata.uid) && Boolean(seen.add(metadata.uid))
  const direct = changes.map((change) => {
    const own = isFirst(change) ? snapshots.filter(({ after }) => after.metadata.uid === change.after.metadata.uid) : []
    const snapshot = own.find(({ type }) => type.version === change.type.version) ?? own[0]
    if (snapshot === undefined) return change
    const after = { ...change.after, apiVersion: snapshot.after.apiVersion }
    return { ...change, type: snapshot.type, before: snapshot.before, after }
  })
  return [...snapshots.filter((each) => !equalsIgnoringNulls(each.before, each.after) && isFirst(each)), ...direct]
}
