/**
 * Benchmarks run a copy of dist/, so that a concurrent build cannot affect them. The copy includes the store's native
 * addon and the service files. It is placed under node_modules, where older builds find their addon.
 */
import { cpSync, existsSync, mkdirSync, mkdtempSync, rmSync } from 'node:fs'
import { join } from 'node:path'

const ROOT = join(import.meta.dirname, '../../..')
const CACHE = join(ROOT, 'node_modules/.cache')

/** Gives `flotilla up` the store, the processes and the log level of an installed server. */
export const INSTALLED_FLAGS = ['--store=etcd', '--controllers=separate', '--log-level=info'] as const

let copied: string | undefined

/** Path of the program to measure. FLOTILLA_BENCH_DIST selects another build directory. */
export function bundle(): string {
  copied ??= copyOf(process.env.FLOTILLA_BENCH_DIST ?? join(ROOT, 'dist'))
  return join(copied, 'dist/flotilla.js')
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
  return directory
}
