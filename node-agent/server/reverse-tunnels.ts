/**
 * Keeps a tunnel open to each API server while the Machine's Reachable condition reports that one of them cannot
 * connect to this agent. A tunnel leads only to the agent's endpoint, which authenticates each connection as usual.
 */
import { performServerHandshake } from 'node:http2'
import type { Duplex } from 'node:stream'
import type { KubeConfig } from '@kubernetes/client-node'
import type { Logger } from 'pino'
import type { Condition } from '../../crds/kind/metadata.ts'
import type { Machine } from '../../crds/machine/machine.ts'
import { createBackoff } from '../../lib/async/backoff.ts'
import { isApiError } from '../../lib/client/api-error.ts'
import type { ApiReader } from '../../lib/client/client.ts'
import type { KnownServers } from '../../lib/client/known-servers.ts'
import type { ServerAddress } from '../../lib/client/server-list.ts'
import { upgradeConnection } from '../../lib/client/upgrade.ts'
import { findCondition } from '../../lib/controller/conditions.ts'
import { DONE, type Result } from '../../lib/controller/controller.ts'
import { createLoop } from '../../lib/controller/loop.ts'
import {
  asConnection,
  REVERSE_TUNNEL_PATH,
  REVERSE_TUNNEL_PROTOCOL,
  startSession,
} from '../../lib/domain/agent-api/reverse-tunnel.ts'
import { REACHABLE, REACHABLE_REASONS } from '../../lib/domain/machines/reachable.ts'
import { sleep, systemClock } from '../../lib/time/clock.ts'
import { errorMessage } from '../../lib/util/errors.ts'

interface ReverseTunnelOptions {
  readonly kubeconfig: KubeConfig
  readonly client: Pick<ApiReader, 'list'>
  readonly servers: KnownServers
  readonly log: Logger
}

interface Tunnel {
  readonly address: string
  readonly socket: Duplex
  streams: number
}

type Accept = (connection: Duplex) => void

const UPGRADE = { path: REVERSE_TUNNEL_PATH, protocol: REVERSE_TUNNEL_PROTOCOL }
const BACKOFF = { firstMs: 100, maxMs: 3_000 }
/** Limits the rate of attempts if every tunnel closes at once. */
const MIN_INTERVAL_MS = 100

const addressOf = ({ host, port }: ServerAddress): string => `${host}:${port}`

export class ReverseTunnels {
  readonly #options: ReverseTunnelOptions
  readonly #tunnels = new Set<Tunnel>()
  readonly #dialing = new Set<string>()
  /** The last logged failure of each address. */
  readonly #failures = new Map<string, string>()
  readonly #loop = createLoop()
  readonly #backoff = createBackoff(BACKOFF)
  /** Undefined while all servers connect directly. */
  #condition: Condition | undefined

  constructor(options: ReverseTunnelOptions) {
    this.#options = options
  }

  onMachineChange({ status }: Readonly<Machine>): void {
    const before = this.#condition
    const found = findCondition(status?.conditions, REACHABLE)
    this.#condition = found?.reason === REACHABLE_REASONS.direct ? undefined : found
    if (this.#condition && this.#condition.message !== before?.message) this.#retryNow()
  }

  /** Passes the servers' connections to `accept` until `signal` aborts. */
  async run(accept: Accept, signal: AbortSignal): Promise<void> {
    const sync = async (): Promise<Result> => {
      if (this.#condition) this.#openMissing(accept, signal)
      else for (const { socket, streams } of this.#tunnels) if (streams === 0) socket.destroy()
      const isIdle = this.#condition === undefined && this.#tunnels.size === 0
      return isIdle ? DONE : { requeueAfterMs: this.#backoff.nextMs() }
    }
    await sleep(systemClock, MIN_INTERVAL_MS, signal)
    await this.#loop.run({ sync, coalesceMs: MIN_INTERVAL_MS }, signal)
    for (const { socket } of this.#tunnels) socket.destroy()
  }

  #retryNow(): void {
    this.#backoff.reset()
    this.#loop.wake()
  }

  /** The kubeconfig's address may be a load balancer, so it is dialed until every server has a tunnel. */
  #openMissing(accept: Accept, signal: AbortSignal): void {
    const { servers, client } = this.#options
    const announced = servers.announced().map(addressOf)
    // The server that lacks a tunnel may be a new one. The regular poll reports failures.
    if (this.#condition?.status === 'False') servers.refresh(client, signal).catch(() => {})
    else if (this.#tunnels.size >= Math.max(1, announced.length)) return
    const connected = [...this.#tunnels].map(({ address }) => address).filter((one) => announced.includes(one))
    for (const server of servers.list.inOrder())
      if (![...connected, ...this.#dialing].includes(addressOf(server))) void this.#open(server, accept, signal)
  }

  async #open(server: ServerAddress, accept: Accept, signal: AbortSignal): Promise<void> {
    const { kubeconfig, log } = this.#options
    const address = addressOf(server)
    this.#dialing.add(address)
    try {
      const socket = await upgradeConnection(kubeconfig, server, UPGRADE, signal)
      this.#failures.delete(address)
      if (signal.aborted) socket.destroy()
      else this.#serve({ address, socket, streams: 0 }, accept)
    } catch (error) {
      // 409: the server already has a tunnel from this machine.
      if (signal.aborted || isApiError(error, 409)) return
      const cause = isApiError(error, 404) ? 'the server is too old; upgrade it' : errorMessage(error)
      if (this.#failures.get(address) !== cause) log.warn({ server: address, cause }, 'cannot open a tunnel')
      this.#failures.set(address, cause)
    } finally {
      this.#dialing.delete(address)
    }
  }

  #serve(tunnel: Tunnel, accept: Accept): void {
    const { log } = this.#options
    const { address: server, socket } = tunnel
    startSession(socket, performServerHandshake).on('stream', (stream) => {
      const connection = asConnection(stream)
      if (stream.closed) return void connection.destroy()
      tunnel.streams += 1
      stream.once('close', () => tunnel.streams--).respond()
      accept(connection)
    })
    socket.once('close', () => {
      log.info({ server, cause: socket.errored?.message }, 'tunnel closed')
      this.#tunnels.delete(tunnel)
      this.#retryNow()
    })
    log.info({ server }, 'tunnel opened')
    this.#tunnels.add(tunnel)
    this.#retryNow()
  }
}
