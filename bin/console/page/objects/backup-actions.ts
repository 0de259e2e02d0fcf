/** The actions that correspond to `flotilla volume backup` and `flotilla volume check`. */
import { type BackupSource, backupNamePrefix } from '../../../../crds/backup/source-key.ts'
import type { VolumeBackup } from '../../../../crds/backup/volume-backup.ts'
import { collectionPath, RESTORE_TESTS, type ResourceType, VOLUME_BACKUPS } from '../../../../lib/client/resources.ts'
import type { Action } from '../components/actions.tsx'
import { call } from '../data/api.ts'
import { userContext } from '../data/user-context.ts'

/** `backups` are those of the source. Only a completed one can be checked. */
export function backupActions(source: BackupSource, backups: readonly VolumeBackup[]): Action[] {
  const backUp: Action = {
    ...requestFor(VOLUME_BACKUPS, source),
    title: 'Back up',
    effect: 'A backup is taken now. The application may be paused briefly, so that the files are consistent.',
  }
  const check: Action = {
    ...requestFor(RESTORE_TESTS, source),
    title: 'Check',
    effect: 'The newest backup is restored to scratch space and tested. The application and its data are not changed.',
  }
  const canBackUp = userContext.value?.backupRefusal === undefined
  const canCheck = backups.some(({ status }) => status?.phase === 'Completed')
  return [...(canBackUp ? [backUp] : []), ...(canCheck ? [check] : [])]
}

function requestFor(type: ResourceType, source: BackupSource): Omit<Action, 'title' | 'effect'> {
  const { kind, namespace, name } = source
  const body = {
    apiVersion: `${type.group}/${type.version}`,
    kind: type.kind,
    metadata: { generateName: backupNamePrefix(source) },
    spec: { source: { kind, name } },
  }
  return {
    targetName: name,
    permission: { verb: 'create', group: type.group, resource: type.plural, namespace },
    run: () => call('POST', collectionPath(type, namespace), { body }),
  }
}
