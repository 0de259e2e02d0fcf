/** Deletes the project's superseded Secrets. Each is named after its content, so every change leaves one behind. */

import type { ApiObject } from '../../../../crds/kind/kind.ts'
import { recordAt } from '../../../../crds/kind/record.ts'
import { ignoreApiError } from '../../../client/api-error.ts'
import { PODS, REPLICA_SETS, WORKLOAD_TYPES } from '../../../client/resources.ts'
import { podSources } from '../../workloads/pod-sources.ts'
import { printOutcome } from '../apply/apply.ts'
import { deleteObject, listObjects } from '../client/objects.ts'
import type { Listed } from '../rollout/references.ts'
import type { Transaction } from '../rollout/transaction.ts'

const REVISIONS = {
  ...REPLICA_SETS,
  kind: 'ControllerRevision',
  plural: 'controllerrevisions',
  singular: 'controllerrevision',
}

/** Keeps those of pods, of workloads and their revisions, and of what this apply has replaced, for `flotilla undo`. */
export async function collectSecrets(transaction: Transaction, superseded: readonly Listed[]): Promise<void> {
  const { session, options, changes, deletions } = transaction
  const { api, signal } = session
  const namespace = superseded[0]?.namespace
  if (namespace === undefined) return

  const lists = await Promise.all(
    [PODS, ...WORKLOAD_TYPES, REVISIONS].map((type) => listObjects(api, type, { namespace, signal })),
  )
  const replaced = [...changes, ...deletions].flatMap(({ before }) => before ?? [])
  const used = new Set([...lists.flatMap(({ items }) => items), ...replaced].flatMap(listSecretNames))
  for (const { type, name, object } of superseded.filter((secret) => !used.has(secret.name))) {
    const preconditions = { uid: object.metadata.uid }
    await deleteObject(api, type, name, { namespace, preconditions, signal }).catch(ignoreApiError(404, 409))
    await printOutcome(session, { result: { type, name, outcome: 'deleted' }, notes: [], isFailed: false }, options)
  }
}

export function listSecretNames(object: ApiObject): readonly string[] {
  const holder = object.kind === REVISIONS.kind ? object.data : (recordAt(object.spec, 'jobTemplate') ?? object)
  const pod = recordAt(recordAt(holder, 'spec'), 'template') ?? holder
  return podSources(recordAt(pod, 'spec')).secrets
}
