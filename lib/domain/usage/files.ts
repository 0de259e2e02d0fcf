/** The files of the usage store: a ring with one file for each hour, and the journal. Calls must not overlap. */
import { closeSync, fstatSync, open as openWithCallback, read } from 'node:fs'
import { mkdir, open, rename, rm } from 'node:fs/promises'
import { join } from 'node:path'
import { promisify } from 'node:util'
import { syncDirectory } from '../../os/durable-file.ts'
import { type Block, splitBlocks } from './block.ts'
import { RETENTION_HOURS } from './points.ts'

const openDescriptor = promisify(openWithCallback)
const readInto = promisify(read)

export const JOURNAL = 'journal'
/** Bounds the memory that a file of garbage can take. */
const MAX_FILE_BYTES = 64 * 1_024 * 1_024

/** An hour overwrites an expired one. Nothing is deleted by age, so a wrong clock cannot erase the week. */
export function fileOfHour(hour: number): string {
  return `hour-${hour % (RETENTION_HOURS + 1)}`
}

export class BlockFiles {
  readonly #directory: string
  #buffer = Buffer.alloc(0)

  constructor(directory: string) {
    this.#directory = directory
  }

  /** The blocks are unverified, and are overwritten by the next read. An unreadable file has none. */
  async read(name: string): Promise<Block[]> {
    let descriptor: number | undefined
    try {
      descriptor = await openDescriptor(join(this.#directory, name), 'r')
      // A query reads up to 169 files, so the calls that do not wait for the disk skip the thread pool.
      const size = Math.min(fstatSync(descriptor).size, MAX_FILE_BYTES)
      if (size > this.#buffer.length) this.#buffer = Buffer.allocUnsafeSlow(2 * size)
      const { bytesRead } = await readInto(descriptor, this.#buffer, 0, size, 0)
      return splitBlocks(this.#buffer.subarray(0, bytesRead))
    } catch {
      return []
    } finally {
      if (descriptor !== undefined) closeSync(descriptor)
    }
  }

  append(name: string, blocks: readonly Block[]): Promise<void> {
    return writeBlocks(join(this.#directory, name), 'a', blocks)
  }

  async replace(name: string, blocks: readonly Block[]): Promise<void> {
    const temporary = join(this.#directory, 'next')
    await mkdir(this.#directory, { recursive: true, mode: 0o700 })
    try {
      await writeBlocks(temporary, 'w', blocks)
      await rename(temporary, join(this.#directory, name))
    } catch (error) {
      await rm(temporary, { force: true })
      throw error
    }
    await syncDirectory(this.#directory)
  }
}

async function writeBlocks(path: string, flags: 'a' | 'w', blocks: readonly Block[]): Promise<void> {
  await using file = await open(path, flags, 0o600)
  for (const { bytes } of blocks) await file.writeFile(bytes)
  await file.datasync()
}
