/**
 * Benchmarks run a copy of dist/, so that a concurrent build cannot affect them. The copy includes the store's native
 * addon and the service files. It is placed under node_modules, where older builds find their addon.
 */
import { execFileSync } from 'node:child_process'
import { cpSync, existsSync, mkdirSync, mkdtempSync, rmSync } from 'node:fs'
import { join } from 'node:path'

const ROOT = join(import.meta.dirname, '../../..')
const CACHE = join(ROOT, 'node_modules/.cache')
const CODE_CACHE_TIMEOUT_MS = 120_000

/** Gives `flotilla up` the store, the processes and the log level of an installed server. */
export const INSTALLED_FLAGS = ['--store=etcd', '--controllers=separate', '--log-level=info'] as const

export const DEFAULT_DIST = process.env.FLOTILLA_BENCH_DIST ?? join(ROOT, 'dist')

const copies = new Map<string, string>()
let selected = { dist: DEFAULT_DIST, isUsed: false }

/** Path of the program to measure. FLOTILLA_BENCH_DIST selects another build directory. */
export function bundle(): string {
  const copy = copies.get(selected.dist) ?? copyOf(selected.dist)
  copies.set(selected.dist, copy)
  selected.isUsed = true
  return join(copy, 'dist/flotilla.js')
}

/** Runs a measurement on the build in `dist`. Throws if it did not use that build. */
export async function withBuild<T>(dist: string, measure: () => Promise<T>): Promise<T> {
  const previous = selected
  selected = { dist, isUsed: false }
  try {
    const result = await measure()
    if (!selected.isUsed) throw new Error("the benchmark runs this checkout's source instead of a build")
    return result
  } finally {
    selected = previous
  }
}

function copyOf(dist: string): string {
  mkdirSync(CACHE, { recursive: true })
  const directory = mkdtempSync(join(CACHE, 'bench-'))
  process.once('exit', () => rmSync(directory, { recursive: true, force: true }))
  cpSync(dist, join(directory, 'dist'), { recursive: true, filter: (path) => !path.endsWith('.map') })
  for (const name of ['prebuilds', 'manifests']) {
    const beside = join(dist, '..', name)
    if (existsSync(beside)) cpSync(beside, join(directory, name), { recursive: true })
  }
  writeCodeCache(join(directory, 'dist'))
  return directory
}

/** The build's own cache can be for another Node.js, or for CI's snapshot. Releases up to 0.4.0 have no such script. */
function writeCodeCache(dist: string): void {
  const script = join(dist, 'write-code-caches.js')
  if (existsSync(script)) execFileSync(process.execPath, [script], { timeout: CODE_CACHE_TIMEOUT_MS })
}
