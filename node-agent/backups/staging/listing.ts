/** Listings of a directory tree. They stay on disk, because a volume can have millions of files. */
import { createReadStream } from 'node:fs'

export interface Entry {
  /** `.` or `./NAME`, in Latin-1, so that any bytes are preserved. */
  readonly path: string
  /** As in `find -type`. */
  readonly type: string
  readonly size: number
  readonly allocatedBytes: number
  readonly inode: string
  readonly links: number
  /** Unix seconds with all decimals. */
  readonly mtime: string
  readonly ctime: string
}

/**
 * Shell functions. `list EXPRESSION…` lists the working directory, without sockets, which restic skips. `attributes`
 * reduces a listing to the fields that a copy must have too.
 */
export const LISTING_FUNCTIONS = String.raw`
list() {
  find . -xdev "$@" ! -type s -printf '%y %m %U:%G %T@ ' \( -type f -printf '%s %b' -o -printf '0 0' \) \
    -printf ' %i %n %C@ %p\0' | sorted
}
attributes() { cut -z -d ' ' -f 1-5,10- | sorted; }
sorted() { sort -z --buffer-size 32M; }
`

const BLOCK_BYTES = 512

/** Yields the entries in batches. */
export async function* readListing(file: string, signal: AbortSignal): AsyncGenerator<Entry[]> {
  let rest = ''
  for await (const chunk of createReadStream(file, 'latin1')) {
    signal.throwIfAborted()
    const records = `${rest}${chunk}`.split('\0')
    rest = records.pop() ?? ''
    yield records.map(parseEntry)
  }
}

function parseEntry(record: string): Entry {
  const [type = '', _mode, _owner, mtime = '', size, blocks, inode = '', links, ctime = '', ...path] = record.split(' ')
  const allocatedBytes = Number(blocks) * BLOCK_BYTES
  return { path: path.join(' '), type, size: Number(size), allocatedBytes, inode, links: Number(links), mtime, ctime }
}

/** The bytes of an entry's path below `root`. */
export function resolveEntry(root: string, path: string): Buffer {
  return Buffer.concat([Buffer.from(root), Buffer.from(`/${path}`, 'latin1')])
}
