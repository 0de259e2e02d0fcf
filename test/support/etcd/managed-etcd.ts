/** Servers with managed etcd members on loopback, and eight writers that fail over between them. */

import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import { setTimeout as delay } from 'node:timers/promises'
import * as assert from 'uvu/assert'
import { ConfigMap } from '../../../crds/index.ts'
import { isApiError } from '../../../lib/client/api-error.ts'
import type { ApiClient } from '../../../lib/client/client.ts'
import { freePorts } from '../network/free-ports.ts'
import { runProcess } from '../processes/process.ts'
import { BUNDLE, flotilla, type Product, type ProductOptions, startProduct } from '../processes/product.ts'
import { tempDir } from '../temp-dir.ts'
import { until } from '../until.ts'

const SERVER = ['server', '--store', 'etcd']
/** Free ports, which each server keeps. */
export const PORTS = ['--etcd-listen-client', '127.0.0.1:0', '--etcd-listen-peer', '127.0.0.1:0']

export const startFirst = (args: readonly string[] = [], options: ProductOptions = {}): Promise<Product> =>
  startProduct([...SERVER, '--cluster-init', ...PORTS, ...args], options)

export const joinArguments = (kubeconfig: string): string[] => [...SERVER, '--join', kubeconfig, ...PORTS]

/** A server may wait seconds for its turn to join, during which an outgoing connection could take an ephemeral port. */
export async function joinServer(kubeconfig: string, options: ProductOptions = {}): Promise<Product> {
  const [client, peer] = await freePorts(2)
  const ports = ['--etcd-listen-client', `127.0.0.1:${client}`, '--etcd-listen-peer', `127.0.0.1:${peer}`]
  return startProduct([...SERVER, '--join', kubeconfig, ...ports], options)
}

export async function startThreeServers(): Promise<[Product, Product, Product]> {
  const first = await startFirst()
  return [first, ...(await Promise.all([joinServer(first.kubeconfig), joinServer(first.kubeconfig)]))]
}

export async function crashServers(servers: readonly Product[]): Promise<void> {
  for (const { admin, process } of servers) {
    await admin.close()
    await process.crash()
  }
}

/** Returns the kubeconfig that another host gets from the command printed by `flotilla token create --server`. */
export async function admittedByToken(first: Product): Promise<string> {
  const { stdout: line } = await flotilla(['token', 'create', '--server', '--uses', '1'], first)
  const configDir = tempDir()
  const { code, stderr } = await flotilla([...line.trim().split(' ').slice(1), '--config-dir', configDir], first)
  assert.is(code, 0, stderr)
  return join(configDir, 'server.kubeconfig')
}

/** Joins like the `discovery:` key of a cloud-config, with an unreachable proxy in the environment. */
export async function joinByUrl(first: Product): Promise<Product> {
  const { stdout: url } = await flotilla(['token', 'create', '--server', '--uses', '1', '--url'], first)
  const proxy = 'http://127.0.0.1:1'
  const env = { HTTPS_PROXY: proxy, https_proxy: proxy, HTTP_PROXY: proxy, http_proxy: proxy, ALL_PROXY: proxy }
  return startProduct([...SERVER, '--discovery', url.trim(), ...PORTS], { env })
}

/** Restarts a server without its original flags, which it restores from the data directory. */
export const restartFromDataDir = (dataDir: string, args: readonly string[] = []): Promise<Product> =>
  startProduct([...SERVER, ...args], { dataDir })

/** Runs a server that must not become ready, and returns its error message. */
export async function failedStart(dataDir: string, args: readonly string[] = []): Promise<string> {
  const listen = ['--listen', '--legacy-listen', '--fleet-listen'].flatMap((flag) => [flag, '127.0.0.1:0'])
  const argv = [process.execPath, BUNDLE, ...SERVER, ...listen, '--data-dir', dataDir, ...args]
  const { code, stdout, stderr } = await runProcess(argv, { timeoutMs: 90_000 })
  assert.is.not(code, 0)
  assert.not.match(stdout, 'ready:')
  return stderr.trimEnd().split('\n').at(-1) ?? ''
}

export interface MemberNotes {
  readonly name: string
  readonly phase: string
  readonly clientUrl: string
  readonly peerUrl: string
}

export function memberNotes(dataDir: string): MemberNotes {
  return JSON.parse(readFileSync(join(dataDir, 'etcd-member.json'), 'utf8'))
}

/** The PID of a server's managed etcd. */
export function etcdPid(dataDir: string): number {
  return Number(readFileSync(join(dataDir, 'etcd.pid'), 'utf8'))
}

/** Whether the process exists and is not a zombie. */
export function isRunning(pid: number): boolean {
  try {
    return readFileSync(`/proc/${pid}/cmdline`, 'utf8') !== ''
  } catch {
    return false // no such process any more
  }
}

export interface Writers {
  readonly acknowledged: number
  /** The longest time without an acknowledged write since the last call. */
  takeLongestGapMs(): number
  /** Writes at a low rate until `work` settles, which leaves the CPU to it. */
  throttleDuring<T>(work: Promise<T>): Promise<T>
  stop(): Promise<void>
  /** Throws unless `client` returns every acknowledged write. */
  check(client: ApiClient): Promise<void>
}

const WRITERS = 8
/** The writers measure outages, not throughput, so they need not saturate the host. */
const PAUSE_MS = 15
const THROTTLED_PAUSE_MS = 500
const IN = { namespace: 'default' }

/** Each writer increments its own object, conditional on the last version it saw. `targets` may change at any time. */
export function startWriters(targets: readonly (ApiClient | undefined)[]): Writers {
  const acknowledged = new Map<string, number>()
  let count = 0
  let lastMs = performance.now()
  let longestMs = 0
  let going = true
  let pauseMs = PAUSE_MS
  const note = (name: string, n: number) => {
    acknowledged.set(name, n)
    count++
    const nowMs = performance.now()
    longestMs = Math.max(longestMs, nowMs - lastMs)
    lastMs = nowMs
  }
  async function one(at: number): Promise<void> {
    const name = `writer-${at}`
    for (let n = 1, turn = at; going; turn++) {
      const client = targets[turn % targets.length]
      try {
        if (client === undefined) throw new Error('that server is away')
        while (going) {
          await writeOnce(client, name, n)
          note(name, n++)
          await delay(pauseMs)
        }
      } catch {
        // The server is down or the outcome is unknown. Fail over, and read before the next write.
        await delay(PAUSE_MS)
      }
    }
  }
  const all = Promise.all(Array.from({ length: WRITERS }, (_, at) => one(at)))
  return {
    get acknowledged() {
      return count
    },
    takeLongestGapMs() {
      const longest = Math.max(longestMs, performance.now() - lastMs)
      longestMs = 0
      return Math.round(longest)
    },
    throttleDuring(work) {
      pauseMs = THROTTLED_PAUSE_MS
      return work.finally(() => {
        pauseMs = PAUSE_MS
      })
    },
    async stop() {
      going = false
      await all
    },
    async check(client) {
      for (const [name, n] of acknowledged) {
        // Only a failed request is repeated. The first response must contain the write.
        const read = async () => ({ data: (await readIfExists(client, name))?.data })
        const { data } = await until(read, { what: `a response about ${name}`, timeoutMs: 15_000 })
        assert.ok(Number(data?.n) >= n, `${name}=${n} was acknowledged, ${data?.n} is there`)
      }
    },
  }
}

const readIfExists = (client: ApiClient, name: string) =>
  client.get(ConfigMap, name, IN).catch((error: unknown) => {
    if (isApiError(error, 404)) return undefined
    throw error
  })

async function writeOnce(client: ApiClient, name: string, n: number): Promise<void> {
  const data = { n: String(n) }
  const current = await readIfExists(client, name)
  if (current === undefined) await client.create(ConfigMap, { metadata: { name }, data }, IN)
  else if (Number(current.data?.n) < n) await client.update(ConfigMap, { ...current, data }, IN)
}
