/** Reads objects from files, directories and standard input, in the order given. */
import { readdir, readFile, stat } from 'node:fs/promises'
import { extname, join } from 'node:path'
import type { Readable } from 'node:stream'
import { checkUnitName } from '../../../crds/unit/unit-name.ts'
import { isComposeFile } from '../../../lib/domain/manifests/compose-file.ts'
import { type Manifest, type ManifestError, parseManifests } from '../../../lib/domain/manifests/manifest-text.ts'
import { type DropIn, isUnitFile, unitOfFile } from '../../../lib/domain/manifests/unit-file.ts'
import { decodeText } from '../../../lib/encoding/text-encoding.ts'
import { describeFileError } from '../terminal/failure.ts'

export interface ReadOptions {
  readonly recursive?: boolean | undefined
  readonly stdin: Readable
}

export const STANDARD_INPUT = 'standard input'
/** Extensions read from a directory, in addition to unit files. */
const EXTENSIONS = new Set(['.yaml', '.yml', '.json'])
/** Guards against reading a wrong file, such as a disk image. */
const MAX_FILE_BYTES = 64 * 1024 * 1024

/** Marks a Compose file. Its message is shown if the file is in a directory of manifests. */
export class ComposeFileError extends Error {
  constructor() {
    super('this is a Compose file; pass it to -f by itself')
  }
}

/** An invalid file becomes an entry in the result instead of a rejection. */
export async function readManifests(
  paths: readonly string[],
  { recursive, stdin }: ReadOptions,
): Promise<(Manifest | ManifestError)[]> {
  const found: (Manifest | ManifestError)[] = []
  for (const path of paths) {
    try {
      for (const file of await filesAt(path, recursive === true)) found.push(...(await readOne(file, stdin)))
    } catch (error) {
      found.push(toManifestError(path, error))
    }
  }
  return found
}

/** Adds the next step to a file system error. */
function toManifestError(source: string, cause: unknown): ManifestError {
  const error = cause as NodeJS.ErrnoException
  if (error.syscall === undefined) return { source, error }
  const next = /^https?:\/\//.test(source)
    ? `URLs are not supported: pipe "curl -fsSL ${source} |" into the command and pass -f -`
    : `${describeFileError(error)}; -f takes a readable file or directory, or - for standard input`
  return { source, error: new Error(next, { cause }) }
}

async function filesAt(path: string, recursive: boolean): Promise<string[]> {
  if (path === '-') return [path]
  if (!(await stat(path)).isDirectory()) return [path]
  const entries = await readdir(path, { withFileTypes: true, recursive })
  // Symlinks are included, because mounted ConfigMaps and systemd's directories use them.
  const files = entries.filter((entry) => !entry.isDirectory() && isManifestName(entry.name))
  if (files.length === 0)
    throw new Error(`no .yaml, .yml, .json or unit files found${recursive ? '' : '; use -R to search subdirectories'}`)
  return files.map((entry) => join(entry.parentPath, entry.name)).toSorted()
}

function isManifestName(name: string): boolean {
  return EXTENSIONS.has(extname(name)) || checkUnitName(name) === undefined
}

async function readOne(path: string, stdin: Readable): Promise<(Manifest | ManifestError)[]> {
  const source = path === '-' ? STANDARD_INPUT : path
  try {
    const text = decodeText(path === '-' ? await readStream(stdin) : await readBytes(path))
    if (isUnitFile(text))
      return [{ source, object: unitOfFile(path, text, await readDropIns(path)), duplicateFields: [] }]
    return parseUnlessCompose(text, source)
  } catch (error) {
    return [toManifestError(source, error)]
  }
}

function parseUnlessCompose(text: string, source: string): (Manifest | ManifestError)[] {
  let items: (Manifest | ManifestError)[]
  try {
    items = parseManifests(text, source)
  } catch (error) {
    items = [toManifestError(source, error)]
  }
  if (items.length === 0 || items.some((item) => 'object' in item)) return items
  return isComposeFile(text) ? [{ source, error: new ComposeFileError() }] : items
}

/** Reads `web.service.d/*.conf` for `web.service`, as systemd does. */
async function readDropIns(path: string): Promise<DropIn[]> {
  const directory = `${path}.d`
  const names = await readdir(directory).catch((error: NodeJS.ErrnoException) => {
    if (error.code === 'ENOENT' || error.code === 'ENOTDIR') return []
    throw error
  })
  const files = names.filter((name) => name.endsWith('.conf')).toSorted()
  return await Promise.all(
    files.map(async (name) => ({ name, content: decodeText(await readBytes(join(directory, name))) })),
  )
}

async function readBytes(path: string): Promise<Buffer> {
  const { size } = await stat(path)
  if (size > MAX_FILE_BYTES) throw new Error(`the file is too large for a manifest (${size} bytes)`)
  return await readFile(path)
}

async function readStream(stream: Readable): Promise<Buffer> {
  const chunks: Buffer[] = []
  let bytes = 0
  for await (const chunk of stream) {
    bytes += chunk.length
    if (bytes > MAX_FILE_BYTES)
      throw new Error(`the input is too large for a manifest (more than ${MAX_FILE_BYTES} bytes)`)
    chunks.push(Buffer.from(chunk))
  }
  return Buffer.concat(chunks)
}
