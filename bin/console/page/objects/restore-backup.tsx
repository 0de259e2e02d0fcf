/** The action that restores a backup. The controller adds the others of its set. */
import { useEffect, useState } from 'preact/hooks'
import { listRestorableSources } from '../../../../crds/backup/replica-backups.ts'
// Only types: the modules of the kinds load zod, which the page's Content-Security-Policy does not allow.
import type { VolumeBackup } from '../../../../crds/backup/volume-backup.ts'
import { collectionPath, TRANSFERS } from '../../../../lib/client/resources.ts'
import { errorMessage } from '../../../../lib/util/errors.ts'
import type { Action } from '../components/actions.tsx'
import { call } from '../data/api.ts'
import { formatExactTime } from '../format/times.tsx'

/** None for a backup that is incomplete, is of a deleted namespace, or is a dump, which cannot replace the files. */
export function restoreActions(backup: VolumeBackup): Action[] {
  const { metadata, spec, status } = backup
  if (status?.phase !== 'Completed' || status.method === 'Dump' || spec.source.namespace) return []
  const { namespace = '' } = metadata
  const members = listRestorableSources(backup)
  const time = formatExactTime(Date.parse(status.snapshotTime ?? ''))
  const action = {
    title: 'Restore',
    targetName: spec.source.name,
    isDangerous: true,
    effect: (
      <>
        <p>
          The data of {members.join(', ')} returns to its state of {time}, and the workloads that use it are restarted.
          The replaced data is kept until you discard it.
        </p>
        <RestoreWarnings backup={backup} />
      </>
    ),
    permission: { verb: 'create', group: TRANSFERS.group, resource: TRANSFERS.plural, namespace },
    run: () => createTransfer(backup),
  }
  return [action]
}

/** The warnings of a dry run, such as about a copy that is newer than the backup. */
function RestoreWarnings({ backup }: { readonly backup: VolumeBackup }) {
  const [warnings, setWarnings] = useState<readonly string[]>([])
  useEffect(() => {
    createTransfer(backup, '?dryRun=All').then(setWarnings, (error: unknown) => setWarnings([errorMessage(error)]))
  }, [backup])
  return (
    <>
      {warnings.map((warning) => (
        <p class="warning" key={warning}>
          {warning}
        </p>
      ))}
    </>
  )
}

/** Resolves with the server's warnings. */
async function createTransfer(
  { apiVersion, metadata, spec: { source } }: VolumeBackup,
  query = '',
): Promise<readonly string[]> {
  const spec = { [source.kind === 'Unit' ? 'unitName' : 'claimName']: source.name, backupName: metadata.name }
  const body = { apiVersion, kind: TRANSFERS.kind, metadata: { generateName: `restore-${metadata.name}-` }, spec }
  const { warnings } = await call('POST', collectionPath(TRANSFERS, metadata.namespace) + query, { body })
  return warnings
}
