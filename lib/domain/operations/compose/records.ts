/** Writes the records of a project that a deployment updates: its images' digests, its history and its mounts. */

import type { ApiObject } from '../../../../crds/kind/kind.ts'
import { recordAt } from '../../../../crds/kind/record.ts'
import type { PinChanges } from '../../../../crds/rollout/compose-plan.ts'
import { ignoreApiError, isApiError } from '../../../client/api-error.ts'
import { CONFIG_MAPS, NAMESPACES, SECRETS } from '../../../client/resources.ts'
import { ownedByNamespace } from '../../compose/names.ts'
import { applyObject } from '../../manifests/apply-object.ts'
import { createObject, deleteObject, patchObject, readObject, updateObject } from '../client/objects.ts'
import type { ApiSession } from '../client/session.ts'
import type { Client } from '../workloads/members.ts'

export const PIN_RECORD = 'flotilla-compose-images'

/** A quota that has no room for a first record must not block the deployment. */
export async function recordPins(session: ApiSession, namespace: string, pins: PinChanges): Promise<void> {
  await writePins(session, namespace, pins).catch((error: unknown) => {
    if (!pins.isOptional || !isApiError(error, 403)) throw error
    session.out.note(`Warning: the images' digests will not outlast "flotilla compose down": ${error.message}`)
  })
}

/** Leaves a concurrent change of another entry in place. */
export async function writePins(
  { api, signal }: Client,
  namespace: string,
  { set, remove }: Pick<PinChanges, 'set' | 'remove'>,
): Promise<void> {
  if (Object.keys(set).length === 0) return
  const body = { data: { ...Object.fromEntries(remove.map((key) => [key, null])), ...set } }
  const options = { namespace, signal }
  const patched = await patchObject(api, CONFIG_MAPS, PIN_RECORD, { ...options, body }).catch(ignoreApiError(404))
  if (patched) return

  const owner = await readObject(api, NAMESPACES, namespace, { signal })
  const metadata = { name: PIN_RECORD, ownerReferences: ownedByNamespace(owner.metadata) }
  await createObject(api, CONFIG_MAPS, { metadata, data: set }, options)
}

/** Sends no write if the history is unchanged. */
export async function writeHistory({ api, signal }: Client, secret: ApiObject): Promise<void> {
  await applyObject(api, SECRETS, secret, { dryRun: false, isAdditive: true, signal })
}

/** Replaces the existing record, or deletes it if no service is left in it. */
export async function replaceMountRecord({ api, signal }: Client, record: ApiObject): Promise<void> {
  const { name, namespace } = record.metadata
  const isEmpty = Object.keys(recordAt(record, 'data') ?? {}).length === 0
  if (isEmpty) await deleteObject(api, CONFIG_MAPS, name, { namespace, signal }).catch(ignoreApiError(404))
  else await updateObject(api, CONFIG_MAPS, record, { signal })
}
