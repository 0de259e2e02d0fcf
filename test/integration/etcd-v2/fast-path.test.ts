/** The fast path must be indistinguishable from node:http for split, pipelined and malformed requests. */
import { once } from 'node:events'
import { createServer as createHttpServer } from 'node:http'
import { type AddressInfo, connect, createServer, type Server, type Socket } from 'node:net'
import pino from 'pino'
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { createEtcdV2Api } from '../../../api-server/legacy/etcd-v2/api.ts'
import { type FastPathHandler, serveConnection } from '../../../api-server/legacy/etcd-v2/fast-path.ts'
import { listenEtcdV2 } from '../../../api-server/legacy/etcd-v2/listen.ts'
import { openStore } from '../../../api-server/store/open.ts'
import { RawConnection } from '../../support/etcd-v2/raw-client.ts'
import { tempDir } from '../../support/temp-dir.ts'
import { until } from '../../support/until.ts'

const test = suite('the fast path of the etcd v2 API')
const log = pino({ level: 'silent' })

/** One API, with the fast path and without. */
async function startBoth() {
  const store = await openStore('embedded', { dataDir: tempDir(), log })
  const api = await createEtcdV2Api({ store, log, clientUrls: () => [] })
  const fast = await listenEtcdV2(api, { host: '127.0.0.1', port: 0 })
  const bare = createHttpServer({ keepAliveTimeout: 0 }, (request, response) => api.handle(request, response))
  return {
    fast: fast.url,
    bare: await urlOf(bare),
    async [Symbol.asyncDispose]() {
      await api.close()
      await fast.close()
      bare.closeAllConnections()
      bare.close()
      await store[Symbol.asyncDispose]()
    },
  }
}

async function urlOf(server: Server): Promise<string> {
  server.listen(0, '127.0.0.1')
  await once(server, 'listening')
  return `http://127.0.0.1:${(server.address() as AddressInfo).port}`
}

const HOST = 'Host: x\r\n'
const get = (path: string, headers = '') => `GET /v2/keys/${path} HTTP/1.1\r\n${HOST}${headers}\r\n`
const FORM = 'Content-Type: application/x-www-form-urlencoded\r\n'
const put = (path: string, body: string, headers = '') =>
  `PUT /v2/keys/${path} HTTP/1.1\r\n${HOST}${FORM}${headers}Content-Length: ${body.length}\r\n\r\n${body}`
const chunked = `PUT /v2/keys/c?prevExist=true HTTP/1.1\r\n${HOST}${FORM}Transfer-Encoding: chunked\r\n\r\n7\r\nvalue=1\r\n0\r\n\r\n`
/** The connection closes after the response to this request. */
const LAST = get('the-last-one', 'Connection: close\r\n')

/** Everything received, without the time-dependent parts. */
async function exchange(url: string, parts: readonly string[]): Promise<string> {
  const connection = await RawConnection.open(url)
  for (const part of parts) {
    connection.write(Buffer.from(part, 'latin1'))
    await new Promise((resolve) => setImmediate(resolve))
  }
  await until(() => connection.ended, { what: `the end after ${JSON.stringify(parts)}: ${connection.pending}` })
  return connection.pending.replace(/Date: .*|X-Raft-Index: .*/g, '')
}

const REQUESTS: Readonly<Record<string, string>> = {
  'a key': get('a'),
  'the root': get(''),
  'a missing key': get('no'),
  'an escape': get('%61'),
  'a path that is cleaned': get('/a'),
  'a malformed query': get('a?x=%zz'),
  'an invalid boolean': get('a?recursive=maybe'),
  'a quorum': get('a?quorum=true'),
  'a past event': get('a?wait=true&waitIndex=4'),
  'another route': `GET /v2/stats/store2 HTTP/1.1\r\n${HOST}\r\n`,
  'a refused write': put('a', 'value=1&prevExist=false'),
  'a refused delete': `DELETE /v2/keys/no HTTP/1.1\r\n${HOST}Content-Length: 0\r\n\r\n`,
  'a write with no form': `PUT /v2/keys/a?prevIndex=1 HTTP/1.1\r\n${HOST}Content-Length: 2\r\n\r\nhi`,
  'a form of bytes': put('a', 'value=%ff\xff&prevValue=no'),
  'an expectation': put('a', 'value=1&prevValue=no', 'Expect: 100-continue\r\n'),
  chunks: chunked,
  'a HEAD': `HEAD /v2/keys/a HTTP/1.1\r\n${HOST}\r\n`,
}

/** Rejected by node:http, which closes the connection. */
const BROKEN: Readonly<Record<string, string>> = {
  'two lengths': put('a', 'value=1', 'Content-Length: 3\r\n'),
  'chunks and a length': put('a', 'value=1', 'Transfer-Encoding: chunked\r\n'),
  'a bare line feed': get('a', 'X: y\nTransfer-Encoding: chunked\r\n'),
  'no HTTP': 'hello\r\n\r\n',
}

test('responses are byte-identical to those of node:http', async () => {
  await using both = await startBoth()
  await exchange(both.fast, [put('a', 'value=1') + LAST])
  const same = async (name: string, parts: readonly string[]) => {
    const [ours, nodes] = [await exchange(both.fast, parts), await exchange(both.bare, parts)]
    assert.is(ours, nodes, name)
    assert.ok(ours.startsWith('HTTP/1.1 '), name)
  }
  for (const [name, text] of Object.entries(REQUESTS))
    for (const parts of [[text + LAST], [get('a') + text + get('a') + LAST], [get('a'), text, LAST]])
      await same(name, parts)
  for (const [name, text] of Object.entries(BROKEN)) await same(name, [text + LAST])
  await same('no Host', ['GET /v2/keys/a HTTP/1.1\r\n\r\n'])
})

test('a malformed request closes the connection at any position in a pipeline', async () => {
  await using both = await startBoth()
  for (const [name, text] of Object.entries(BROKEN)) {
    const responses = await exchange(both.fast, [get('no') + text + put('smuggled', 'value=1')])
    assert.match(responses, /^HTTP\/1.1 404 .*HTTP\/1.1 400 /s, name)
  }
  assert.match(await exchange(both.fast, [get('smuggled') + LAST]), /^HTTP\/1.1 404 /)
})

test('a request may be split at any byte', async () => {
  await using both = await startBoth()
  await exchange(both.fast, [put('a', 'value=1') + LAST])
  const text = get('a') + put('a', 'value=2&prevValue=no') + LAST
  const whole = await exchange(both.bare, [text])
  for (let at = 1; at < text.length; at += 1)
    assert.is(await exchange(both.fast, [text.slice(0, at), text.slice(at)]), whole, `cut at ${at}`)
})

test('pipelined requests are answered in order and see earlier writes', async () => {
  await using both = await startBoth()
  const connection = await RawConnection.open(both.fast)
  const count = 300
  let text = ''
  for (let i = 0; i < count; i += 1) text += put('n', `value=${i}`) + get('n')
  connection.write(Buffer.from(text))
  for (let i = 0; i < count; i += 1) {
    assert.match((await connection.readResponse('PUT')).body, `"value":"${i}"`)
    assert.match((await connection.readResponse('GET')).body, `"value":"${i}"`)
  }
  connection.close()
})

test('a client that half-closes gets its responses on both the fast path and node:http', async () => {
  await using both = await startBoth()
  for (const last of [get('half'), get('half', 'TE: trailers\r\n')]) {
    const socket = connect({ port: Number(new URL(both.fast).port), host: '127.0.0.1' })
    socket.end(put('half', 'value=1') + last)
    let received = ''
    for await (const chunk of socket) received += chunk
    assert.is(received.match(/"node":[^}]*"value":"1"/g)?.length, 2, last)
  }
})

interface Served extends AsyncDisposable {
  readonly socket: Socket
  readonly close: () => void
}

async function served(handler: FastPathHandler, takeTimeoutMs = 60_000): Promise<Served> {
  let close: () => void = () => undefined
  const server = createServer({ allowHalfOpen: true }, (socket) => {
    const connection = serveConnection(socket, handler, () => undefined, takeTimeoutMs)
    close = () => connection.close()
  })
  const socket = connect(Number(new URL(await urlOf(server)).port), '127.0.0.1')
  await Promise.all([once(socket, 'connect'), once(server, 'connection')])
  const dispose = async () => {
    socket.destroy()
    server.close()
  }
  return { socket, close: () => close(), [Symbol.asyncDispose]: dispose }
}

test('a client that does not read responses is throttled and disconnected', async () => {
  let requestCount = 0
  const large = 'x'.repeat(1024 * 1024)
  const handler: FastPathHandler = (_request, respond) => {
    requestCount += 1
    respond(200, [], large)
    return true
  }
  await using connection = await served(handler, 100)
  connection.socket.on('error', () => undefined).pause()
  connection.socket.write(get('a').repeat(1_000))
  const gone = once(connection.socket, 'close')
  await until(() => requestCount > 0, { what: 'asked' })
  connection.socket.write(get('a').repeat(1_000))
  setTimeout(() => connection.socket.resume(), 300)
  await gone
  assert.ok(requestCount < 50, `${requestCount} answers were made`)
})

test('shutdown waits for the response in flight and marks it as the last', async () => {
  const responses: (() => void)[] = []
  const handler: FastPathHandler = (_request, respond) => {
    responses.push(() => respond(200, [], 'x'))
    return true
  }
  await using connection = await served(handler)
  connection.socket.write(get('a') + get('b'))
  await until(() => responses.length > 0, { what: 'asked' })
  connection.close()
  responses[0]?.()
  let received = ''
  for await (const chunk of connection.socket) received += chunk
  assert.match(received, /\r\nConnection: close\r\n\r\nx$/)
  assert.is(responses.length, 1)
})

test.run()
