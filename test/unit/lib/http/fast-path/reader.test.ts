import { createServer, type IncomingMessage, type ServerResponse } from 'node:http'
import { Duplex } from 'node:stream'
import { setImmediate as turn } from 'node:timers/promises'
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { keysRequest } from '../../../../../api-server/legacy/etcd-v2/fast-path.ts'
import { createReader } from '../../../../../lib/http/fast-path/reader.ts'
import { inputCount } from '../../../../support/inputs/input-counts.ts'
import { seeded } from '../../../../support/inputs/random.ts'

const test = suite('plain requests')

const FORM = 'application/x-www-form-urlencoded'
const LINE = 'GET /v2/keys/a HTTP/1.1\r\n'
const PUT = `PUT /v2/keys/a?x HTTP/1.1\r\nHost: x\r\ncontent-type:${FORM} \r\nCONTENT-LENGTH: 7\r\nAccept: \xe9\r\n\r\nvalue=\xff`

function read(text: string, reader = createReader()) {
  const bytes = Buffer.from(text, 'latin1')
  const request = reader(bytes, bytes.toString('latin1'), 0)
  if (typeof request !== 'object') return request
  return { ...request, headers: { ...request.headers }, body: request.body.toString('latin1') }
}

test('a complete request is parsed unchanged', () => {
  const headers = { host: 'x', 'content-type': FORM, 'content-length': '7', accept: '\xe9' }
  const request = { method: 'PUT', url: '/v2/keys/a?x', headers, body: 'value=\xff', end: PUT.length }
  assert.equal(read(PUT), request)
  assert.equal(read(`${PUT}GET /`), request)
})

test('a truncated request is detected, with its minimum length', () => {
  for (let length = 1; length < PUT.length; length += 1) {
    const least = read(PUT.slice(0, length))
    assert.ok(typeof least === 'number' && least > length && least <= PUT.length, `${length}`)
  }
})

const NOT_PLAIN: Readonly<Record<string, string>> = {
  'no Host': `${LINE}Accept: x\r\n\r\n`,
  'no header at all': `${LINE}\r\n`,
  'two Hosts': `${LINE}Host: x\r\nhost: x\r\n\r\n`,
  'two equal Content-Length headers':
    'PUT /v2/keys/a HTTP/1.1\r\nHost: x\r\nContent-Length: 0\r\nContent-Length: 0\r\n\r\n',
  'a list of Content-Length values': 'PUT /v2/keys/a HTTP/1.1\r\nHost: x\r\nContent-Length: 0, 0\r\n\r\n',
  'a signed length': 'PUT /v2/keys/a HTTP/1.1\r\nHost: x\r\nContent-Length: +0\r\n\r\n',
  'a hexadecimal length': 'PUT /v2/keys/a HTTP/1.1\r\nHost: x\r\nContent-Length: 0x0\r\n\r\n',
  chunks: 'PUT /v2/keys/a HTTP/1.1\r\nHost: x\r\nTransfer-Encoding: chunked\r\n\r\n0\r\n\r\n',
  'chunks and a length': 'PUT /a HTTP/1.1\r\nHost: x\r\nContent-Length: 0\r\nTransfer-Encoding: chunked\r\n\r\n',
  'a disguised transfer coding': `${LINE}Host: x\r\nTransfer-Encoding : chunked\r\n\r\n`,
  'a folded header': `${LINE}Host: x\r\n Transfer-Encoding: chunked\r\n\r\n`,
  'a bare line feed': `${LINE}Host: x\nTransfer-Encoding: chunked\r\n\r\n`,
  'a bare carriage return': `${LINE}Host: x\rTransfer-Encoding: chunked\r\n\r\n`,
  'a null byte': `${LINE}Host: x\0\r\n\r\n`,
  'a header without a name': `${LINE}Host: x\r\n: y\r\n\r\n`,
  'an expectation': 'PUT /a HTTP/1.1\r\nHost: x\r\nExpect: 100-continue\r\nContent-Length: 0\r\n\r\n',
  'an Origin header': `${LINE}Host: x\r\nOrigin: http://x\r\n\r\n`,
  'an upgrade': `${LINE}Host: x\r\nConnection: upgrade\r\nUpgrade: h2c\r\n\r\n`,
  'a goodbye': `${LINE}Host: x\r\nConnection: close\r\n\r\n`,
  'close among Connection options': `${LINE}Host: x\r\nConnection: keep-alive, close\r\n\r\n`,
  'two headers of one name': `${LINE}Host: x\r\nAccept: x\r\naccept: y\r\n\r\n`,
  'another method': 'HEAD /v2/keys/a HTTP/1.1\r\nHost: x\r\n\r\n',
  'an older protocol': 'GET /v2/keys/a HTTP/1.0\r\nHost: x\r\n\r\n',
  'the HTTP/2 preface': 'PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n',
  'an absolute URL': 'GET http://x/v2/keys/a HTTP/1.1\r\nHost: x\r\n\r\n',
  'two spaces': 'GET  /v2/keys/a HTTP/1.1\r\nHost: x\r\n\r\n',
  'an empty line before': `\r\n${LINE}Host: x\r\n\r\n`,
  'a byte beyond ASCII in the path': 'GET /v2/keys/\xe9 HTTP/1.1\r\nHost: x\r\n\r\n',
  'a fragment': 'GET /v2/keys/a#b HTTP/1.1\r\nHost: x\r\n\r\n',
}

for (const [name, text] of Object.entries(NOT_PLAIN))
  test(`${name}: falls back to node:http`, () => {
    assert.is(read(text), undefined)
    const reader = createReader()
    read(PUT, reader)
    assert.is(read(text, reader), undefined, 'nor after one that was taken')
    assert.is(read(text, reader), undefined, 'nor when it is repeated')
  })

test('cached headers are never applied to a different request', () => {
  const reader = createReader()
  const put = (length: number, body: string) => {
    const request = read(`PUT /a HTTP/1.1\r\nHost: x\r\nContent-Length: ${length}\r\n\r\n${body}`, reader)
    return typeof request === 'object' ? request.body : undefined
  }
  assert.is(put(1, 'a'), 'a')
  assert.is(put(2, 'bc'), 'bc')
  assert.is(put(2, 'd'), undefined)
  assert.is(put(1, 'de'), 'd')
})

/** Returns the complete requests that node:http parses from the bytes, with their bodies. */
async function asNodeReads(bytes: Buffer): Promise<string[]> {
  const seen: string[] = []
  const server = createServer((request: IncomingMessage, response: ServerResponse) => {
    const chunks: Buffer[] = []
    request.on('data', (chunk: Buffer) => chunks.push(chunk))
    const { method = '', url = '', headers } = request
    const report = () =>
      seen.push(JSON.stringify([method, url, headers['content-type'] ?? '', Buffer.concat(chunks).toString('latin1')]))
    request.on('end', () => {
      report()
      response.end()
    })
  })
  server.on('clientError', (_error, socket) => socket.destroy())
  const socket = new Duplex({ read: () => undefined, write: (_chunk, _encoding, done) => done() })
  server.emit('connection', socket)
  socket.push(bytes)
  for (let turns = 0; turns < 6; turns += 1) await turn()
  socket.destroy()
  return seen
}

const PIECES = [
  '\r\n',
  '\n',
  '\r',
  ' ',
  '\t',
  ':',
  '\0',
  ',',
  '0',
  '7',
  '\xff',
  'chunked',
  'Content-Length: 3\r\n',
  '\r\n\r\n',
]
const HEADS = [
  'Transfer-Encoding: chunked\r\n',
  'Connection: close\r\n',
  'Host: y\r\n',
  'X: y\r\n',
  'Expect: 100-continue\r\n',
]

test('GET, DELETE and PATCH requests with a body are not accepted', () => {
  const buildRequest = (line: string, length: number) => {
    const bytes = Buffer.from(
      `${line} /v2/keys/a HTTP/1.1\r\nHost: x\r\nContent-Length: ${length}\r\n\r\n${'x'.repeat(length)}`,
    )
    const request = createReader()(bytes, bytes.toString('latin1'), 0)
    return typeof request === 'object' ? keysRequest(request) : request
  }
  assert.equal(buildRequest('GET', 0), {
    method: 'GET',
    url: '/v2/keys/a',
    host: 'x',
    contentType: undefined,
    body: '',
  })
  for (const line of ['GET', 'DELETE', 'PATCH']) assert.is(buildRequest(line, 1), undefined, line)
})

test('node:http parses every accepted request identically', async () => {
  const random = seeded(20_261_121)
  let taken = 0
  for (let round = 0; round < inputCount(1_500); round += 1) {
    let text = PUT
    for (let changes = 1 + random.below(2); changes > 0; changes -= 1) {
      const at = random.below(text.length)
      text = text.slice(0, at) + random.pick([...PIECES, ...HEADS]) + text.slice(at + random.below(3))
    }
    const got = read(text)
    if (typeof got !== 'object') continue
    taken += 1
    const { method, url, headers, body } = got
    const seen = await asNodeReads(Buffer.from(text.slice(0, got.end), 'latin1'))
    assert.equal(seen, [JSON.stringify([method, url, headers['content-type'] ?? '', body])], JSON.stringify(text))
  }
  assert.ok(taken > inputCount(100), `${taken} taken`)
})

test.run()
