/** `flotilla volume restore`. */

import { sourceKey } from '../../../crds/backup/volume-backup.ts'
import type { VolumeTransfer } from '../../../crds/machine/volume-transfer.ts'
import { isApiError } from '../../../lib/client/api-error.ts'
import { CLAIMS, collectionPath, NAMESPACES, objectPath, TRANSFERS } from '../../../lib/client/resources.ts'
import { readObject, readObjectIfExists } from '../client/objects.ts'
import type { Session } from '../client/session.ts'
import { parseSinceMs } from '../journal/since.ts'
import { printable } from '../terminal/output.ts'
import { findBackup, list, parseSource } from './backups.ts'
import { runTransfers } from './transfers.ts'

interface Options {
  readonly namespace?: string
  readonly to?: string
  readonly at?: string
  readonly as?: string
}

export async function restore(session: Session, word: string, options: Options): Promise<number> {
  const { api, out, signal } = session
  const source = parseSource(word, options.namespace ?? api.namespace)
  const { namespace } = source
  const at = options.at === undefined ? undefined : new Date(parseSinceMs(options.at, Date.now()))
  if (source.kind === 'Unit' && (options.as ?? options.to))
    throw new Error('a unit is restored in place, on its machine; omit --as and --to')
  if (options.as && (await readObjectIfExists(api, CLAIMS, options.as, { namespace, signal })))
    throw new Error(`pvc/${options.as} already exists in the namespace ${namespace}; choose another name for --as`)
  const isMissing = await readObject(api, NAMESPACES, namespace, { signal }).then(
    () => false,
    (error) => isApiError(error, 404),
  )
  if (isMissing) {
    const body = { apiVersion: 'v1', kind: 'Namespace', metadata: { name: namespace } }
    await api.request('POST', collectionPath(NAMESPACES), { body, signal })
    await out.line(`namespace/${namespace} created`)
  }
  const backup = await findBackup(session, source, at)
  const target = { ...source, name: options.as ?? source.name }
  const { snapshotTime, machineName } = backup.status ?? {}
  await out.line(printable(`${sourceKey(target)}: restoring the backup of ${snapshotTime}, taken on ${machineName}`))
  const spec = { backupName: backup.metadata.name, machineName: options.to }
  const [result] = (await runTransfers(session, [{ target, spec }], out.line)) ?? []
  if (result?.status?.sourceVolume)
    out.note(`to delete the replaced data: flotilla volume discard ${sourceKey(target)}`)
  return result ? 0 : 1
}

export async function discard(session: Session, word: string, options: Options): Promise<void> {
  const { api, out, signal } = session
  const claim = parseSource(word, options.namespace ?? api.namespace)
  // A finished restore keeps its finalizer for as long as the replaced volume exists.
  const restores = (await list<VolumeTransfer>(session, TRANSFERS, claim.namespace)).filter(
    ({ metadata, spec, status }) =>
      spec.claimName === claim.name &&
      spec.backupName &&
      status?.phase === 'Succeeded' &&
      status.sourceVolume &&
      metadata.finalizers?.length,
  )
  if (restores.length === 0) await out.line(`${sourceKey(claim)} has no replaced data`)
  for (const { metadata, status } of restores) {
    const patch = { body: { spec: { discardReplaced: true } }, contentType: 'application/merge-patch+json', signal }
    await api.request('PATCH', objectPath(TRANSFERS, metadata.name, claim.namespace), patch)
    await out.line(`persistentvolume/${status?.sourceVolume}, replaced at ${status?.phaseTime}, is marked for deletion`)
  }
}
