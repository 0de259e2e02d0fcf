import { X509Certificate } from 'node:crypto'
import type { TLSSocket } from 'node:tls'
import { memoize } from '../util/memoize.ts'

const MAX_SHARED_BYTES = 2_048

const parsed = new WeakMap<TLSSocket, X509Certificate>()
/** Parsing costs as much as ten requests, so the connections of a client share the result. */
const parseDer = memoize((der) => new X509Certificate(Buffer.from(der, 'latin1')), MAX_SHARED_BYTES)

/**
 * The certificate that the peer presented, verified or not. Node's own method for this leaks about 5 KB of native memory
 * per connection if the client also sends its CA, as Node.js clients do (measured on 20.20 and 24.16).
 */
export function readPeerCertificate(socket: TLSSocket): X509Certificate | undefined {
  const known = parsed.get(socket)
  if (known !== undefined) return known
  // The result is empty without a certificate, and null once the socket is destroyed.
  const raw: Buffer | undefined = socket.getPeerCertificate()?.raw
  if (raw === undefined) return undefined
  const certificate = parseDer(raw.toString('latin1'))
  parsed.set(socket, certificate)
  return certificate
}
