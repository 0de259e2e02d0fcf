/** Starts Flotilla as a user does, and reads its ready line and kubeconfig. */
import { readFileSync } from 'node:fs'
import { readFile } from 'node:fs/promises'
import { join } from 'node:path'
import { parse } from 'yaml'
import { type RunningProcess, startProcess } from '../../support/processes/process.ts'
import { tempDir } from '../../support/temp-dir.ts'
import type { Target } from '../load/connection.ts'
import { bundle } from './bundle.ts'

export interface BenchFleet extends AsyncDisposable {
  readonly pid: number
  readonly dataDir: string
  /** `<data-dir>/endpoints.json`. */
  readonly endpoints: Readonly<Record<string, string>>
  /** The API with the admin's certificate. */
  readonly api: Target
  /** From the start of the process to its ready line. */
  readonly readyMs: number
  /** Its most recent output. */
  readonly lines: readonly string[]
}

const started = new Set<RunningProcess>()
/** Other resources that `stopAll` must release. */
export const openFixtures = new Set<AsyncDisposable>()
const READY_TIMEOUT_MS = 90_000
const STOP_TIMEOUT_MS = 60_000

/** Runs `flotilla <args>` until disposed, in a new data directory by default. */
export async function startBenchFleet(args: readonly string[], dataDir = tempDir()): Promise<BenchFleet> {
  const command = [
    process.execPath,
    ...nodeFlags(),
    bundle(),
    ...args,
    '--data-dir',
    dataDir,
    '--listen',
    '127.0.0.1:0',
    '--legacy-listen',
    '127.0.0.1:0',
  ]
  const startMs = performance.now()
  const running = await startProcess(command, { env: args[0] === 'server' ? readMallocSettings('server') : {} })
  started.add(running)
  try {
    const ready = await running.waitForLine(/^ready: kubeconfig (.+)$/, { timeoutMs: READY_TIMEOUT_MS })
    const readyMs = performance.now() - startMs
    const api = await targetOf(ready[1] ?? '')
    const endpoints = JSON.parse(await readFile(join(dataDir, 'endpoints.json'), 'utf8'))
    const { pid, lines } = running
    return { pid, lines, dataDir, endpoints, api, readyMs, [Symbol.asyncDispose]: () => stop(running) }
  } catch (error) {
    await stop(running)
    throw error
  }
}

/** Stops all instances cleanly on an early exit. A killed `up` would leak its machines' networks. */
export async function stopAll(): Promise<void> {
  await Promise.allSettled([...started].map(stop))
  await Promise.allSettled([...openFixtures].map((fixture) => fixture[Symbol.asyncDispose]()))
}

/** The allocator's environment variables in the installed service. */
export function readMallocSettings(service: 'server' | 'controllers'): Record<string, string> {
  const unit = readFileSync(join(import.meta.dirname, `../../../bin/install/files/flotilla-${service}.service`), 'utf8')
  const settings = [...unit.matchAll(/\b(MALLOC_\w+)=(\d+)/g)]
  return Object.fromEntries(settings.map(([, name, value]) => [name, value]))
}

/** For profiles: FLOTILLA_BENCH_NODE_FLAGS="--cpu-prof --cpu-prof-dir=…". */
export function nodeFlags(): string[] {
  return (process.env.FLOTILLA_BENCH_NODE_FLAGS ?? '').split(' ').filter((flag) => flag !== '')
}

async function stop(running: RunningProcess): Promise<void> {
  started.delete(running)
  await running.stop('SIGTERM', { timeoutMs: STOP_TIMEOUT_MS })
}

interface Kubeconfig {
  readonly clusters: readonly [{ readonly cluster: Readonly<Record<string, string>> }]
  readonly users: readonly [{ readonly user: Readonly<Record<string, string>> }]
}

export async function targetOf(kubeconfigPath: string): Promise<Target> {
  const { clusters, users } = parse(await readFile(kubeconfigPath, 'utf8')) as Kubeconfig
  const [{ cluster }] = clusters
  const [{ user }] = users
  const { hostname, port } = new URL(cluster.server ?? '')
  const decoded = (base64: string | undefined) => Buffer.from(base64 ?? '', 'base64').toString()
  const tls = {
    ca: decoded(cluster['certificate-authority-data']),
    cert: decoded(user['client-certificate-data']),
    key: decoded(user['client-key-data']),
  }
  return { host: hostname, port: Number(port), tls }
}
