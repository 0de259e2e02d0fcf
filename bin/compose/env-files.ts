/**
 * Gives Compose copies of the env files that it cannot read: it rejects UTF-16, and takes a file with bare CR line ends
 * for a single line.
 */
import { hash } from 'node:crypto'
import { existsSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import { readFile, stat } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { basename, join, resolve } from 'node:path'
import { isRecord, recordAt } from '../../crds/kind/record.ts'
import { ProjectError } from '../../lib/domain/operations/compose/error.ts'
import { decodeTextLeniently, isUtf16 } from '../../lib/encoding/text-encoding.ts'
import { errorMessage } from '../../lib/util/errors.ts'
import { readUnresolved } from './config.ts'
import type { ComposeCommand } from './program.ts'

const QUOTED_VALUE_OR_BARE_CR = /^([ \t]*(?:export +)?[\w.-]+[ \t]*[=:][ \t]*(?:"(?:[^"\\]|\\.)*"|'[^']*'))|\r(?!\n)/gm
/** The keys through which a service can get an `env_file`. */
const ENV_FILE_KEYS = /env_file|include|extends/

/** Private, because the copies hold passwords. It is removed when the process exits. */
let copyDirectory: string | undefined

/** In a file that also has LF line ends, a CR between quotes is part of the value. Pure. */
export function normalizeLineEnds(text: string): string {
  if (!text.includes('\n')) return text.replaceAll('\r', '\n')
  return text.replace(QUOTED_VALUE_OR_BARE_CR, (_match, assignment: string | undefined) => assignment ?? '\n')
}

/** Undefined if the file is unreadable, which Compose reports when it loads the project. */
export async function readEnvFile(file: string): Promise<string | undefined> {
  const bytes = await readFile(file).catch(() => undefined)
  return bytes && normalizeLineEnds(decode(file, bytes))
}

/** A Python environment is often a directory named `.env`, which Compose skips. */
export async function listDefaultEnvFiles(directories: readonly string[]): Promise<string[]> {
  if (/^(?:1|t|true)$/i.test(process.env.COMPOSE_DISABLE_ENV_FILE ?? '')) return []
  const files: string[] = []
  for (const directory of new Set(directories)) {
    const file = join(directory, '.env')
    if (existsSync(file) && !(await stat(file)).isDirectory()) files.push(file)
  }
  return files
}

/** The flags with which Compose reads `envFiles`, or else the `.env` in the project's directory. */
export async function listEnvFlags(envFiles: readonly string[], directory?: string): Promise<string[]> {
  const usesDefault = envFiles.length === 0 && directory !== undefined
  const files = usesDefault ? await listDefaultEnvFiles([directory]) : envFiles
  const copies = await Promise.all(files.map(copyIfUnsupported))
  if (usesDefault && copies[0] === undefined) return []
  return files.flatMap((file, index) => ['--env-file', copies[index] ?? file])
}

/** The flags of a Compose file that replaces the services' `env_file` with copies. Empty if none needs a copy. */
export async function listOverrideFlags(
  command: ComposeCommand,
  { texts, directory }: { readonly texts: readonly string[]; readonly directory: string },
  signal: AbortSignal,
): Promise<string[]> {
  if (!texts.some((text) => ENV_FILE_KEYS.test(text))) return []
  // Early versions of Compose lack the first flag.
  const written =
    (await readUnresolved(command, '--no-env-resolution', signal)) ??
    (await readUnresolved(command, '--no-interpolate', signal))
  const overrides: string[] = []
  for (const [name, service] of Object.entries(recordAt(written, 'services') ?? {})) {
    const listed: unknown[] = isRecord(service) ? [service.env_file ?? []].flat() : []
    const entries = listed.map((entry) => (isRecord(entry) ? entry : { path: entry }))
    const copies = await Promise.all(entries.map(({ path }) => copyIfUnsupported(resolve(directory, String(path)))))
    if (copies.every((copy) => copy === undefined)) continue
    const replaced = entries.map((entry, index) => ({ ...entry, path: copies[index] ?? entry.path }))
    overrides.push(`  ${JSON.stringify(name)}:\n    env_file: !override ${JSON.stringify(replaced)}\n`)
  }
  return overrides.length === 0 ? [] : ['-f', writeCopy('env-files.yaml', `services:\n${overrides.join('')}`)]
}

/** Resolves with the path of the copy. A pipe is left to Compose, because it can be read only once. */
async function copyIfUnsupported(file: string): Promise<string | undefined> {
  const stats = await stat(file).catch(() => undefined)
  const bytes = stats?.isFile() ? await readFile(file).catch(() => undefined) : undefined
  if (bytes === undefined) return undefined
  const text = decode(file, bytes)
  const normalized = normalizeLineEnds(text)
  return isUtf16(bytes) || normalized !== text ? writeCopy(basename(file), normalized) : undefined
}

function decode(file: string, bytes: Buffer): string {
  try {
    return decodeTextLeniently(bytes)
  } catch (cause) {
    throw new ProjectError(`cannot read the env file ${file}: ${errorMessage(cause)}`, { cause })
  }
}

/** The copy's name ends with `name`, because Compose prints it in its errors. */
function writeCopy(name: string, text: string): string {
  if (copyDirectory === undefined) {
    const directory = mkdtempSync(join(tmpdir(), 'flotilla-env-'))
    process.once('exit', () => rmSync(directory, { recursive: true, force: true }))
    copyDirectory = directory
  }
  const path = join(copyDirectory, `${hash('sha256', text).slice(0, 12)}-${name}`)
  if (!existsSync(path)) writeFileSync(path, text, { mode: 0o600 })
  return path
}
