/** Slow clients: every method of holding an idle connection times out. */
import { once } from 'node:events'
import { connect as connectTcp, type Socket } from 'node:net'
import { type ConnectionOptions, connect as connectTls } from 'node:tls'
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { startTestServer, type TestServer } from '../../support/api/api-server.ts'
import { openWatch, UNITS, unitBody } from '../../support/api/raw-api.ts'
import { until } from '../../support/until.ts'
import { within } from '../../support/within.ts'

const test = suite<{ api: TestServer }>('slow clients')

/** Short enough for a test, in the proportions of the real ones. */
const limits = {
  handshakeMs: 1_000,
  headersMs: 400,
  requestMs: 800,
  checkEveryMs: 100,
  idleMs: 300,
  shutdownGraceMs: 500,
}

test.before(async (context) => {
  context.api = await startTestServer({ limits })
})

test.after(async ({ api }) => api[Symbol.asyncDispose]())

/** Resolves on any close, including a reset, for which `once` would reject. */
function end(socket: Socket): Promise<void> {
  return new Promise((resolve) => socket.on('error', () => undefined).once('close', () => resolve()))
}

/** Returns everything that a connection receives until it closes. */
async function receivedBy(socket: Socket): Promise<string> {
  let received = ''
  socket.setEncoding('latin1').on('data', (text: string) => {
    received += text
  })
  await within(5_000, end(socket), 'the connection’s end')
  return received
}

test('a connection without a TLS handshake is closed', async ({ api }) => {
  assert.is(await receivedBy(connectTcp(api.port, '127.0.0.1')), '')
})

test('a connection without a request is closed', async ({ api }) => {
  await receivedBy(await api.connect())
})

test('slow headers time out', async ({ api }) => {
  const socket = await api.connect()
  socket.write('GET / HTTP/1.1\r\nhost: x\r\n')
  const trickle = setInterval(() => socket.writable && socket.write('x: y\r\n'), 50)
  const received = await receivedBy(socket)
  clearInterval(trickle)
  assert.match(received, /^HTTP\/1\.1 408 [\s\S]*"reason":"Timeout"/)
})

test('a slow body times out and is not stored', async ({ api }) => {
  const socket = await api.connect()
  const body = JSON.stringify(unitBody('slow.service'))
  socket.write(`POST ${UNITS} HTTP/1.1\r\nhost: x\r\ncontent-length: ${body.length}\r\n\r\n${body.slice(0, -1)}`)
  assert.match(await receivedBy(socket), /^HTTP\/1\.1 408 /)
  assert.is((await api.request('GET', `${UNITS}/slow.service`)).code, 404)
})

test('an idle keep-alive connection is closed', async ({ api }) => {
  const socket = await api.connect()
  socket.write('GET /version HTTP/1.1\r\nhost: x\r\n\r\n')
  assert.match(await receivedBy(socket), /^HTTP\/1\.1 200 /)
})

test('an idle watch is not closed by the connection timeouts', async ({ api }) => {
  const start = performance.now()
  const watch = await openWatch(api, `${UNITS}?watch=1&timeoutSeconds=2`)
  assert.is(await within(5_000, watch.ended, 'the watch'), 'clean')
  assert.ok(performance.now() - start > 1_500)
})

const openIdleConnections = ({ port, adminCaller }: TestServer): Socket[] =>
  Array.from({ length: 200 }, (_, n) => {
    const socket: Socket =
      n % 2 === 0 ? connectTcp(port, '127.0.0.1') : connectTls(adminCaller.tls as ConnectionOptions)
    return socket.on('error', () => undefined).resume()
  })

test('200 idle connections are closed', async ({ api }) => {
  await within(5_000, Promise.all(openIdleConnections(api).map(end)), 'all to be closed')
})

test('200 idle connections do not block other clients', async () => {
  // The short timeouts would also close a client that waits for the handshakes of the others.
  await using api = await startTestServer()
  const idle = openIdleConnections(api)
  try {
    for (let n = 0; n < 20; n++) assert.is((await api.request('GET', '/version')).code, 200)
  } finally {
    for (const socket of idle) socket.destroy()
  }
})

test('an in-flight request completes during shutdown', async () => {
  const api = await startTestServer()
  await api.request('GET', '/version')
  const requests = Array.from({ length: 20 }, (_, n) => api.request('POST', UNITS, { body: unitBody(`u${n}.service`) }))
  await api.request('GET', '/version')
  const closed = api.close()
  const codes = (await Promise.allSettled(requests)).map((one) => (one.status === 'fulfilled' ? one.value.code : 0))
  assert.ok(
    codes.every((code) => code === 201 || code === 0),
    String(codes),
  )
  assert.ok(codes.filter((code) => code === 201).length > 0)
  await within(3_000, closed, 'the stop')
})

function isRefused(port: number): Promise<boolean> {
  const socket = connectTcp(port, '127.0.0.1')
  return once(socket, 'connect')
    .then(() => false)
    .catch(({ code }) => code === 'ECONNREFUSED')
    .finally(() => socket.destroy())
}

test('a stopping server refuses new connections, and serves a last write on an open one', async () => {
  await using api = await startTestServer({ limits: { drainMs: 60_000 } })
  const socket = await api.connect()
  const received = receivedBy(socket)
  socket.write('GET /version HTTP/1.1\r\nhost: x\r\n\r\n')
  await once(socket, 'data')
  const closed = api.close()
  await until(() => isRefused(api.port), { what: 'a refused connection' })
  const body = JSON.stringify(unitBody('last.service'))
  socket.write(`POST ${UNITS} HTTP/1.1\r\nhost: x\r\ncontent-length: ${body.length}\r\n\r\n${body}`)
  assert.match(await received, /HTTP\/1\.1 201 [\s\S]*connection: close/i)
  await within(5_000, closed, 'the stop')
})

test('a client that stays connected does not block shutdown', async () => {
  const api = await startTestServer({ limits })
  const socket = await api.connect()
  socket.on('error', () => undefined)
  socket.write(`POST ${UNITS} HTTP/1.1\r\nhost: x\r\ncontent-length: 100\r\n\r\n{`)
  await api.request('GET', '/version')
  await within(3_000, api.close(), 'the stop')
})

test.run()
