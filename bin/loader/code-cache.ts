/**
 * V8's bytecode for each module. Only the build writes a cache, so it is as trustworthy as the program. The file has a
 * table of offsets, followed by the checksum and the bytecode of each module.
 */
import { fstatSync, openSync, renameSync, writeFileSync } from 'node:fs'
import { Script } from 'node:vm'
import { crc32 } from 'node:zlib'
import { type ModuleFile, type ModuleId, readRange } from './module-file.ts'

const WORD_BYTES = 4

/** Returns undefined if the module's entry is empty or damaged, or belongs to another source. */
export type CodeCache = (id: ModuleId, source: Buffer) => Buffer | undefined

/** Undefined if this version of Node.js has no readable cache. */
export function openCodeCache(modules: ModuleFile): CodeCache | undefined {
  try {
    const file = openSync(cachePath(modules), 'r')
    const { size } = fstatSync(file)
    const table = readRange(file, 0, tableSizeOf(modules))
    return (id, source) => {
      try {
        const start = table.readUInt32BE(id * WORD_BYTES)
        const end = Math.min(table.readUInt32BE((id + 1) * WORD_BYTES), size)
        const entry = readRange(file, start, end - start)
        const bytecode = entry.subarray(WORD_BYTES)
        return entry.readUInt32BE() === checksumOf(source, bytecode) ? bytecode : undefined
      } catch {
        return undefined
      }
    }
  } catch {
    return undefined
  }
}

/** Compiles every function, without running any. The cache is valid only with the V8 flags of this process. */
export function writeCodeCache(modules: ModuleFile): void {
  const { setFlagsFromString } = process.getBuiltinModule('v8')
  const daemonOnly = new Set(modules.daemonOnly)
  const entries = modules.paths.map((filename, id) => {
    // A daemon compiles its modules from source.
    if (daemonOnly.has(id)) return Buffer.alloc(0)
    const source = modules.readSource(id)
    setFlagsFromString('--no-lazy')
    const script = new Script(source.toString(), { filename })
    setFlagsFromString('--lazy')
    const bytecode = script.createCachedData()
    return Buffer.concat([encodeWord(checksumOf(source, bytecode)), bytecode])
  })
  let end = tableSizeOf(modules)
  const table = [encodeWord(end)]
  for (const { length } of entries) {
    end += length
    table.push(encodeWord(end))
  }
  // Running processes keep the earlier file.
  const temporary = `${cachePath(modules)}.${process.pid}`
  writeFileSync(temporary, Buffer.concat([...table, ...entries]))
  renameSync(temporary, cachePath(modules))
}

function tableSizeOf({ paths }: ModuleFile): number {
  return (paths.length + 1) * WORD_BYTES
}

function cachePath({ path }: ModuleFile): string {
  return `${path}.${process.version}-${process.arch}.cache`
}

/** V8 checks its own version and flags, but only the length of the source, and not the bytecode. */
function checksumOf(source: Buffer, bytecode: Buffer): number {
  return crc32(bytecode, crc32(source))
}

function encodeWord(value: number): Buffer {
  const word = Buffer.alloc(WORD_BYTES)
  word.writeUInt32BE(value)
  return word
}
