/**
 * Discovers API servers from EndpointSlices, and caches them on disk for starts without the kubeconfig's server.
 *
 * The list is polled, because it rarely changes and a watch would cost one more connection per machine.
 */
import { isDeepStrictEqual } from 'node:util'
import type { Logger } from 'pino'
import { EndpointSlice } from '../../crds/kubernetes/endpoint-slice.ts'
import { SERVICE_NAME_LABEL } from '../../crds/kubernetes/well-known-keys.ts'
import { isServerSlice } from '../../crds/subnet/server-slices.ts'
import { createBackoff } from '../async/backoff.ts'
import type { Runnable } from '../controller/runnable.ts'
import { sleep, systemClock } from '../time/clock.ts'
import { explainApiFailure, isApiError } from './api-error.ts'
import type { ApiReader } from './client.ts'
import { readServers, SERVER_NAME, writeServers } from './server-addresses.ts'
import { createServerList, type ServerAddress, type ServerList } from './server-list.ts'

export interface KnownServersOptions {
  /** Always included, and tried first at startup. */
  readonly configured: ServerAddress
  /** The cache file. */
  readonly file: string
  /** A second cache file, for a start without the disk of the first. */
  readonly copy?: string | undefined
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

const POLL_INTERVAL_MS = 30_000
/** The first poll interval after a start, failure or change. */
const FIRST_POLL_MS = 2_000
const HTTPS_PORT = 6443
/** Leaves out the slices of Services, which grow with the number of pods. */
const SLICE_QUERY = { namespace: 'default', labelSelector: `!${SERVICE_NAME_LABEL}` }

export function knownServers({
  configured,
  file,
  copy,
  log,
  refreshIntervalMs = POLL_INTERVAL_MS,
}: KnownServersOptions): KnownServers {
  const files = copy === undefined ? [file] : [file, copy]
  const cached = files.map(readServers)
  let found = cached.find((servers) => servers.length > 0) ?? []
  let isSaved = cached.every((servers) => isDeepStrictEqual(servers, found))
  const list = createServerList([configured, ...found])
  const server = `${configured.host}:${configured.port}`
  const pause = createBackoff({ firstMs: Math.min(FIRST_POLL_MS, refreshIntervalMs), maxMs: refreshIntervalMs })

  const poll = async (client: Pick<ApiReader, 'list'>, signal: AbortSignal): Promise<void> => {
    const { items } = await client.list(EndpointSlice, { ...SLICE_QUERY, signal })
    const now = addressesOf(items)
    // An empty list means that the server has not registered yet.
    if (now.length === 0 || (isSaved && isDeepStrictEqual(now, found))) return
    found = now
    isSaved = true
    pause.reset()
    list.replace([configured, ...found])
    for (const path of files)
      await writeServers(path, found).catch((err: unknown) =>
        log.warn({ err, file: path }, 'cannot save the list of API servers'),
      )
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
