/**
 * Queries the machine's name servers for one name. A server that stays silent is not waited out: the next server, or the next
 * attempt, starts beside it, and a late response still counts. A pod's resolver therefore gets an answer within its own timeout if
 * a server is down or a packet is lost, and a slow server has all the time that resolv.conf gives it.
 */
import { setMaxListeners } from 'node:events'
import { exchange } from './exchange.ts'
import { RCODE } from './lookup.ts'
import type { Transport } from './message.ts'

export interface Upstreams {
  /** In the order in which they are queried. */
  readonly servers: readonly string[]
  /** `options timeout:` of resolv.conf. */
  readonly timeoutMs: number
  /** `options attempts:` of resolv.conf. */
  readonly attempts: number
}

export interface UpstreamResponse {
  readonly server: string
  readonly answer: Buffer
}

/** Three servers are queried within a client's default timeout of 5 s. */
const STAGGER_MS = 1_500
/** How long a slower, earlier server may overrule NXDOMAIN from a later one: it may know private names. Also below 5 s. */
const OVERRULE_MS = 4_000

const rcodeOf = (answer: Buffer) => answer.readUInt8(3) & 0xf

/** Another server may still have an answer. */
export function isServerFailure(answer: Buffer): boolean {
  return rcodeOf(answer) === RCODE.SERVFAIL || rcodeOf(answer) === RCODE.REFUSED
}

/** Resolves with the first usable response, else with the last failure that a server reported, else with undefined. */
export function queryUpstreams(
  { servers, timeoutMs, attempts }: Upstreams,
  packet: Buffer,
  transport: Transport,
): Promise<UpstreamResponse | undefined> {
  // TCP retransmits by itself.
  const queue = Array.from({ length: transport === 'udp' ? attempts : 1 }, () => servers).flat()
  const staggerMs = Math.min(STAGGER_MS, timeoutMs)
  const deadlineMs = Math.max(timeoutMs * attempts, (queue.length - 1) * staggerMs + timeoutMs)
  const begunMs = performance.now()
  const failed = new Set<string>()
  const finished = new AbortController()
  setMaxListeners(0, finished.signal)
  return new Promise((resolve) => {
    let best: UpstreamResponse | undefined
    let isHolding = false
    let stagger: NodeJS.Timeout | undefined
    const finish = (): void => {
      clearTimeout(stagger)
      clearTimeout(deadline)
      finished.abort()
      resolve(best)
    }
    let deadline = setTimeout(finish, deadlineMs)
    const isFirstLeft = (server: string | undefined) => server === servers.find((one) => !failed.has(one))
    const onFailure = (server: string, answer: Buffer | undefined): void => {
      failed.add(server)
      if (answer && !isHolding) best = { server, answer }
      if (isHolding ? isFirstLeft(best?.server) : failed.size === servers.length) finish()
      else if (!isHolding) sendNext()
    }
    const onAnswer = (server: string, answer: Buffer): void => {
      best = { server, answer }
      isHolding = rcodeOf(answer) === RCODE.NXDOMAIN && !isFirstLeft(server)
      clearTimeout(stagger)
      clearTimeout(deadline)
      const holdMs = begunMs + Math.min(OVERRULE_MS, timeoutMs) - performance.now()
      if (isHolding && holdMs > 0) deadline = setTimeout(finish, holdMs)
      else finish()
    }
    const onResult = (server: string, answer: Buffer | undefined): void => {
      if (finished.signal.aborted) return
      if (answer === undefined || isServerFailure(answer)) onFailure(server, answer)
      else onAnswer(server, answer)
    }
    const sendNext = (): void => {
      clearTimeout(stagger)
      const server = queue.shift()
      if (server === undefined) return
      if (failed.has(server)) return void sendNext()
      stagger = setTimeout(sendNext, staggerMs)
      exchange(server, packet, transport, finished.signal).then(
        (answer) => onResult(server, answer),
        () => onResult(server, undefined),
      )
    }
    if (servers.length === 0) finish()
    else sendNext()
  })
}
