/** Decides which files must be copied during the pause, because the first pass may not have their content. */
import { dirname } from 'node:path'
import type { Entry } from './listing.ts'

type Batches = AsyncIterable<readonly Entry[]>

interface Listings {
  /** The entries that differ from the listing before the first pass. */
  changed(): Batches
  all(): Batches
}

/** Bounds the agent's memory. Copying this many would take about as long as the default pause limit. */
const MAX_CHANGES = 200_000

/**
 * Returns the files by path. A directory that was moved away during the first pass and back again differs only in its
 * ctime, which a later change inside it hides. With `isCautious`, such a directory is assumed to have moved too.
 */
export async function selectChangedFiles(listings: Listings, isCautious: boolean): Promise<Map<string, Entry>> {
  const selected = new Map<string, Entry>()
  const select = async (batches: Batches, isWanted: (entry: Entry) => boolean): Promise<void> => {
    for await (const batch of batches) {
      for (const entry of batch.filter(isWanted)) selected.set(entry.path, entry)
      if (selected.size > MAX_CHANGES) throw new Error(`more than ${MAX_CHANGES} files changed during the first pass`)
    }
  }
  await select(listings.changed(), () => true)

  const mayHaveMoved = ({ type, path, ctime, mtime }: Entry): boolean =>
    type === 'd' && selected.has(dirname(path)) && (isCautious || ctime !== mtime) && path !== '.'
  const moved = new Set([...selected.values()].filter(mayHaveMoved).map(({ path }) => path))
  if (moved.size > 0) await select(listings.all(), ({ path }) => isBelowAny(path, moved))

  // A copy cannot be a hard link to a placeholder.
  const linked = [...selected.values()].filter(({ type, links }) => type === 'f' && links > 1)
  const inodes = new Set(linked.map(({ inode }) => inode))
  if (inodes.size > 0) await select(listings.all(), ({ inode }) => inodes.has(inode))

  const files = new Map([...selected].filter(([, { type }]) => type === 'f'))
  // If such a file had become a symbolic link, the copy of the one below it would be written through that link.
  if ([...files.keys()].some((path) => isBelowAny(path, files)))
    throw new Error('a file was also listed as a directory')
  return files
}

function isBelowAny(path: string, ancestors: Pick<ReadonlySet<string>, 'has'>): boolean {
  for (let parent = dirname(path); parent !== '.'; parent = dirname(parent)) {
    if (ancestors.has(parent)) return true
  }
  return false
}
