/** Warns about kept copies that are newer than a backup. */
import {
  type BackupSource,
  completedBackups,
  sourceKey,
  type VolumeBackup,
} from '../../../crds/backup/volume-backup.ts'
import { DATA_COPIES, VOLUME_BACKUPS } from '../../../lib/client/resources.ts'
import { type Copy, copiesOf, findNewerCopy } from '../../../lib/data-copies/copies.ts'
import type { Session } from '../client/session.ts'
import { printable } from '../terminal/output.ts'
import { listIfAllowed } from './backups.ts'
import { readCopiesIfAllowed } from './copies.ts'
import { describeNewerCopy } from './copy-messages.ts'
import { chooseDefault } from './default-backup.ts'

/** Warns if a kept copy is newer than the backup that a restore would use. */
export async function warnOfKeptCopy(session: Session, source: BackupSource): Promise<void> {
  await warnOfNewerCopy(session, source, (await readCopiesIfAllowed(session, source)) ?? [])
}

/** For the claims and Units whose data was on the removed machine. */
export async function warnOfCopiesAfterRemoval(session: Session, machineName: string): Promise<void> {
  const copies = await listIfAllowed<Copy>(session, DATA_COPIES, undefined)
  const owners = copies
    .filter(({ spec }) => spec.machineName === machineName)
    .filter(({ status }) => status?.role === 'Current' || status?.reason === 'LeftBehind')
    .map(({ spec }) => spec.owner)
  const remaining = copies.filter(({ spec }) => spec.machineName !== machineName)
  for (const owner of new Map(owners.map((one) => [sourceKey(one), one])).values())
    await warnOfNewerCopy(session, owner, copiesOf(remaining, owner))
}

async function warnOfNewerCopy(session: Session, source: BackupSource, copies: readonly Copy[]): Promise<void> {
  if (findNewerCopy(copies, undefined) === undefined) return
  const backups = await listIfAllowed<VolumeBackup>(session, VOLUME_BACKUPS, source.namespace)
  const compared = chooseDefault(completedBackups(backups, source), copies)?.backup
  const newer = findNewerCopy(copies, compared?.status?.snapshotTime)
  if (newer) session.out.note(printable(`warning: ${sourceKey(source)}: ${describeNewerCopy(newer, compared)}`))
}
