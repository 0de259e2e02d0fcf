/** Private directories in memory that Docker can see from any mount namespace. */
import { lstat, mkdir, statfs } from 'node:fs/promises'
import { join } from 'node:path'

const TMPFS = 0x01021994

/** Creates the directory if necessary and returns its path. */
export async function runtimeDirectory(name: string): Promise<string> {
  for (const parent of ['/run', '/dev/shm'])
    if ((await statfs(parent).catch(() => undefined))?.type === TMPFS) {
      const own = join(parent, name)
      await mkdir(own, { recursive: true, mode: 0o700 })
      const { uid, mode } = await lstat(own)
      // Any user can write to /dev/shm and could have created it first.
      if (uid !== process.getuid?.() || (mode & 0o77) !== 0) throw new Error(`${own} belongs to another user`)
      return own
    }
  throw new Error('neither /run nor /dev/shm is a tmpfs; mount one on /run')
}
