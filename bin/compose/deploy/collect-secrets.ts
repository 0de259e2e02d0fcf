/** Deletes the project's superseded Secrets. Each is named after its content, so every change leaves one behind. */

import type { ApiObject } from '../../../crds/kind/kind.ts'
import { recordAt } from '../../../crds/kind/record.ts'
import { PODS, REPLICA_SETS, SECRETS, WORKLOAD_TYPES } from '../../../lib/client/resources.ts'
import { listObjects } from '../../../lib/domain/operations/client/objects.ts'
import { podSources } from '../../../lib/domain/workloads/pod-sources.ts'
import { isHistory } from '../revisions/store.ts'
import { deleteByUid } from '../writes.ts'
import type { Operation } from './operation.ts'
import type { ProjectPlan } from './plan.ts'
import { objectKey } from './state.ts'

const REVISIONS = {
  ...REPLICA_SETS,
  kind: 'ControllerRevision',
  plural: 'controllerrevisions',
  singular: 'controllerrevision',
}

/**
 * Keeps those of pods, of workloads and their revisions, of the `retained` manifests of a rollback, and of what this
 * apply has replaced, for `flotilla undo`.
 */
export async function collectSecrets(
  { transaction, report }: Operation,
  { state, manifests }: ProjectPlan,
  retained: readonly ApiObject[],
): Promise<void> {
  const { session, changes, deletions } = transaction
  const { api, signal } = session
  const { namespace } = state
  const wanted = new Set(manifests.map(({ object }) => objectKey(object)))
  const superseded = state.own.filter(
    (each) => each.type === SECRETS && !isHistory(each) && !wanted.has(objectKey(each.object)),
  )
  if (superseded.length === 0) return

  const lists = await Promise.all(
    [PODS, ...WORKLOAD_TYPES, REVISIONS].map((type) => listObjects(api, type, { namespace, signal })),
  )
  const replaced = [...changes, ...deletions].flatMap(({ before }) => before ?? [])
  const used = new Set([...lists.flatMap(({ items }) => items), ...replaced, ...retained].flatMap(listSecretNames))
  for (const { type, name, object } of superseded.filter((secret) => !used.has(secret.name))) {
    await deleteByUid(session, type, object, {})
    await report.outcome({ type, name, outcome: 'deleted' })
  }
}

function listSecretNames(object: ApiObject): readonly string[] {
  const holder = object.kind === REVISIONS.kind ? object.data : (recordAt(object.spec, 'jobTemplate') ?? object)
  const pod = recordAt(recordAt(holder, 'spec'), 'template') ?? holder
  return podSources(recordAt(pod, 'spec')).secrets
}
