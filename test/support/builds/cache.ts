/** Builds a directory once for its inputs, and shares it between processes, runs and checkouts. */
import { spawn } from 'node:child_process'
import { createHash } from 'node:crypto'
import { once } from 'node:events'
import { existsSync, mkdirSync, readdirSync, readFileSync, renameSync, statSync, utimesSync } from 'node:fs'
import { open } from 'node:fs/promises'
import { join } from 'node:path'
import { removeTree } from '../temp-dir.ts'

const CACHE = join(import.meta.dirname, '../../../node_modules/.cache/builds')
const ENTRY_NAME = /^[0-9a-f]{16}$/
const LOCK_TIMEOUT_S = 1_800
/** For each kind. */
const KEPT_ENTRIES = 2
/** The time that a caller has to copy from an entry. */
const IN_USE_MS = 600_000

export interface BuildKey {
  /** Entries of one kind are built one at a time, and evict each other. */
  readonly kind: string
  /** Everything that determines the result. */
  readonly inputs: readonly string[]
}

/** Hashes the names and contents of files and directory trees. `paths` are relative to `root`. */
export function digestFiles(root: string, paths: readonly string[]): string {
  const hash = createHash('sha256')
  const add = (path: string): void => {
    const fullPath = join(root, path)
    const status = statSync(fullPath)
    if (status.isDirectory()) for (const name of readdirSync(fullPath).sort()) add(join(path, name))
    else hash.update(`${path}\0${status.size}\0`).update(readFileSync(fullPath))
  }
  for (const path of paths.toSorted()) add(path)
  return hash.digest('hex')
}

/**
 * Locks a directory until disposal or the death of this process, which owns the descriptor. Unlike `takeLock`, it also
 * excludes processes in other network namespaces.
 */
async function lockDirectory(directory: string): Promise<AsyncDisposable> {
  const handle = await open(directory)
  try {
    const flock = spawn('flock', ['--wait', String(LOCK_TIMEOUT_S), '0'], { stdio: [handle.fd, 'ignore', 'inherit'] })
    const [code] = await once(flock, 'exit')
    if (code !== 0) throw new Error(`cannot lock ${directory}; look for a test that hangs while it builds there`)
    return { [Symbol.asyncDispose]: () => handle.close() }
  } catch (error) {
    await handle.close()
    throw error
  }
}

/** Returns false if the entry does not exist. */
function markUsed(entry: string): boolean {
  if (!existsSync(entry)) return false
  const now = new Date()
  utimesSync(entry, now, now)
  return true
}

/** Removes the least recently used entries. Each is renamed first, so that a crash leaves no incomplete one. */
function evict(directory: string, staging: string): void {
  const entries = readdirSync(directory)
    .filter((name) => ENTRY_NAME.test(name))
    .map((name) => join(directory, name))
  const lastUseMs = (entry: string): number => statSync(entry).mtimeMs
  const newestFirst = entries.toSorted((a, b) => lastUseMs(b) - lastUseMs(a))
  for (const entry of newestFirst.slice(KEPT_ENTRIES)) {
    if (Date.now() - lastUseMs(entry) < IN_USE_MS) continue
    renameSync(entry, staging)
    removeTree(staging)
  }
}

/**
 * Returns the directory for a key, after `build` has filled it if it was missing. Do not change it, and copy from it at
 * once, because a later build may evict it.
 */
export async function buildOnce(
  { kind, inputs }: BuildKey,
  build: (output: string) => Promise<unknown>,
  cache = CACHE,
): Promise<string> {
  const directory = join(cache, kind)
  const digest = createHash('sha256').update(JSON.stringify(inputs)).digest('hex')
  const entry = join(directory, digest.slice(0, 16))
  if (markUsed(entry)) return entry

  mkdirSync(directory, { recursive: true })
  await using _lock = await lockDirectory(directory)
  if (markUsed(entry)) return entry
  const staging = join(directory, 'staging')
  removeTree(staging)
  mkdirSync(staging)
  await build(staging)
  renameSync(staging, entry)
  markUsed(entry)
  evict(directory, staging)
  return entry
}
