/**
 * Reads dist/modules.js. Its first line is a comment with the index. The source of each module follows, and then a
 * comment with a compressed copy of each module that a daemon can reach.
 */
import { fstatSync, openSync, readSync } from 'node:fs'

/** A module's position in the index. The entry point is the first. */
export type ModuleId = number

/** Offsets start after the index. Each list also has the end of its last part. */
interface ModuleIndex {
  readonly paths: readonly string[]
  readonly sourceOffsets: readonly number[]
  readonly compressedOffsets: readonly number[]
  /** All that each module of a daemon may load. */
  readonly reachable: Readonly<Record<ModuleId, readonly ModuleId[]>>
  /** Those that no command loads, except by starting a daemon. */
  readonly daemonOnly: readonly ModuleId[]
}

export interface ModuleFile extends Pick<ModuleIndex, 'paths' | 'reachable' | 'daemonOnly'> {
  readonly path: string
  readSource(id: ModuleId): Buffer
  /** In the raw deflate format. */
  readCompressed(id: ModuleId): Buffer
}

/** The first line starts with `//`, and the length of the index in this many digits. */
const LENGTH_DIGITS = 8
const PREFIX_BYTES = '//'.length + LENGTH_DIGITS

/** The file stays open, so a process keeps reading its own build after the package was upgraded. */
export function openModuleFile(directory: string): ModuleFile {
  const path = `${directory}/modules.js`
  const file = openSync(path, 'r')
  const damaged = `${path} is damaged: reinstall Flotilla`
  const read = (position: number, length: number): Buffer => {
    const bytes = readRange(file, position, length)
    if (bytes.length < length) throw new Error(damaged)
    return bytes
  }
  const indexBytes = Number(read('//'.length, LENGTH_DIGITS).toString())
  const index: ModuleIndex = JSON.parse(read(PREFIX_BYTES, indexBytes).toString())
  const expectedSize = PREFIX_BYTES + indexBytes + (index.compressedOffsets.at(-1) ?? 0) + '\n'.length
  if (fstatSync(file).size !== expectedSize) throw new Error(damaged)
  const readPart = (offsets: readonly number[], id: ModuleId): Buffer => {
    const [start = 0, end = 0] = offsets.slice(id, id + 2)
    return read(PREFIX_BYTES + indexBytes + start, end - start)
  }
  return {
    path,
    paths: index.paths,
    reachable: index.reachable,
    daemonOnly: index.daemonOnly,
    readSource: (id) => readPart(index.sourceOffsets, id),
    readCompressed: (id) => Buffer.from(readPart(index.compressedOffsets, id).toString('latin1'), 'base64'),
  }
}

/** The result is shorter if the file ends earlier. */
export function readRange(file: number, position: number, length: number): Buffer {
  const buffer = Buffer.allocUnsafeSlow(length)
  return buffer.subarray(0, readSync(file, buffer, 0, length, position))
}
