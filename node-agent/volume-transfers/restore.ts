/** Fills a staging directory from a backup. */
import { mkdir, realpath, rename, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { isReplicaBackup } from '../../crds/backup/replica-backups.ts'
import { sourceOf, VolumeBackup } from '../../crds/backup/volume-backup.ts'
import { Unit } from '../../crds/unit/unit.ts'
import { STATE_ROOT, stateDirectories } from '../../lib/domain/backups/state-directories.ts'
import { resticCacheDir } from '../../lib/domain/restic/cache.ts'
import { loadRepository } from '../../lib/domain/restic/repository.ts'
import { type RestoredDirectory, type RestoreOptions, restoreSnapshot } from '../../lib/domain/restic/restore.ts'
import { listIfExists, readTextOrEmpty } from '../../lib/os/files.ts'
import { statIfExists } from '../pods/volumes/host-path.ts'
import { checkSharedSnapshot } from './shared-snapshot.ts'
import { retryStep, type Work } from './work.ts'

/**
 * Creates `data`, unless an earlier call has. For a Unit, it gets one directory for each state directory, named after its
 * URL-encoded destination. Resolves with a note if the restore is partial or needs a manual step.
 */
export async function restoreBackup(staging: string, data: string, work: Work): Promise<string | undefined> {
  const noteFile = join(staging, 'partial')
  if (!(await statIfExists(data))) {
    const { directory, note } = await download(join(staging, 'snapshot'), work)
    await writeFile(noteFile, note, { flush: true })
    await rename(directory, data)
  }
  return readTextOrEmpty(noteFile) || undefined
}

async function download(scratch: string, work: Work): Promise<{ directory: string; note: string }> {
  const { client, transfer, onProgress, signal } = work
  const { backupName = '', unitName, allowPartial } = transfer.spec
  const call = { namespace: transfer.metadata.namespace ?? '', signal }
  const backup = await retryStep(work, () => client.get(VolumeBackup, backupName, call))
  const repository = await retryStep(work, () => loadRepository(client, signal))
  const notes: string[] = []
  const addNote = (description: string): void => void notes.push(description)
  const snapshotID = backup.status?.snapshotID ?? ''
  const options: RestoreOptions = {
    snapshotID,
    source: sourceOf(backup),
    staging: scratch,
    cacheDir: resticCacheDir(work.dataDir),
    onPartial: allowPartial ? addNote : undefined,
    onWarning: addNote,
    onProgress,
    signal,
  }
  const restored = await work.limitRestores(() => restoreSnapshot(repository, options), signal)
  if (!unitName) {
    const volume = restored[0]?.restored ?? ''
    // Claims that were saved together each have their own snapshot.
    const isOwnSnapshot = backup.spec.source.name === transfer.spec.claimName && !isReplicaBackup(backup)
    const warning = isOwnSnapshot ? undefined : await checkSharedSnapshot(volume, snapshotID, transfer)
    if (warning) addNote(warning)
    return { directory: volume, note: notes.join('; ') }
  }

  const unit = await retryStep(work, () => client.get(Unit, unitName, { signal }))
  const directory = join(scratch, 'arranged')
  const absent = await arrangeStateDirectories(restored, unit, backup.spec.source.name, directory)
  for (const path of absent) addNote(`${path} is not in the backup and keeps its current data`)
  return { directory, note: notes.join('; ') }
}

/**
 * Resolves with the state directories that the backup lacks. `sourceName` differs from the unit's name if the backup is of
 * another instance, and specifiers then expand to other paths.
 */
async function arrangeStateDirectories(
  restored: readonly RestoredDirectory[],
  unit: Readonly<Unit>,
  sourceName: string,
  arranged: string,
): Promise<string[]> {
  const absent: string[] = []
  await mkdir(arranged)
  const formerNames = stateDirectories({ ...unit, spec: { ...unit.spec, unitName: sourceName } })
  for (const [index, name] of stateDirectories(unit).entries()) {
    const path = join(STATE_ROOT, name)
    const destination = await realpath(path).catch(() => path)
    const candidates = [name, formerNames[index] ?? name].flatMap((one) => [
      join(STATE_ROOT, one),
      join(STATE_ROOT, 'private', one),
    ])
    const match = restored.find(({ original }) => original === destination || candidates.includes(original))
    if (match === undefined) {
      absent.push(path)
      continue
    }
    await rename(match.restored, join(arranged, encodeURIComponent(destination)))
  }
  if ((await listIfExists(arranged)).length === 0) {
    const originals = restored.map(({ original }) => original).join(', ')
    throw new Error(`the backup has none of the state directories of the unit; it has ${originals}`)
  }
  return absent
}
