/** Reads tar-split.json.gz, in which overlay2 keeps everything of a layer's tar archive but the contents of its files. */
import { createReadStream } from 'node:fs'
import { lstat, realpath } from 'node:fs/promises'
import { dirname, join, posix } from 'node:path'
import { pipeline } from 'node:stream'
import { createGunzip } from 'node:zlib'
import type { ExpectedFile, LayerArchive } from './layer.ts'

interface Entry {
  readonly type: number
  readonly name?: string
  /** Only a file with content has a size. */
  readonly size?: number
  /** In base64: the checksum of a file, or the bytes of a segment. */
  readonly payload: string | null
}

/** The type of the entries for headers and padding. */
const SEGMENT = 2

async function* readEntries(index: string, signal: AbortSignal): AsyncGenerator<Entry> {
  const text = pipeline(createReadStream(index, { signal }), createGunzip(), () => {}).setEncoding('utf8')
  let partialLine = ''
  for await (const chunk of text as AsyncIterable<string>) {
    const lines = chunk.split('\n')
    lines[0] = partialLine + lines[0]
    partialLine = lines.pop() ?? ''
    for (const line of lines) yield JSON.parse(line)
  }
}

export async function listExpectedFiles(index: string, signal: AbortSignal): Promise<Map<string, ExpectedFile>> {
  const files = new Map<string, ExpectedFile>()
  for await (const { name, size, payload } of readEntries(index, signal)) {
    if (name && size) files.set(posix.resolve('/', name), { size, checksum: payload ?? '' })
    // A later entry replaces an earlier one.
    else if (name) files.delete(posix.resolve('/', name))
  }
  return files
}

/** Reassembles the archive from which Docker unpacked `directory`. */
export async function assembleLayer(index: string, directory: string, signal: AbortSignal): Promise<LayerArchive> {
  let sizeBytes = 0
  for await (const { type, size = 0, payload } of readEntries(index, signal))
    sizeBytes += type === SEGMENT ? Buffer.byteLength(payload ?? '', 'base64') : size
  return { sizeBytes, content: readArchive(index, await realpath(directory), signal) }
}

async function* readArchive(index: string, root: string, signal: AbortSignal): AsyncGenerator<Buffer> {
  let checkedParent = root
  for await (const { type, name = '', size, payload } of readEntries(index, signal)) {
    if (type === SEGMENT) yield Buffer.from(payload ?? '', 'base64')
    if (!size) continue
    // A later entry of the layer may have replaced the file with a device, or with a link to the host's files.
    const path = join(root, posix.resolve('/', name))
    const parent = dirname(path)
    const isDirect = parent === checkedParent || (await realpath(parent)) === parent
    if (!isDirect || !(await lstat(path)).isFile()) throw new Error(`"${name}" is not a regular file of the layer`)
    checkedParent = parent
    yield* createReadStream(path, { end: size - 1, signal })
  }
}
