/** Mutual authentication of the bootstrap channel, over real TLS connections. */

import { once } from 'node:events'
import type { AddressInfo } from 'node:net'
import { connect, createServer, type TLSSocket } from 'node:tls'
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { call, createIdentity, type Identity, listen } from '../../../../../bin/install/bootstrap/channel.ts'
import { parseBootstrapUrl } from '../../../../../lib/domain/join/bootstrap-url.ts'
import { generatePrivateKey } from '../../../../../lib/pki/certificates.ts'
import { freePorts } from '../../../../support/network/free-ports.ts'

const test = suite('bootstrap channel')
const SECRET = '0123456789abcdef'
const host = '127.0.0.1'
const { signal } = new AbortController()

async function identityWith(secret: string): Promise<Identity> {
  const url = parseBootstrapUrl(`flotilla://peers/${host}#bootstrap:1:0:abc123.${secret}`)
  return createIdentity(await generatePrivateKey(), url)
}

const failureOf = (identity: Identity, port: number) =>
  call(identity, `${host}:${port}`, 'status', signal).then(JSON.stringify, (error: Error) => error.message)

async function startListener() {
  const [identity, [port = 0]] = await Promise.all([identityWith(SECRET), freePorts(1)])
  const callers: string[] = []
  const close = await listen(identity, { host, port }, async (_, callerId) => callers.push(callerId))
  return { identity, port, callers, [Symbol.dispose]: close }
}

/** A TLS server that does not know the secret. */
async function startStranger({ key, cert }: Identity, serve: (socket: TLSSocket) => void) {
  const server = createServer({ key, cert }, (socket) => serve(socket.on('error', () => undefined)))
  await once(server.listen(0, host), 'listening')
  return { port: (server.address() as AddressInfo).port, [Symbol.dispose]: () => void server.close() }
}

test('hosts with the secret identify each other, and a wrong secret never reaches the handler', async () => {
  using listener = await startListener()
  const caller = await identityWith(SECRET)
  assert.equal(await call(caller, `${host}:${listener.port}`, 'status', signal), { id: listener.identity.id, body: 1 })
  assert.match(await failureOf(await identityWith('x'.repeat(16)), listener.port), /different bootstrap URL/)
  assert.equal(listener.callers, [caller.id])
})

test('a proof of the secret cannot be replayed on another connection, even with the same TLS keys', async () => {
  using listener = await startListener()
  const caller = await identityWith(SECRET)
  let seen = ''
  using relay = await startStranger(listener.identity, (socket) => {
    const onward = connect({ host, port: listener.port, key: caller.key, cert: caller.cert, rejectUnauthorized: false })
    socket.pipe(onward.on('error', () => undefined)).pipe(socket)
    socket.on('data', (chunk) => {
      seen += chunk
    })
  })
  assert.match(await failureOf(caller, relay.port), /different bootstrap URL/)
  assert.equal(listener.callers, [])
  assert.match(seen, /^\{"proof":"[0-9a-f]{64}","request":"status"\}\n$/)
})

test('a caller rejects a response that echoes its own proof or never ends', async () => {
  const [caller, stranger] = await Promise.all([identityWith(SECRET), identityWith('x'.repeat(16))])
  using echo = await startStranger(stranger, (socket) => socket.pipe(socket))
  assert.match(await failureOf(caller, echo.port), /different bootstrap URL/)
  using flood = await startStranger(stranger, (socket) => socket.resume().write('x'.repeat(100_000)))
  assert.match(await failureOf(caller, flood.port), /does not speak the bootstrap protocol/)
})

test.run()
