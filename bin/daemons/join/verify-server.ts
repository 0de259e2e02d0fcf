/** Verifies a server against a CA key hash and checks the clock skew, before any secret is sent. */
import { X509Certificate } from 'node:crypto'
import type { IncomingMessage } from 'node:http'
// biome-ignore lint/style/noRestrictedImports: reads the certificate chain from the socket
import { request } from 'node:https'
import type { TLSSocket } from 'node:tls'
import type { JoinCredentials } from '../../../lib/domain/join/credentials.ts'
import { selectPinnedCas } from '../../../lib/pki/certificates.ts'
import { DeadlineError, withDeadline } from '../../../lib/time/deadline.ts'
import { COMMAND_TIMEOUT_MS, scaledTimeout } from '../../../lib/time/timeouts.ts'

/** Certificates are backdated by this much. */
const CLOCK_TOLERANCE_MS = 5 * 60_000

/** Resolves to the server's CA certificate in PEM format, or to both CAs during a rotation. */
export async function verifyServer(
  { server, caHash }: Pick<JoinCredentials, 'server' | 'caHash'>,
  signal: AbortSignal,
): Promise<string> {
  let isReached = false
  const onReached = () => {
    isReached = true
  }
  const requestDeadline = withDeadline(signal, scaledTimeout(COMMAND_TIMEOUT_MS), (deadline) =>
    probeServer(server, onReached, deadline),
  )
  const { chain, date } = await requestDeadline.catch((cause) => {
    if (signal.aborted) throw cause
    throw new Error(`cannot reach a server at ${server.host}: ${describeConnectError(server, cause, isReached)}`, {
      cause,
    })
  })
  // The presented chain is untrusted until a certificate matches the pinned key.
  const authorities = selectPinnedCas(caHash, chain)
  if (authorities.length === 0)
    throw new Error(
      `the CA of ${server.host} does not match --ca-hash: it belongs to another fleet, or the connection is intercepted. Get a new join command with flotilla token create`,
    )
  if (date !== undefined) checkClockSkew(Date.parse(date), Date.now())
  return authorities.join('')
}

interface Answer {
  readonly chain: readonly X509Certificate[]
  readonly date: string | undefined
}

function probeServer({ hostname, port }: URL, onReached: () => void, signal: AbortSignal): Promise<Answer> {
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

/** Throws on clock skew, which would break certificate validation and log timestamps. */
export function checkClockSkew(serverMs: number, hereMs: number): void {
  if (Number.isNaN(serverMs) || Math.abs(serverMs - hereMs) <= CLOCK_TOLERANCE_MS) return
  const [here, there] = [hereMs, serverMs].map((ms) => new Date(ms).toISOString().slice(0, 16))
  throw new Error(
    `this host's clock reads ${here}Z but the server's reads ${there}Z: correct the wrong one (timedatectl set-ntp true), then join again`,
  )
}

const LOOPBACK = /^(?:127\..*|\[::1\]|localhost)$/
const REASONS: readonly (readonly [code: RegExp, reason: string])[] = [
  [/^ECONNREFUSED$/, 'connection refused (ECONNREFUSED). Check that the server is running on this port'],
  [/^(?:ENOTFOUND|EAI_AGAIN)$/, "the name does not resolve. Use an IP address, or fix this host's DNS"],
  [/^E(?:HOST|NET)UNREACH$/, 'no route to host. Use an address in a network that both hosts share'],
]
const WRONG_PORT = 'the service on this port is not a Flotilla server. Check the port'
const LOOPBACK_HINT =
  'connection refused (ECONNREFUSED), and this is a loopback address. Start the server with --listen 0.0.0.0:6443 and create a new token there'

function describeConnectError({ hostname }: URL, cause: unknown, isReached: boolean): string {
  if (isReached && cause instanceof DeadlineError)
    return `${WRONG_PORT}. If the server is only overloaded (${cause.message}), pass a longer --lease-duration`
  if (isReached) return WRONG_PORT
  if (cause instanceof DeadlineError) return `${cause.message}. Check the address and any firewall in between`
  const { code = '', message = '' } = (cause ?? {}) as { code?: string; message?: string }
  if (code === 'ECONNREFUSED' && LOOPBACK.test(hostname)) return LOOPBACK_HINT
  return REASONS.find(([pattern]) => pattern.test(code))?.[1] ?? (message || code)
}
