/**
 * Discovers API servers from EndpointSlices, and caches them on disk for starts without the kubeconfig's server.
 *
 * The list is polled, because it rarely changes and a watch would cost one more connection per machine.
 */
import { readFileSync } from 'node:fs'
import { mkdir, rename, writeFile } from 'node:fs/promises'
import { dirname } from 'node:path'
import { isDeepStrictEqual } from 'node:util'
import type { KubeConfig } from '@kubernetes/client-node'
import type { Logger } from 'pino'
import { EndpointSlice } from '../../crds/kubernetes/endpoint-slice.ts'
import { isServerSlice } from '../../crds/subnet/server-slices.ts'
import { createBackoff } from '../async/backoff.ts'
import type { Runnable } from '../controller/runnable.ts'
import { sleep, systemClock } from '../time/clock.ts'
import { explainApiFailure, isApiError } from './api-error.ts'
import type { ApiReader } from './client.ts'
import { createServerList, type ServerAddress, type ServerList } from './server-list.ts'

export interface KnownServersOptions {
  /** Always included, and tried first at startup. */
  readonly configured: ServerAddress
  /** The cache file. */
  readonly file: string
  readonly log: Logger
  /** Default 30 000. */
  readonly refreshIntervalMs?: number
}

export interface KnownServers {
  readonly list: ServerList
  /** The addresses that the servers publish, one for each. Empty for a single server without etcd. */
  announced(): readonly ServerAddress[]
  /** Updates the list ahead of the next poll. */
  refresh(client: Pick<ApiReader, 'list'>, signal: AbortSignal): Promise<void>
  /** Keeps the list current and logs why the servers are unreachable. */
  follow(client: Pick<ApiReader, 'list'>): Runnable
}

/** The name in every server's certificate. */
const SERVER_NAME = 'flotilla'
const POLL_INTERVAL_MS = 30_000
/** The first poll interval after a start, failure or change. */
const FIRST_POLL_MS = 2_000
const HTTPS_PORT = 6443

export function knownServers({
  configured,
  file,
  log,
  refreshIntervalMs = POLL_INTERVAL_MS,
}: KnownServersOptions): KnownServers {
  let found = read(file)
  const list = createServerList([configured, ...found])
  const server = `${configured.host}:${configured.port}`
  const pause = createBackoff({ firstMs: Math.min(FIRST_POLL_MS, refreshIntervalMs), maxMs: refreshIntervalMs })

  const poll = async (client: Pick<ApiReader, 'list'>, signal: AbortSignal): Promise<void> => {
    const { items } = await client.list(EndpointSlice, { namespace: 'default', signal })
    const now = addressesOf(items)
    // An empty list means that the server has not registered yet.
    if (now.length === 0 || isDeepStrictEqual(now, found)) return
    found = now
    pause.reset()
    list.replace([configured, ...found])
    await write(file, found).catch((err: unknown) => log.warn({ err, file }, 'cannot save the list of API servers'))
  }
  const start = async (client: Pick<ApiReader, 'list'>, signal: AbortSignal): Promise<void> => {
    let lastLogged: string | undefined
    do {
      const why = await poll(client, signal).then(
        () => undefined,
        (error: unknown) => (isApiError(error, 403) ? undefined : explainApiFailure(server, error)),
      )
      if (signal.aborted) return
      if (why !== undefined && why !== lastLogged) log.warn(why)
      if (why === undefined && lastLogged !== undefined) log.warn('an API server is reachable again')
      if (why !== lastLogged) pause.reset()
      lastLogged = why
    } while (await sleep(systemClock, pause.nextMs(), signal))
  }
  return {
    list,
    announced: () => found,
    refresh: poll,
    follow: (client) => ({ name: 'API servers', start: (signal) => start(client, signal) }),
  }
}

/** Throws if the kubeconfig has no current cluster. */
export function serverOf(kubeconfig: KubeConfig): ServerAddress {
  const cluster = kubeconfig.getCurrentCluster()
  if (!cluster) throw new Error('the kubeconfig names no current cluster')
  const { hostname, port, protocol } = new URL(cluster.server)
  const address = {
    host: hostname.replace(/^\[(.*)\]$/, '$1'),
    port: Number(port || (protocol === 'http:' ? 80 : 443)),
  }
  return cluster.tlsServerName === undefined ? address : { ...address, serverName: cluster.tlsServerName }
}

type Slice = Pick<EndpointSlice, 'endpoints' | 'ports' | 'metadata'>

/** Every address on its slice's first TCP port; those that are not ready come last. */
export function addressesOf(slices: readonly Slice[]): ServerAddress[] {
  const serverSlices = slices.filter(({ metadata }) => isServerSlice(metadata))
  const all = serverSlices.flatMap(({ endpoints, ports }) => {
    const port = ports?.find(({ protocol }) => (protocol ?? 'TCP') === 'TCP')?.port ?? HTTPS_PORT
    return endpoints.flatMap(({ addresses, conditions }) =>
      addresses.map((host) => ({
        isReady: conditions?.ready !== false,
        address: { host, port, serverName: SERVER_NAME },
      })),
    )
  })
  return all.toSorted((one, other) => Number(other.isReady) - Number(one.isReady)).map(({ address }) => address)
}

/** Empty if the file is missing or invalid; the configured server is still known. */
function read(file: string): ServerAddress[] {
  try {
    const found: unknown = JSON.parse(readFileSync(file, 'utf8'))
    return Array.isArray(found) ? found.filter(isAddress) : []
  } catch {
    return []
  }
}

function isAddress(value: unknown): value is ServerAddress {
  const { host, port, serverName } = (value ?? {}) as Record<string, unknown>
  return typeof host === 'string' && Number.isInteger(port) && serverName === SERVER_NAME
}

async function write(file: string, servers: readonly ServerAddress[]): Promise<void> {
  await mkdir(dirname(file), { recursive: true, mode: 0o700 })
  await writeFile(`${file}.new`, JSON.stringify(servers), { mode: 0o600 })
  await rename(`${file}.new`, file)
}
