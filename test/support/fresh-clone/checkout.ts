/** Provides what a new user downloads: the repository and its npm packages. */
import { hash } from 'node:crypto'
import { cpSync, existsSync, mkdtempSync, readFileSync, renameSync, rmSync } from 'node:fs'
import { join, resolve } from 'node:path'
import { repositoryPaths } from '../../checks/sources.ts'
import { runProcess } from '../processes/process.ts'

const ROOT = resolve(import.meta.dirname, '../../..')
const INSTALL_INPUTS = ['package.json', 'package-lock.json', 'lib/stubs']
const DOWNLOAD_TIMEOUT_MS = 120_000

/** Copies the files that a clone would have if the working tree were committed. */
export async function copyWorkingTree(target: string): Promise<void> {
  for (const path of await repositoryPaths(ROOT)) {
    const source = join(ROOT, path)
    // If node_modules is a link to another checkout's, .gitignore does not match it.
    if (path === 'node_modules' || !existsSync(source)) continue
    cpSync(source, join(target, path), { verbatimSymlinks: true })
  }
}

async function npm(cwd: string, args: readonly string[]): Promise<string> {
  const argv = ['npm', '--loglevel=error', ...args]
  const { code, stdout, stderr } = await runProcess(argv, { cwd, timeoutMs: DOWNLOAD_TIMEOUT_MS })
  if (code !== 0) throw new Error(`${argv.join(' ')} exited with ${code}: ${stderr}`)
  return stdout.trim()
}

export interface PackageCache {
  readonly directory: string
  /** npm looks up cached responses by their URL. */
  readonly registry: string
}

/**
 * Downloads the locked packages into an npm cache, once for each lock file. It uses the caller's npm configuration, so
 * the user who installs from the cache needs no network, proxy or credentials.
 */
export async function cacheLockedPackages(): Promise<PackageCache> {
  const registry = await npm(ROOT, ['config', 'get', 'registry'])
  const lockFile = readFileSync(join(ROOT, 'package-lock.json'), 'utf8')
  const digest = hash('sha256', registry + lockFile).slice(0, 16)
  const directory = join(ROOT, `node_modules/.cache/npm-${digest}`)
  if (existsSync(directory)) return { directory, registry }

  const project = mkdtempSync(`${directory}-`)
  try {
    for (const path of INSTALL_INPUTS) cpSync(join(ROOT, path), join(project, path), { recursive: true })
    const downloads = join(project, 'cache')
    const flags = ['--include=dev', '--include=optional', '--ignore-scripts', '--no-audit', '--no-fund']
    await npm(project, ['ci', ...flags, '--prefix', '.', '--cache', downloads])
    // Another test may have filled the same cache meanwhile.
    if (!existsSync(directory)) renameSync(downloads, directory)
  } finally {
    rmSync(project, { recursive: true, force: true })
  }
  return { directory, registry }
}
