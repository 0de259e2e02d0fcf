/**
 * One request and one response between two hosts, over TLS 1.3 with self-signed certificates. Each side proves that it
 * knows the secret with an HMAC over the connection's exported keying material (RFC 8446, section 7.5), so a proof is
 * useless on any other connection. The hash of the TLS key identifies the host.
 */
import { createHmac } from 'node:crypto'
import { once } from 'node:events'
import type { Socket } from 'node:net'
import { connect, createServer, type TLSSocket } from 'node:tls'
import * as z from 'zod'
import { isEqualConstantTime } from '../../../lib/domain/access/bootstrap-token.ts'
import { type Address, type BootstrapUrl, deriveKey, parseAddress } from '../../../lib/domain/join/bootstrap-url.ts'
import { keyHash, publicKeyOf, signLeaf, validity } from '../../../lib/pki/certificates.ts'
import { readPeerCertificate } from '../../../lib/pki/peer-certificate.ts'
import { withDeadline } from '../../../lib/time/deadline.ts'
import { scaledTimeout } from '../../../lib/time/timeouts.ts'

export interface Identity {
  readonly id: string
  readonly key: string
  readonly cert: string
  readonly channelKey: Buffer
}

const Request = z.object({ proof: z.string(), request: z.enum(['status', 'admit']) })
const Response = z.object({ proof: z.string(), body: z.unknown().optional() })
export type RequestName = z.output<typeof Request>['request']

const EXPORTER_LABEL = 'EXPORTER-flotilla-bootstrap'
const MAX_MESSAGE_BYTES = 64 * 1024
const MAX_CONNECTIONS = 512
/** Covers the handshake and the caller's proof, and a whole status request. */
const EXCHANGE_TIMEOUT_MS = 5_000
/** An admission makes several API requests. */
const ADMIT_TIMEOUT_MS = 30_000
/** The proofs take the place of certificate verification. */
const TLS = { minVersion: 'TLSv1.3', rejectUnauthorized: false } as const

export async function createIdentity(key: string, url: BootstrapUrl): Promise<Identity> {
  const subject = { commonName: 'flotilla-bootstrap' }
  const publicKey = publicKeyOf(key)
  const template = { subject, publicKey, names: [], serverAuth: true, clientAuth: true, ...validity(365, Date.now()) }
  const cert = await signLeaf({ subject, key }, template)
  return { id: keyHash(publicKey), key, cert, channelKey: deriveKey(url, 'channel') }
}

/** Resolves with the other host's ID and its response, once that host has proven the secret. */
export async function call(
  identity: Identity,
  address: string,
  request: RequestName,
  signal: AbortSignal,
): Promise<{ readonly id: string; readonly body: unknown }> {
  const target = parseAddress(address)
  if (target === undefined) throw new Error('not a valid address')
  const socket = connect({ ...target, ...TLS, key: identity.key, cert: identity.cert })
  socket.on('error', () => undefined) // reported by the pending read
  try {
    return await withDeadline(signal, timeoutOf(request), async () => {
      await once(socket, 'secureConnect')
      const id = peerIdOf(socket)
      const proofs = proofsOf(socket, identity, identity.id, id)
      socket.write(`${JSON.stringify({ proof: proofs.client, request })}\n`)
      const { proof, body } = await readMessage(socket, Response)
      if (!isEqualConstantTime(proof, proofs.server)) throw new Error('it has a different bootstrap URL')
      return { id, body }
    })
  } finally {
    socket.destroy()
  }
}

const timeoutOf = (request: RequestName) => scaledTimeout(request === 'admit' ? ADMIT_TIMEOUT_MS : EXCHANGE_TIMEOUT_MS)

/** `callerId` belongs to a host that has proven the secret. */
export type Handler = (request: RequestName, callerId: string, signal: AbortSignal) => Promise<unknown>

/** Without a host, listens on all IPv4 and IPv6 addresses. Returns the function that closes the listener. */
export async function listen(identity: Identity, address: Partial<Address>, handle: Handler): Promise<() => void> {
  const { key, cert } = identity
  const server = createServer({ ...TLS, key, cert, requestCert: true, handshakeTimeout: timeoutOf('status') })
  const sockets = new Set<Socket>()
  server.maxConnections = MAX_CONNECTIONS
  server.on('connection', (socket: Socket) => sockets.add(socket.once('close', () => sockets.delete(socket))))
  server.on('tlsClientError', (_, socket) => socket.destroy())
  server.on('secureConnection', (socket) => {
    socket.on('error', () => undefined) // the caller retries
    respond(socket, identity, handle).catch(() => socket.destroy())
  })
  await once(server.listen(address), 'listening')
  server.on('error', () => undefined) // a failed accept affects only that caller
  return () => {
    server.close()
    for (const socket of sockets) socket.destroy()
  }
}

async function respond(socket: TLSSocket, identity: Identity, handle: Handler): Promise<void> {
  const id = peerIdOf(socket)
  const proofs = proofsOf(socket, identity, id, identity.id)
  const { proof, request } = await withDeadline(undefined, timeoutOf('status'), () => readMessage(socket, Request))
  const response = isEqualConstantTime(proof, proofs.client)
    ? {
        proof: proofs.server,
        body: await withDeadline(undefined, timeoutOf(request), (end) => handle(request, id, end)),
      }
    : { proof: '' }
  socket.end(`${JSON.stringify(response)}\n`, () => socket.destroy())
}

function peerIdOf(socket: TLSSocket): string {
  const certificate = readPeerCertificate(socket)
  if (certificate === undefined) throw new Error('it presented no certificate')
  return keyHash(certificate.publicKey)
}

/** The two directions have different proofs, so that neither can be reflected. */
function proofsOf(socket: TLSSocket, { channelKey }: Identity, clientId: string, serverId: string) {
  const binding = socket.exportKeyingMaterial(32, EXPORTER_LABEL, Buffer.from(`${clientId} ${serverId}`))
  const proofOf = (role: string) => createHmac('sha256', channelKey).update(role).update(binding).digest('hex')
  return { client: proofOf('client'), server: proofOf('server') }
}

/** Reads one line of JSON. */
async function readMessage<T>(socket: TLSSocket, schema: z.ZodType<T>): Promise<T> {
  const chunks: Buffer[] = []
  let bytes = 0
  for await (const chunk of socket.iterator({ destroyOnReturn: false }) as AsyncIterable<Buffer>) {
    chunks.push(chunk)
    bytes += chunk.length
    if (bytes > MAX_MESSAGE_BYTES || chunk.includes('\n')) break
  }
  if (bytes === 0) throw new Error('it closed the connection')
  try {
    return schema.parse(JSON.parse(Buffer.concat(chunks).toString()))
  } catch (cause) {
    throw new Error('it does not speak the bootstrap protocol', { cause })
  }
}
