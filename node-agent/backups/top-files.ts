/** Lists the top of a volume's tree, breadth first, with the identity and age of each entry. */
import type { Stats } from 'node:fs'
import { lstat, opendir, stat } from 'node:fs/promises'
import { ignoreErrno } from '../../lib/util/errors.ts'
import { openRoot, pathOf } from '../pods/volumes/handles.ts'

export interface Entry {
  /** Begins with the index of the volume's directory, so that it is the same on every machine. */
  readonly path: string
  readonly isDirectory: boolean
  readonly bytes: number
  readonly inode: number
  /** Undefined if the file system has no birth times. */
  readonly birthMs: number | undefined
  readonly modifiedMs: number
  readonly changedMs: number
}

export interface TopFiles {
  /** Regular files and directories, level by level, and oldest first within a directory. */
  readonly entries: readonly Entry[]
  /** The directories that were not listed to their end. */
  readonly unlisted: readonly Entry[]
}

interface Directory {
  readonly path: string
  readonly hostPath: string
  readonly stats: Stats
}

const MAX_NAMES = 2_000

/** Tolerates concurrent changes, and neither follows symlinks nor enters other file systems. */
export async function listTopFiles(roots: readonly string[], signal: AbortSignal): Promise<TopFiles> {
  const queue: Directory[] = []
  for (const [index, hostPath] of roots.entries())
    queue.push({ path: `${index}`, hostPath, stats: await stat(hostPath) })
  const entries: Entry[] = []
  const unlisted: Entry[] = []
  let remaining = MAX_NAMES
  // The iteration also visits the directories that it adds.
  for (const directory of queue) {
    signal.throwIfAborted()
    // An unreadable directory must not fail a backup that has been saved.
    const listed = remaining > 0 ? await readChildren(directory, remaining).catch(() => undefined) : undefined
    const children = listed ?? []
    remaining -= children.length
    if (listed === undefined || remaining === 0) unlisted.push(toEntry(directory.path, directory.stats))
    for (const [name, stats] of children.sort(([, a], [, b]) => a.birthtimeMs - b.birthtimeMs)) {
      const path = `${directory.path}/${name}`
      entries.push(toEntry(path, stats))
      if (stats.isDirectory()) queue.push({ path, hostPath: `${directory.hostPath}/${name}`, stats })
    }
  }
  return { entries, unlisted }
}

async function readChildren({ hostPath, stats }: Directory, limit: number): Promise<[string, Stats][] | undefined> {
  const handle = await openRoot(hostPath)
  try {
    // The application may have replaced a component of the path with a symlink.
    const opened = await handle.stat()
    if (opened.dev !== stats.dev || opened.ino !== stats.ino) return undefined
    const children: [string, Stats][] = []
    for await (const { name } of await opendir(pathOf(handle))) {
      const child = await lstat(`${pathOf(handle)}/${name}`).catch(ignoreErrno('ENOENT'))
      if (child && !isSkipped(child, stats)) children.push([name, child])
      if (children.length === limit) break
    }
    return children
  } finally {
    await handle.close()
  }
}

function isSkipped(child: Stats, parent: Stats): boolean {
  return child.isDirectory() ? child.dev !== parent.dev : !child.isFile()
}

export function toEntry(path: string, stats: Stats): Entry {
  return {
    path,
    isDirectory: stats.isDirectory(),
    bytes: stats.isFile() ? stats.size : 0,
    inode: stats.ino,
    birthMs: stats.birthtimeMs > 0 ? stats.birthtimeMs : undefined,
    modifiedMs: stats.mtimeMs,
    changedMs: stats.ctimeMs,
  }
}
