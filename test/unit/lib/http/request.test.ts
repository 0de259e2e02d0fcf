import { once } from 'node:events'
import { createServer, type RequestListener, type Server } from 'node:http'
import type { AddressInfo, Socket } from 'node:net'
import { brotliCompressSync, deflateSync, gzipSync } from 'node:zlib'
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { type HttpOptions, httpRequest } from '../../../../lib/http/request.ts'
import { errorMessage } from '../../../../lib/util/errors.ts'
import { WORK_LIMIT_MS } from '../../../support/timeouts.ts'
import { until } from '../../../support/until.ts'

const test = suite('httpRequest')
const MAX_BYTES = 100
const servers: Server[] = []

test.after.each(() => {
  for (const server of servers.splice(0)) server.close().closeAllConnections()
})

async function serve(listener: RequestListener): Promise<string> {
  const server = createServer(listener).listen(0, '127.0.0.1')
  servers.push(server)
  await once(server, 'listening')
  return `http://127.0.0.1:${(server.address() as AddressInfo).port}`
}

/** Resolves with the status and body, or with the error's message. */
function outcome(url: string, options: Partial<HttpOptions> = {}): Promise<string> {
  return httpRequest(
    url,
    { timeoutMs: WORK_LIMIT_MS, ...options },
    async ({ status, read }) => `${status} ${await read(MAX_BYTES)}`,
  ).catch(errorMessage)
}

test('the body is sent, and the handler receives any status', async () => {
  const url = await serve((request, response) => request.pipe(response.writeHead(500)))
  assert.is(await outcome(url, { method: 'POST', body: 'hello' }), '500 hello')
})

test('the deadline covers the body', async () => {
  const url = await serve((_, response) => response.write('start'))
  assert.is(await outcome(url, { timeoutMs: 50 }), 'no answer within 50 ms')
})

test('a large body is rejected or truncated before it ends', async () => {
  const url = await serve((_, response) => response.write('x'.repeat(MAX_BYTES + 1)))
  assert.is(await outcome(url), 'the response is larger than 100 bytes')
  assert.is(await httpRequest(url, { timeoutMs: WORK_LIMIT_MS }, (response) => response.readTruncatedText(3)), 'xxx')
})

test('an unread body does not keep the connection open', async () => {
  const sockets: Socket[] = []
  const url = await serve(({ socket }, response) => {
    sockets.push(socket)
    response.writeHead(200, { 'content-encoding': 'gzip' }).flushHeaders()
  })
  for (const decompress of [false, true]) await httpRequest(url, { timeoutMs: WORK_LIMIT_MS, decompress }, () => {})
  await until(() => sockets.every((socket) => socket.destroyed), { what: 'the connections are closed' })
})

for (const [encoding, compress] of Object.entries({ gzip: gzipSync, deflate: deflateSync, br: brotliCompressSync }))
  test(`a ${encoding} body is decompressed within the size limit`, async () => {
    const url = await serve((request, response) => {
      const text = request.url === '/large' ? 'x'.repeat(MAX_BYTES + 1) : 'small'
      response.writeHead(200, { 'content-encoding': encoding }).end(compress(text))
    })
    assert.is(await outcome(url, { decompress: true }), '200 small')
    assert.is(await outcome(`${url}/large`, { decompress: true }), 'the response is larger than 100 bytes')
  })

test('an empty body may declare an encoding', async () => {
  const url = await serve((request, response) => {
    response.statusCode = Number(request.url?.slice(1))
    response.setHeader('content-encoding', 'gzip').end()
  })
  for (const status of [200, 204]) assert.is(await outcome(`${url}/${status}`, { decompress: true }), `${status} `)
})

test('a redirect is followed only on request, and credentials do not reach another origin', async () => {
  const location = await serve(({ method, headers }, response) => response.end(`${method} ${headers.authorization}`))
  const url = await serve((request, response) => response.writeHead(Number(request.url?.slice(1)), { location }).end())
  const options = { method: 'PUT', headers: { authorization: 'secret' }, followRedirects: true }
  assert.is(await outcome(`${url}/307`), '307 ')
  assert.is(await outcome(`${url}/307`, options), '200 PUT undefined')
  assert.is(await outcome(`${url}/303`, options), '200 GET undefined')
  assert.match(await outcome(location.replace('//', '//user:secret@'), options), /includes credentials/)
})

for (const name of ['Authorization', 'Proxy-Authorization', 'Cookie', 'Host'])
  test(`a capitalized ${name} header does not reach another origin`, async () => {
    const location = await serve(({ rawHeaders }, response) => response.end(`${rawHeaders.includes('secret')}`))
    const url = await serve((_, response) => response.writeHead(302, { location }).end())
    const options = { headers: { [name]: 'secret' }, followRedirects: true }
    assert.is(await outcome(location, options), '200 true')
    assert.is(await outcome(url, options), '200 false')
  })

test('a redirect loop ends', async () => {
  const url = await serve((_, response) => response.writeHead(302, { location: '/' }).end())
  assert.is(await outcome(url, { followRedirects: true }), 'redirect count exceeded')
})

test('a request on a stale pooled connection is repeated only on request', async () => {
  const used = new Set<Socket>()
  const url = await serve(({ socket }, response) => {
    if (used.has(socket)) socket.destroy()
    else response.end('fresh')
    used.add(socket)
  })
  assert.is(await outcome(url), '200 fresh')
  assert.is(await outcome(url, { retryStaleConnection: true }), '200 fresh')
  assert.is(await outcome(url), 'socket hang up')
})

test.run()
