/**
 * The first words with a server that is known by the hash of its authority's key alone: who answers there, and what time
 * it is. Nothing secret is said.
 */
import { X509Certificate } from 'node:crypto'
import type { IncomingMessage } from 'node:http'
import { request } from 'node:https'
import type { TLSSocket } from 'node:tls'
import { trustedBy } from '../lib/certificates.ts'
import { DeadlineError, withDeadline } from '../lib/deadline.ts'
import { COMMAND_TIMEOUT_MS, scaledTimeout } from '../lib/timeouts.ts'
import type { Invitation } from './invitation.ts'

/** Certificates count from so long before they were signed. */
const CLOCK_TOLERANCE_MS = 5 * 60_000

/** Resolves with the server's authority, PEM, or two while one replaces the other. Rejects with a sentence. */
export async function meetServer(
  { server, caHash }: Pick<Invitation, 'server' | 'caHash'>,
  signal: AbortSignal,
): Promise<string> {
  let isReached = false
  const onReached = () => {
    isReached = true
  }
  const asking = withDeadline(signal, scaledTimeout(COMMAND_TIMEOUT_MS), (deadline) => ask(server, onReached, deadline))
  const { chain, date } = await asking.catch((cause) => {
    if (signal.aborted) throw cause
    throw new Error(`no server answers at ${server.host}: ${whySilent(server, cause, isReached)}`, { cause })
  })
  // The certificates that it shows prove nothing until one has the expected key.
  const authorities = trustedBy(caHash, chain)
  if (authorities.length === 0)
    throw new Error(
      `another authority than --ca-hash says answers at ${server.host}: it is another fleet, or somebody in between. Make a new line with flotilla token create`,
    )
  if (date !== undefined) requireSameTime(Date.parse(date), Date.now())
  return authorities.join('')
}

interface Answer {
  readonly chain: readonly X509Certificate[]
  readonly date: string | undefined
}

function ask({ hostname, port }: URL, onReached: () => void, signal: AbortSignal): Promise<Answer> {
  const host = hostname.replace(/^\[(.*)\]$/, '$1')
  return new Promise((resolve, reject) => {
    const options = { host, port: port || 443, path: '/livez', agent: false, rejectUnauthorized: false, signal }
    const answered = (response: IncomingMessage) => {
      resolve({ chain: chainOf(response.socket as TLSSocket), date: response.headers.date })
      response.destroy()
    }
    request({ ...options, servername: '' }, answered)
      .on('socket', (socket) => socket.once('connect', onReached))
      .on('error', reject)
      .end()
  })
}

function chainOf(socket: TLSSocket): X509Certificate[] {
  const chain: X509Certificate[] = []
  let shown = socket.getPeerCertificate(true)
  while (shown?.raw && !chain.some(({ raw }) => raw.equals(shown.raw))) {
    chain.push(new X509Certificate(shown.raw))
    shown = shown.issuerCertificate
  }
  return chain
}

/** Throws a sentence with both times: certificates, and what people read in logs, count on their being the same. */
export function requireSameTime(serverMs: number, hereMs: number): void {
  if (Number.isNaN(serverMs) || Math.abs(serverMs - hereMs) <= CLOCK_TOLERANCE_MS) return
  const [here, there] = [hereMs, serverMs].map((ms) => new Date(ms).toISOString().slice(0, 16))
  throw new Error(
    `the clock of this host says ${here}Z and the server's ${there}Z: set the wrong one (timedatectl set-ntp true), then join again`,
  )
}

const LOOPBACK = /^(?:127\..*|\[::1\]|localhost)$/
const REASONS: readonly (readonly [code: RegExp, reason: string])[] = [
  [/^ECONNREFUSED$/, 'nobody listens there (ECONNREFUSED). Does the server run, and on this port?'],
  [/^(?:ENOTFOUND|EAI_AGAIN)$/, 'this host does not know the name. Give an address, or mend its DNS'],
  [/^E(?:HOST|NET)UNREACH$/, 'no way leads there. Give an address in a network that both hosts share'],
]
const WRONG_PORT = 'something else than a Flotilla server listens there. Check the port'
const ITSELF =
  'nobody listens there (ECONNREFUSED), and the address means this host itself. Start the server with --listen 0.0.0.0:6443, and make a new line there'

function whySilent({ hostname }: URL, cause: unknown, isReached: boolean): string {
  if (isReached && cause instanceof DeadlineError)
    return `${WRONG_PORT}. If the server is only overloaded (${cause.message}), pass a longer --lease-duration`
  if (isReached) return WRONG_PORT
  if (cause instanceof DeadlineError) return `${cause.message}. Is a firewall between, or has the server moved?`
  const { code = '', message = '' } = (cause ?? {}) as { code?: string; message?: string }
  if (code === 'ECONNREFUSED' && LOOPBACK.test(hostname)) return ITSELF
  return REASONS.find(([pattern]) => pattern.test(code))?.[1] ?? (message || code)
}
