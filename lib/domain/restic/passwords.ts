/** Adds and removes passwords of a repository. They all unlock one master key, which restic cannot replace. */

import { writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import * as z from 'zod'
import { parseResult } from './output.ts'
import { type Repository, repositoryPassword, withKey, withScratchDirectory } from './repository.ts'
import { ResticError, restic } from './run.ts'

const KeyList = z.array(z.object({ id: z.string(), current: z.boolean() }))

/** Whether the backup key opens the repository. Rejects on any other failure, and writes nothing. */
export async function opensWith(repository: Repository, key: Uint8Array, signal: AbortSignal): Promise<boolean> {
  try {
    await restic(withKey(repository, key), ['cat', 'config', '--no-lock'], { signal })
    return true
  } catch (error) {
    if (error instanceof ResticError && error.reason === 'WrongKey') return false
    throw error
  }
}

/** Lets the backup key open the repository too. */
export async function addPassword(repository: Repository, key: Uint8Array, signal: AbortSignal): Promise<void> {
  await withScratchDirectory(async (directory) => {
    const file = join(directory, 'password')
    await writeFile(file, repositoryPassword(key), { mode: 0o600 })
    await restic(repository, ['key', 'add', '--new-password-file', file], { signal })
  })
}

/** Resolves once the backup key no longer opens the repository. Needs the exclusive lock. */
export async function removePassword(repository: Repository, key: Uint8Array, signal: AbortSignal): Promise<void> {
  const removedIDs = new Set<string>()
  // A password may have been added more than once.
  while (await opensWith(repository, key, signal)) {
    const listing = await restic(withKey(repository, key), ['key', 'list', '--json'], { signal })
    const id = KeyList.parse(parseResult(listing)).find(({ current }) => current)?.id
    if (id === undefined || removedIDs.has(id)) throw new Error('the storage has not deleted the file of the password')
    await restic(repository, ['key', 'remove', id], { signal })
    removedIDs.add(id)
  }
}
