import { execFile } from 'node:child_process'
import { readFile } from 'node:fs/promises'
import { join } from 'node:path'
import { promisify } from 'node:util'

export interface Source {
  /** Relative to the root, with forward slashes. */
  readonly path: string
  readonly text: string
}

const run = promisify(execFile)
const LIST_TIMEOUT_MS = 10_000
const LIST_MAX_BYTES = 16 * 1024 * 1024

async function read(root: string, path: string): Promise<Source | undefined> {
  try {
    const text = await readFile(join(root, path), 'utf8')
    return { path, text: text.includes('\0') ? '' : text }
  } catch (error) {
    const { code } = error as NodeJS.ErrnoException
    if (code === 'ENOENT' || code === 'EISDIR') return undefined // removed but still in the index; a submodule or link
    throw error
  }
}

/** Returns the path of every file that git tracks or does not ignore, sorted. */
export async function repositoryPaths(root: string): Promise<string[]> {
  const args = ['ls-files', '-z', '--cached', '--others', '--exclude-standard']
  const { stdout } = await run('git', args, { cwd: root, timeout: LIST_TIMEOUT_MS, maxBuffer: LIST_MAX_BYTES })
  return [...new Set(stdout.split('\0').filter((path) => path !== ''))].sort()
}

/** Reads every repository file. Images have no text. */
export async function repositorySources(root: string): Promise<Source[]> {
  const paths = await repositoryPaths(root)
  const sources = await Promise.all(paths.map((path) => read(root, path)))
  return sources.filter((source) => source !== undefined)
}
