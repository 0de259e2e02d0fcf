/** TLS connections in a reverse tunnel behave like those over TCP: backpressure, complete data, and a clean close. */
import { once } from 'node:events'
import { performServerHandshake } from 'node:http2'
import { connect, createServer, type Socket } from 'node:net'
import type { Duplex } from 'node:stream'
import { buffer } from 'node:stream/consumers'
import { connect as connectTls, createServer as createTlsServer } from 'node:tls'
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { ReverseTunnels } from '../../../api-server/backends/reverse-tunnels.ts'
import { openPki } from '../../../api-server/pki/files.ts'
import { asConnection, startSession } from '../../../lib/domain/agent-api/reverse-tunnel.ts'
import { tempDir } from '../../support/temp-dir.ts'
import { until } from '../../support/until.ts'
import { listenOnLoopback } from './support.ts'

const test = suite('the streams of a reverse tunnel')
const MIB = 1024 * 1024
const WAIT_OPTIONS = { timeoutMs: 30_000 }

async function openTunnel(accept: (connection: Duplex) => void) {
  const tunnels = new ReverseTunnels()
  const listener = createServer({ noDelay: true }, (socket) => tunnels.accept('m1', socket, Buffer.alloc(0)))
  const socket: Socket = connect({ port: await listenOnLoopback(listener), host: '127.0.0.1', noDelay: true })
  await once(socket, 'readable')
  const received = socket.read()
  socket.unshift(received.subarray(received.indexOf('\r\n\r\n') + 4))
  listener.close()
  let streams = 0
  startSession(socket, performServerHandshake).on('stream', (stream) => {
    streams += 1
    stream.once('close', () => streams--).respond()
    accept(asConnection(stream))
  })
  return {
    socket,
    connect: () => tunnels.connect('m1') as Duplex,
    allClosed: () => until(() => streams === 0, { what: 'all streams are closed', ...WAIT_OPTIONS }),
    [Symbol.dispose]: () => tunnels.close(),
  }
}

const echo = (connection: Duplex) => connection.pipe(connection)

test('a TLS client that reads after the agent has closed gets the whole response', async () => {
  const pki = await openPki(tempDir())
  const { certificate: cert, key } = await pki.issueClient({ commonName: 'm1', dnsNames: ['m1'] })
  const response = Buffer.alloc(10_000, 'x')
  const endpoint = createTlsServer({ cert, key }, (secure) => secure.end(response, () => secure.destroy()))
  using tunnel = await openTunnel((connection) => endpoint.emit('connection', connection))
  const client = connectTls({ socket: tunnel.connect(), ca: pki.caCertificate, servername: 'm1' })
  await once(client, 'secureConnect')
  await tunnel.allClosed()
  assert.ok(response.equals(await buffer(client)))
})

test('a stream that is not read stops its sender and no other stream', async () => {
  using tunnel = await openTunnel(echo)
  const blocked = tunnel.connect()
  for (let count = 0; count < 512; count++) blocked.write(Buffer.alloc(MIB / 16))
  assert.is((await buffer(tunnel.connect().end(Buffer.alloc(16 * MIB)))).length, 16 * MIB)
  assert.ok(blocked.writableLength > 28 * MIB)
  blocked.destroy()
  await tunnel.allClosed()
})

test('many streams carry bulk data in both directions at once', async () => {
  using tunnel = await openTunnel(echo)
  const sent = Array.from({ length: 16 }, (_, at) => Buffer.alloc(2 * MIB, at))
  for (const isEqual of sent.map(async (data) => data.equals(await buffer(tunnel.connect().end(data)))))
    assert.ok(await isEqual)
})

test('the tunnel outlasts more abandoned connections than HTTP/2 allows resets', async () => {
  using tunnel = await openTunnel(echo)
  const abandon = async () => {
    const connection = tunnel.connect()
    connection.write('hello')
    await once(connection, 'data')
    connection.destroy()
  }
  for (let round = 0; round < 30; round++) await Promise.all(Array.from({ length: 50 }, abandon))
  await tunnel.allClosed()
  assert.not(tunnel.socket.destroyed)
})

test('a lost tunnel fails its connections instead of ending them', async () => {
  using tunnel = await openTunnel(() => tunnel.socket.destroy())
  assert.match(await buffer(tunnel.connect()).then(String, String), 'the tunnel was closed')
})

test.run()
