/**
 * The steps that replace the fleet's backup key. Each can be repeated, and their order keeps the newest server backup
 * restorable: store the new key, add its password, make it current, upload a backup, and remove the old passwords.
 */
import { addPassword, opensWith, removePassword } from '../../lib/domain/restic/passwords.ts'
import { type Repository, withKey } from '../../lib/domain/restic/repository.ts'
import { ResticError, restic } from '../../lib/domain/restic/run.ts'
import { errorMessage } from '../../lib/util/errors.ts'
import { type FleetKeyDeps, generateKey, readFleetKeys, updateFleetKeys } from './fleet-key.ts'
import { readKeyFile } from './key-files.ts'
import { type FleetKeys, withCurrentKey } from './key-record.ts'

export interface RotationDeps extends FleetKeyDeps {
  /** The server's `--backup-key-file`. */
  readonly keyFile?: string | undefined
}

/** Begins a rotation if the server's key file has a key that the fleet has never used. */
export async function adoptKeyFile(deps: RotationDeps, signal: AbortSignal): Promise<FleetKeys> {
  const key = deps.keyFile === undefined ? undefined : await readKeyFile(deps.keyFile)
  return updateFleetKeys(deps, signal, (keys) => (key && isUnused(key, keys) ? { ...keys, next: key } : keys))
}

/** Returns the new key, which is not in use yet, or that of an unfinished rotation. */
export async function beginRotation(deps: RotationDeps, signal: AbortSignal): Promise<Buffer> {
  const adopted = await adoptKeyFile(deps, signal)
  if (adopted.next) return adopted.next
  if (deps.keyFile !== undefined)
    throw new Error(
      `the server takes its key from ${deps.keyFile}; write a new one into that file on every server (openssl rand -base64 32), and retry`,
    )
  const generated = generateKey()
  const { next } = await updateFleetKeys(deps, signal, (keys) => ({ ...keys, next: keys.next ?? generated }))
  return next ?? generated
}

/** Ensures that the repository exists, accepts writes, and opens with the newest of the keys. */
export async function prepareRepository(location: Repository, keys: FleetKeys, signal: AbortSignal): Promise<void> {
  const newest = keys.next ?? keys.current
  const repository = withKey(location, newest)
  try {
    // `cat` takes a lock, which proves that the storage accepts writes.
    await restic(repository, ['cat', 'config'], { signal })
  } catch (error) {
    const reason = error instanceof ResticError ? error.reason : undefined
    if (reason === 'Missing') {
      await restic(repository, ['init'], { signal })
      return
    }
    if (reason !== 'WrongKey') throw error
    for (const key of [keys.current, ...keys.retired])
      if (await opensWith(location, key, signal)) return addPassword(withKey(location, key), newest, signal)
    throw error
  }
}

/** Makes the rotation's new key the one that all servers encrypt with. */
export function switchKey(key: Buffer, deps: RotationDeps, signal: AbortSignal): Promise<FleetKeys> {
  return updateFleetKeys(deps, signal, (keys) => {
    if (keys.current.equals(key)) return keys
    if (!keys.next?.equals(key)) throw new Error('another rotation has replaced the key meanwhile; retry')
    return withCurrentKey(keys, key)
  })
}

export async function removeRetiredPasswords(
  repository: Repository,
  keys: FleetKeys,
  signal: AbortSignal,
): Promise<void> {
  try {
    for (const key of keys.retired) await removePassword(repository, key, signal)
  } catch (cause) {
    throw new Error(
      `the new key is in use, but an old one still opens the repository: ${errorMessage(cause)}. ` +
        'Run "flotilla backups rotate-key" when no backup is running. On append-only storage, enable backups at a new location instead',
      { cause },
    )
  }
}

export async function finishRotation(key: Buffer, deps: RotationDeps, signal: AbortSignal): Promise<void> {
  await updateFleetKeys(deps, signal, (keys) => (keys.next?.equals(key) ? { ...keys, next: undefined } : keys))
}

/** Explains why the repository does not depend on the intended key alone. Changes nothing. */
export async function findKeyWarning(deps: RotationDeps, signal: AbortSignal): Promise<string | undefined> {
  const keys = await readFleetKeys(deps, signal)
  if (keys?.next) return 'the replacement of the backup key is unfinished; run "flotilla backups rotate-key"'
  if (keys === undefined || deps.keyFile === undefined) return undefined
  // Scheduled backups report an unreadable file.
  const key = await readKeyFile(deps.keyFile).catch(() => undefined)
  if (key === undefined || key.equals(keys.current)) return undefined
  return isUnused(key, keys)
    ? `the repository does not use the key in ${deps.keyFile} yet; run "flotilla backups rotate-key"`
    : `${deps.keyFile} has a key that was replaced; on every server, write the output of "flotilla backups key" into it`
}

function isUnused(key: Buffer, { current, retired }: FleetKeys): boolean {
  return ![current, ...retired].some((used) => used.equals(key))
}
