/** Reads and verifies a Debian package of Flotilla. */
import { createHash } from 'node:crypto'
import { mkdtemp, readdir, readFile, rm } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join, relative, resolve } from 'node:path'
import { errorMessage } from '../util/errors.ts'
import { isProgramMissing, run, userToolEnv } from './command.ts'

export interface DebianPackage {
  readonly path: string
  readonly content: Buffer
  /** Of `content`, in hexadecimal. */
  readonly sha256: string
  readonly sizeBytes: number
  /** Identifies the program's files and the maintainer scripts. It differs between two builds of one version. */
  readonly build: string
  readonly version: string
  /** Debian's name, such as amd64. */
  readonly architecture: string
  readonly installedBytes: number
  /** Its controllers can run an upgrade. */
  readonly hasController: boolean
  /** The first line of each control field. */
  readonly fields: ReadonlyMap<string, string>
}

const AR_MAGIC = '!<arch>\n'
const AR_HEADER_BYTES = 60
const UNPACK_TIMEOUT_MS = 120_000
/** Leaves out /usr/share/doc, which minimal systems do not install. */
const BUILD_FILES = /^(?:usr\/lib\/|DEBIAN\/(?:pre|post)(?:inst|rm)$)/
const NO_DPKG = 'dpkg-deb is not on your PATH; install dpkg (on macOS: brew install dpkg)'
const NEXT = 'copy it again, or build it with "npm run package"'

/** Rejects if the file is missing, truncated, corrupt or not a package of Flotilla. */
export async function readPackage(file: string, signal: AbortSignal): Promise<DebianPackage> {
  const path = resolve(file)
  const content = await readFile(path, { signal }).catch((cause: NodeJS.ErrnoException) => {
    throw new Error(`cannot read ${file}: ${cause.code === 'ENOENT' ? 'no such file' : errorMessage(cause)}`, { cause })
  })
  if (!content.toString('latin1', 0, 32).startsWith(`${AR_MAGIC}debian-binary`))
    throw new Error(`${file} is not a Debian package: pass the .deb file from "npm run package"`)
  if (!isComplete(content)) throw new Error(`${file} is truncated: ${NEXT}`)
  const control = await runDpkgDeb(file, ['--field', path], signal)
  const fields = new Map([...control.matchAll(/^([\w-]+): (.*)$/gm)].map(([, name = '', value = '']) => [name, value]))
  if (fields.get('Package') !== 'flotilla')
    throw new Error(`${file} is a package of ${fields.get('Package')}, not of Flotilla`)
  return {
    path,
    content,
    sha256: createHash('sha256').update(content).digest('hex'),
    sizeBytes: content.length,
    build: await readBuild(file, signal),
    version: fields.get('Version') ?? '',
    architecture: fields.get('Architecture') ?? '',
    installedBytes: Number(fields.get('Installed-Size') ?? 0) * 1024,
    hasController: fields.get('Flotilla-Upgrade-Controller') === 'yes',
    fields,
  }
}

async function runDpkgDeb(file: string, args: readonly string[], signal: AbortSignal): Promise<string> {
  const options = { signal, env: userToolEnv(), timeoutMs: UNPACK_TIMEOUT_MS }
  const { code, stdout, stderr } = await run('dpkg-deb', args, options).catch((cause) => {
    signal.throwIfAborted()
    const reason = isProgramMissing(cause) ? NO_DPKG : errorMessage(cause)
    throw new Error(`cannot read ${file}: ${reason}`, { cause })
  })
  if (code === 0) return stdout
  if (stderr.includes('No space left'))
    throw new Error(`cannot unpack ${file}: ${tmpdir()} is full; set TMPDIR to another directory`)
  throw new Error(`${file} is damaged (${stderr.trim().split('\n').at(-1)}): ${NEXT}`)
}

/**
 * Computes what installed-build.sh prints on a host that has this package. It uses MD5 because dpkg records those
 * checksums for every installed package. They only tell builds apart; SHA-256 protects the package.
 */
async function readBuild(file: string, signal: AbortSignal): Promise<string> {
  const root = await mkdtemp(join(tmpdir(), 'flotilla-package-'))
  try {
    await runDpkgDeb(file, ['--raw-extract', resolve(file), join(root, 'tree')], signal)
    const lines: string[] = []
    for (const entry of await readdir(root, { recursive: true, withFileTypes: true })) {
      const path = join(entry.parentPath, entry.name)
      const name = relative(join(root, 'tree'), path)
      if (!entry.isFile() || !BUILD_FILES.test(name)) continue
      const checksum = createHash('md5')
        .update(await readFile(path, { signal }))
        .digest('hex')
      lines.push(`${checksum}  ${name}\n`)
    }
    return createHash('sha256').update(lines.toSorted().join('')).digest('hex')
  } finally {
    await rm(root, { recursive: true, force: true })
  }
}

/** Whether the ar archive contains all of its data member, which follows the control member. */
function isComplete(archive: Buffer): boolean {
  for (let at = AR_MAGIC.length; at + AR_HEADER_BYTES <= archive.length; ) {
    const header = archive.toString('latin1', at, at + AR_HEADER_BYTES)
    const size = Math.abs(Number(header.slice(48, 58)))
    at += AR_HEADER_BYTES + size
    if (header.startsWith('data.tar')) return at <= archive.length
    at += size % 2
  }
  return false
}
