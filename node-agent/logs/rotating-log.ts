/** Reads the records of a container's log files in order, each once, while Docker appends to and rotates them. */
import { type FileHandle, open, stat } from 'node:fs/promises'
import { StringDecoder } from 'node:string_decoder'
import { ignoreErrno } from '../../lib/util/errors.ts'
import { rotatedPaths, seek } from './docker-files.ts'
import { READ_BYTES, splitLines } from './segment.ts'

interface OpenFile {
  /** Keeps a deleted file readable, and prevents the reuse of its inode. */
  readonly handle: FileHandle
  readonly inode: number
  /** Its path and size when it was opened. */
  readonly path: string
  readonly size: number
  position: number
  followsGap: boolean
}

export interface RecordBatch {
  readonly records: readonly string[]
  /** Docker has probably deleted unread records before these. */
  readonly followsGap: boolean
}

const NEWLINE = 10

export class RotatingLog {
  readonly #path: string
  readonly #buffer = Buffer.allocUnsafe(READ_BYTES)
  /** The files that remain to be read, oldest first. */
  readonly #files: OpenFile[] = []

  constructor(path: string) {
    this.#path = path
  }

  /** Starts at the last `tail` records, and may skip those before `sinceMs`. */
  async open(tail: number | undefined, sinceMs: number | undefined): Promise<void> {
    await this.#openNewerFiles()
    if (tail !== undefined) await this.#seekToTail(tail)
    if (sinceMs === undefined) return
    for (const file of this.#files) file.position = Math.max(file.position, await seek(file.handle, file.size, sinceMs))
  }

  /** Calls `waitForMore` at the end of the newest file, and ends if it resolves false. */
  async *read(waitForMore: () => Promise<boolean>): AsyncGenerator<RecordBatch> {
    for (let file = this.#files[0]; file !== undefined; file = this.#files[0]) {
      for await (const records of splitLines(this.#readFile(file, waitForMore))) {
        yield { records, followsGap: file.followsGap }
        file.followsGap = false
      }
      await this.#files.shift()?.handle.close()
    }
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await Promise.all(this.#files.splice(0).map(({ handle }) => handle.close()))
  }

  async *#readFile(file: OpenFile, waitForMore: () => Promise<boolean>): AsyncGenerator<string> {
    const decoder = new StringDecoder()
    for (;;) {
      const { bytesRead } = await file.handle.read(this.#buffer, 0, READ_BYTES, file.position)
      file.position += bytesRead
      if (bytesRead > 0) yield decoder.write(this.#buffer.subarray(0, bytesRead))
      else if (this.#files.length > 1) return
      else if ((await file.handle.stat()).size < file.position) {
        // An administrator or logrotate has truncated it.
        file.position = 0
        file.followsGap = true
      } else {
        // After a rotation, this file is read once more, because it may have grown just before.
        if ((await inodeOf(this.#path)) !== file.inode) await this.#openNewerFiles()
        if (this.#files.length === 1 && !(await waitForMore())) return
      }
    }
  }

  async #openNewerFiles(): Promise<void> {
    const paths = rotatedPaths(this.#path).reverse()
    const files = await openTogether(paths)
    const current = this.#files.at(-1)
    const index = files.findIndex(({ inode }) => inode === current?.inode)
    const isDeleted = current !== undefined && index < 0
    // Unless a rotation has deleted the current file, the remaining rotated ones can be older than it.
    const isOrderKnown = !isDeleted || files.length === paths.length
    const rotatedCount = files.filter(({ path }) => path !== this.#path).length
    const newer = files.splice(isOrderKnown ? index + 1 : rotatedCount)
    if (newer[0]) newer[0].followsGap = isDeleted
    this.#files.push(...newer)
    await Promise.all(files.map(({ handle }) => handle.close()))
  }

  async #seekToTail(tail: number): Promise<void> {
    let newlines = 0
    for (const file of this.#files) file.position = file.size
    for (const file of this.#files.toReversed())
      while (file.position > 0) {
        const length = Math.min(READ_BYTES, file.position)
        file.position -= length
        const { bytesRead } = await file.handle.read(this.#buffer, 0, length, file.position)
        const index = this.#buffer.subarray(0, bytesRead).findLastIndex((byte) => byte === NEWLINE && ++newlines > tail)
        if (index < 0) continue
        file.position += index + 1
        return
      }
  }
}

/** Opens the files that exist. Retries if any of them is renamed meanwhile. */
async function openTogether(paths: readonly string[]): Promise<OpenFile[]> {
  for (;;) {
    const handles: FileHandle[] = []
    const files = new Map<string, OpenFile>()
    let isConsistent = false
    try {
      for (const path of paths) {
        const handle = await open(path).catch(ignoreErrno('ENOENT'))
        if (handle === undefined) continue
        handles.push(handle)
        const { ino, size } = await handle.stat()
        files.set(path, { handle, inode: ino, path, size, position: 0, followsGap: false })
      }
      const inodes = await Promise.all(paths.map(inodeOf))
      isConsistent = paths.every((path, index) => files.get(path)?.inode === inodes[index])
      if (isConsistent) return [...files.values()]
    } finally {
      if (!isConsistent) await Promise.all(handles.map((handle) => handle.close()))
    }
  }
}

async function inodeOf(path: string): Promise<number | undefined> {
  return (await stat(path).catch(ignoreErrno('ENOENT')))?.ino
}
