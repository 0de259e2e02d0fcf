/**
 * Computes what a power cut may leave of a directory: each file and directory as it was at its own last fsync. That is
 * all that POSIX promises. ext4 hides a missing sync, because any other one commits its whole journal.
 */
import { readdirSync, readFileSync, type Stats, statSync } from 'node:fs'
import { type FileHandle, open } from 'node:fs/promises'
import { join, relative } from 'node:path'

export interface SyncedState extends Disposable {
  /** The file's content after a power cut. Undefined if it is absent, and empty if only its name was synced. */
  read(path: string): string | undefined
  syncCount(): number
}

/** A file system reuses the numbers of inodes. */
const identify = ({ ino, birthtimeMs }: Stats): string => `${ino} ${birthtimeMs}`

/** Observes the fsyncs of this process until it is disposed. `root` must be empty. */
export async function trackSyncs(root: string): Promise<SyncedState> {
  const contents = new Map<string, string>()
  const directories = new Map<string, ReadonlyMap<string, string>>()
  let syncCount = 0
  await using rootHandle = await open(root)
  const prototype: FileHandle = Object.getPrototypeOf(rootHandle)
  const { sync } = prototype
  prototype.sync = async function (this: FileHandle): Promise<void> {
    const path = `/proc/self/fd/${this.fd}`
    const stats = statSync(path)
    syncCount += 1
    if (stats.isDirectory()) {
      const entries = readdirSync(path).map((name) => [name, identify(statSync(join(path, name)))] as const)
      directories.set(identify(stats), new Map(entries))
    } else {
      contents.set(identify(stats), readFileSync(path, 'utf8'))
    }
  }
  return {
    read: (path) => {
      let inode: string | undefined = identify(statSync(root))
      for (const name of relative(root, path).split('/')) inode = inode && directories.get(inode)?.get(name)
      return inode && (contents.get(inode) ?? '')
    },
    syncCount: () => syncCount,
    [Symbol.dispose]: () => {
      prototype.sync = sync
    },
  }
}
