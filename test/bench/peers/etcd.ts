/**
 * etcd for comparison: the one on PATH, or else the distribution's package, downloaded once and unpacked under
 * node_modules/.cache. Requests use its HTTP APIs, which add less overhead than its Go client would.
 */
import { existsSync } from 'node:fs'
import { mkdir, mkdtemp, readdir, rename, rm } from 'node:fs/promises'
import { createServer } from 'node:net'
import { join } from 'node:path'
import { runProcess, startProcess } from '../../support/processes/process.ts'
import { commandPath } from '../../support/requirements.ts'
import { tempDir } from '../../support/temp-dir.ts'
import { until } from '../../support/until.ts'
import { hostOf } from '../flotilla/units.ts'
import type { Target } from '../load/connection.ts'
import { NUMBER, requestText } from '../load/template.ts'

const PACKAGE = 'etcd-server'
const CACHE = join(import.meta.dirname, '../../../node_modules/.cache')
const UNPACKED = join(CACHE, 'etcd-3.4')
const FETCH_TIMEOUT_MS = 120_000

export interface Etcd extends AsyncDisposable {
  readonly pid: number
  readonly target: Target
}

/** Starts one member in a new directory with the v2 API enabled. Rejects with instructions if etcd is unavailable. */
export async function startPeerEtcd(flags: readonly string[] = []): Promise<Etcd> {
  const dataDir = tempDir()
  const [client, peer] = [await freePort(), await freePort()]
  const [clientUrl, peerUrl] = [`http://127.0.0.1:${client}`, `http://127.0.0.1:${peer}`]
  const running = await startProcess([
    ...[await etcdPath(), '--data-dir', dataDir, '--enable-v2', '--log-level', 'error', ...flags],
    ...['--listen-client-urls', clientUrl, '--advertise-client-urls', clientUrl],
    ...[
      '--listen-peer-urls',
      peerUrl,
      '--initial-advertise-peer-urls',
      peerUrl,
      '--initial-cluster',
      `default=${peerUrl}`,
    ],
  ])
  const healthy = async () => (await fetch(`${clientUrl}/health`)).ok
  await until(healthy, { timeoutMs: 15_000, what: 'etcd healthy' })
  return {
    pid: running.pid,
    target: { host: '127.0.0.1', port: client },
    [Symbol.asyncDispose]: async () => void (await running.stop()),
  }
}

async function freePort(): Promise<number> {
  const server = createServer()
  await new Promise<void>((resolve) => server.listen(0, '127.0.0.1', resolve))
  const address = server.address()
  await new Promise((resolve) => server.close(resolve))
  if (address === null || typeof address === 'string') throw new Error('no free port')
  return address.port
}

async function etcdPath(): Promise<string> {
  const cached = join(UNPACKED, 'usr/bin/etcd')
  const installed = commandPath('etcd')
  if (installed !== undefined) return installed
  if (!existsSync(cached)) await fetchPackage()
  return cached
}

/** Unpacks into a temporary directory and renames it, so that concurrent runs never see a partial package. */
async function fetchPackage(): Promise<void> {
  await mkdir(CACHE, { recursive: true })
  const directory = await mkdtemp(join(CACHE, 'etcd-'))
  try {
    await must(['apt-get', 'download', PACKAGE], directory)
    const archive = (await readdir(directory)).find((name) => name.endsWith('.deb'))
    if (archive === undefined) throw new Error('apt-get left no package')
    await must(['dpkg', '-x', archive, 'tree'], directory)
    await rename(join(directory, 'tree'), UNPACKED)
  } catch (cause) {
    if (!existsSync(UNPACKED))
      throw new Error(`no etcd: install it, or let "apt-get download ${PACKAGE}" work`, { cause })
  } finally {
    await rm(directory, { recursive: true, force: true })
  }
}

async function must(command: readonly string[], cwd: string): Promise<void> {
  const { code, stderr } = await runProcess(command, { cwd, timeoutMs: FETCH_TIMEOUT_MS })
  if (code !== 0) throw new Error(`${command.join(' ')} exited with ${code}: ${stderr}`)
}

/** v3 through the JSON gateway: one put, as kube-apiserver's create ends in one transaction. */
export function putV3(target: Target, valueBytes: number): string {
  // Base64 of 8 digits does not begin at a digit's boundary, so the number goes into the key as the text of base64.
  const key = `YmVuY2gv${NUMBER}`
  const body = JSON.stringify({ key, value: Buffer.alloc(valueBytes, 'x').toString('base64') })
  return requestText({ method: 'POST', path: '/v3/kv/put', host: hostOf(target), body })
}

export function putV2(target: Target, valueBytes: number): string {
  const type = 'application/x-www-form-urlencoded'
  const body = `value=${'x'.repeat(valueBytes)}`
  return requestText({ method: 'PUT', path: `/v2/keys/bench/${NUMBER}`, host: hostOf(target), type, body })
}

/** One of the keys that `putV2` has written. */
export function getV2(target: Target): string {
  return requestText({ method: 'GET', path: `/v2/keys/bench/${NUMBER}`, host: hostOf(target) })
}

/** Reads all keys written by the puts above, or the first `limit`, in one request. */
export function rangeV3(target: Target, limit = 0): string {
  const base64 = (text: string) => Buffer.from(text).toString('base64')
  const body = JSON.stringify({ key: base64('bench/'), range_end: base64('bench0'), limit })
  return requestText({ method: 'POST', path: '/v3/kv/range', host: hostOf(target), body })
}
