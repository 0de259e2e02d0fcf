/**
 * The cache that an agent's backups and restores share. restic does not flush it, and does not recover from all the
 * damage that a power cut leaves, so each boot has its own.
 */
import { rm } from 'node:fs/promises'
import { basename, dirname, join } from 'node:path'
import { listIfExists, readTextOrEmpty } from '../os/files.ts'

export function resticCacheDir(dataDir: string): string {
  const bootID = readTextOrEmpty('/proc/sys/kernel/random/boot_id').trim()
  return join(dataDir, 'agent', 'restic-cache', `boot-${bootID}`)
}

export async function removeCachesOfEarlierBoots(dataDir: string): Promise<void> {
  const current = resticCacheDir(dataDir)
  const parent = dirname(current)
  for (const name of await listIfExists(parent))
    if (name !== basename(current)) await rm(join(parent, name), { recursive: true, force: true })
}
