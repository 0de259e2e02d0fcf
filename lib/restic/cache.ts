/**
 * The cache that an agent's backups and restores share. restic does not flush it, and does not recover from all the
 * damage that a power cut leaves, so each boot has its own.
 */
import { rm } from 'node:fs/promises'
import { basename, dirname, join } from 'node:path'
import { readBootID } from '../os/boot.ts'
import { listIfExists } from '../os/files.ts'

export function resticCacheDir(dataDir: string): string {
  return join(dataDir, 'agent', 'restic-cache', `boot-${readBootID()}`)
}

export async function removeCachesOfEarlierBoots(dataDir: string): Promise<void> {
  const current = resticCacheDir(dataDir)
  const parent = dirname(current)
  for (const name of await listIfExists(parent))
    if (name !== basename(current)) await rm(join(parent, name), { recursive: true, force: true })
}
