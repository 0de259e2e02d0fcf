/**
 * Checks an archive through the listing that GNU tar prints while it extracts. tar itself accepts device nodes, and an
 * archive that ends between two members.
 */
import { posix } from 'node:path'
import { describeLiveDatabase } from '../../../lib/archive/volume-archive.ts'

export interface Owner {
  readonly uid: number
  readonly gid: number
}

export interface Contents {
  readonly entries: number
  /** Whether a member describes the root directory. */
  readonly hasRoot: boolean
  readonly firstOwner: Owner
  readonly warnings: readonly string[]
}

/** With --ignore-zeros, tar reads to the end of its input, and lists each block of the end marker. */
export const LISTING_FLAGS = ['--verbose', '--verbose', '--block-number', '--ignore-zeros', '--quoting-style=c']
export const LEAVES_VOLUME = 'the archive has a path that leaves the volume; create it with "tar -C DIRECTORY -c ."'
export const TRUNCATED = 'the archive is truncated; check the command that has created it, and import it again'

const END_MARKER_BLOCKS = 2
const DEVICE_TYPES = ['b', 'c']
/** Files, contiguous files, hard links, symbolic links, directories and named pipes. */
const SUPPORTED_TYPES = ['-', 'C', 'h', 'l', 'd', 'p']
const LABEL_TYPE = 'V'
/** Python's tarfile writes "/" for an empty `arcname`. */
const ROOT_NAMES = ['.', './', '/']
const MAX_NAME_CHARS = 200

export class ListingCheck {
  readonly #allowLive: boolean
  #entries = 0
  #zeroBlocks = 0
  #hasRoot = false
  #firstOwner: Owner | undefined
  #firstAppleDouble: string | undefined

  constructor(allowLive: boolean) {
    this.#allowLive = allowLive
  }

  /** Takes a line such as `block 4: -rw-r--r-- 0/0 3 2026-01-01 12:00 "./file"`. Throws if it is unacceptable. */
  add(line: string): void {
    const text = line.slice(line.indexOf(':') + 1).trimStart()
    if (text === '** Block of NULs **') this.#zeroBlocks += 1
    if (text.startsWith('**')) return
    const nameStart = text.indexOf('"')
    const [mode = '', owner = '', size = ''] = text.slice(0, nameStart).split(/ +/)
    const type = mode.charAt(0)
    // tar also lists the parent directories that it creates.
    if (owner === 'Creating' || type === LABEL_TYPE) return

    const name = readQuoted(text, nameStart)
    const shown = `"${name.slice(0, MAX_NAME_CHARS)}"`
    if (this.#zeroBlocks > 0)
      throw new Error(`${shown} follows the end of the archive, which is damaged or consists of several archives`)
    const isRoot = type === 'd' && ROOT_NAMES.includes(name)
    if (name.startsWith('/') && !isRoot) throw new Error(`${LEAVES_VOLUME} (${shown} is absolute)`)
    if (DEVICE_TYPES.includes(type)) throw new Error(`${shown} is a device node; leave it out of the archive`)
    if (!SUPPORTED_TYPES.includes(type)) throw new Error(`${shown} has a type that a volume cannot store`)
    const liveDatabase = this.#allowLive ? undefined : describeLiveDatabase(name, Number(size))
    if (liveDatabase) throw new Error(liveDatabase)

    const [uid = 0, gid = 0] = owner.split('/').map(Number)
    this.#firstOwner ??= { uid, gid }
    this.#hasRoot ||= isRoot
    if (type === '-' && posix.basename(name).startsWith('._')) this.#firstAppleDouble ??= shown
    this.#entries += 1
  }

  /** Throws unless the archive was complete. */
  finish(): Contents {
    if (this.#zeroBlocks < END_MARKER_BLOCKS) throw new Error(TRUNCATED)
    if (this.#firstOwner === undefined) throw new Error('the archive has no files')
    const warnings = this.#firstAppleDouble ? [describeAppleDouble(this.#firstAppleDouble)] : []
    return { entries: this.#entries, hasRoot: this.#hasRoot, firstOwner: this.#firstOwner, warnings }
  }
}

/** They are not dropped, because on a file server they hold the users' resource forks. */
function describeAppleDouble(example: string): string {
  return `warning: AppleDouble files of macOS, such as ${example}, were imported, and programs may mistake them for data (to omit them, run tar with COPYFILE_DISABLE=1 and --exclude "._*")`
}

/** The text between the quote at `start` and its counterpart, still with its escapes. */
function readQuoted(text: string, start: number): string {
  let end = start + 1
  while (end < text.length && text[end] !== '"') end += text[end] === '\\' ? 2 : 1
  return text.slice(start + 1, end)
}
