/** The state of a host whose member was removed from the cluster. `failures.ts` records it. */
import { existsSync } from 'node:fs'
import { rename, rm } from 'node:fs/promises'
import { join } from 'node:path'
import { openEtcdDataDir } from './member.ts'

export function isRemovedServer(dataDir: string): boolean {
  return existsSync(join(openEtcdDataDir(dataDir).path, 'removed'))
}

/** Lets a removed server join again. Its outdated data is kept until the next time. */
export async function setAsideRemovedData(dataDir: string): Promise<void> {
  if (!isRemovedServer(dataDir)) return
  const { path } = openEtcdDataDir(dataDir)
  await rm(`${path}.removed`, { recursive: true, force: true })
  await rename(path, `${path}.removed`)
}
