/**
 * Request smuggling: ambiguous framing is either rejected or has exactly one
 * interpretation. A request hidden in another is never executed.
 */
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { startTestServer, type TestServer } from '../../support/api/api-server.ts'
import { within } from '../../support/within.ts'

const test = suite<{ api: TestServer }>('HTTP framing')

const PATH = '/api/v1/namespaces/default/configmaps'
const BODY = '{"metadata":{"name":"smuggled"}}'
const HIDDEN = `POST ${PATH} HTTP/1.1\r\nhost: x\r\ncontent-length: ${BODY.length}\r\n\r\n${BODY}`
const LAST = 'GET /livez HTTP/1.1\r\nhost: x\r\nconnection: close\r\n\r\n'

test.before(async (context) => {
  context.api = await startTestServer()
})
test.after(async ({ api }) => api[Symbol.asyncDispose]())

/** Returns all responses until the server closes the connection. */
async function exchange(api: TestServer, ...texts: readonly string[]): Promise<string> {
  const socket = await api.connect()
  let received = ''
  socket.setEncoding('latin1').on('data', (piece: string) => {
    received += piece
  })
  socket.on('error', () => undefined)
  for (const text of texts) socket.write(text, 'latin1')
  await within(10_000, new Promise((resolve) => socket.on('close', resolve)), 'the connection’s end')
  return received
}

const codesIn = (received: string) => [...received.matchAll(/HTTP\/1\.1 (\d{3}) /g)].map(([, code]) => Number(code))

const post = (head: string, body: string) => `POST ${PATH}?dryRun=All HTTP/1.1\r\nhost: x\r\n${head}\r\n\r\n${body}`
const chunked = (body: string, head = 'transfer-encoding: chunked') => post(head, body)
const get = (head: string) => `GET /livez HTTP/1.1\r\nhost: x\r\n${head}\r\n\r\n`

/** Rejected at the first invalid byte, with one response and a closed connection. */
const REFUSED: Readonly<Record<string, readonly [text: string, code: number]>> = {
  'two equal lengths': [post('content-length: 4\r\ncontent-length: 4', 'null'), 400],
  'two Content-Length headers, of which the second hides a request': [
    post(`content-length: 0\r\ncontent-length: ${HIDDEN.length}`, HIDDEN),
    400,
  ],
  'a list of Content-Length values': [post('content-length: 4, 4', 'null'), 400],
  'a signed Content-Length': [post('content-length: +4', 'null'), 400],
  'a negative length': [post('content-length: -1', 'null'), 400],
  'a hexadecimal length': [post('content-length: 0x4', 'null'), 400],
  'an overflowing length': [post('content-length: 99999999999999999999', 'null'), 400],
  'chunks and a length': [chunked(`0\r\n\r\n${HIDDEN}`, 'transfer-encoding: chunked\r\ncontent-length: 5'), 400],
  'a length and chunks': [chunked(`0\r\n\r\n${HIDDEN}`, 'content-length: 5\r\ntransfer-encoding: chunked'), 400],
  'chunked is not the last transfer coding': [chunked('0\r\n\r\n', 'transfer-encoding: chunked, identity'), 400],
  'an unknown transfer coding': [chunked('0\r\n\r\n', 'transfer-encoding: xchunked'), 400],
  'two conflicting transfer codings': [
    chunked('0\r\n\r\n', 'transfer-encoding: chunked\r\ntransfer-encoding: identity'),
    400,
  ],
  'a vertical tab before the coding': [chunked('0\r\n\r\n', 'transfer-encoding: \x0bchunked'), 400],
  'a space before the colon': [chunked('0\r\n\r\n', 'transfer-encoding : chunked'), 400],
  'a chunk size with a sign': [chunked('+4\r\nnull\r\n0\r\n\r\n'), 400],
  'a chunk size of 0x': [chunked('0x4\r\nnull\r\n0\r\n\r\n'), 400],
  'a chunk size beyond 64 bits': [chunked('fffffffffffffffff\r\nnull\r\n0\r\n\r\n'), 400],
  'a chunk longer than its declared size': [chunked('4\r\nnullnull\r\n0\r\n\r\n'), 400],
  'a Content-Length trailer': [chunked('4\r\nnull\r\n0\r\ncontent-length: 100\r\n\r\n'), 400],
  'a chunk that ends with a bare line feed': [chunked('4\nnull\n0\n\n'), 400],
  'a folded header': [get('x: a\r\n b'), 400],
  'a folded coding': [chunked('0\r\n\r\n', 'transfer-encoding:\r\n chunked'), 400],
  'a header that ends with a bare line feed': ['GET /livez HTTP/1.1\r\nhost: x\nx: y\r\n\r\n', 400],
  'a bare carriage return in a header': [get('x: a\rb: c'), 400],
  'a null byte in a header': [get('x: a\0b'), 400],
  'a header without a name': [get(': a'), 400],
  'a header name with a space': [get('a b: c'), 400],
  'an invalid method': ['G@T /livez HTTP/1.1\r\nhost: x\r\n\r\n', 400],
  'an invalid HTTP version': ['GET /livez HTTP/9.9\r\nhost: x\r\n\r\n', 400],
  'a space in the path': ['GET /live z HTTP/1.1\r\nhost: x\r\n\r\n', 400],
  'the preface of HTTP/2': ['PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n', 400],
  'a head of 100 000 bytes': [get(`x: ${'y'.repeat(100_000)}`), 431],
  'twenty thousand headers': [get(Array.from({ length: 20_000 }, (_, at) => `x${at}: y`).join('\r\n')), 431],
  'a path of 100 000 bytes': [`GET /${'a'.repeat(100_000)} HTTP/1.1\r\nhost: x\r\n\r\n`, 431],
}

for (const [title, [text, code]] of Object.entries(REFUSED))
  test(`${title} → ${code}, and nothing after it is read`, async ({ api }) => {
    const received = await exchange(api, text + LAST)
    assert.equal(codesIn(received), [code], received.slice(0, 500))
    assert.is(JSON.parse(received.split('\r\n\r\n')[1] ?? '').kind, 'Status')
    assert.is((await api.request('GET', `${PATH}/smuggled`)).code, 404)
  })

/** Unambiguous framing: the data that follows is a separate request. */
const READ: Readonly<Record<string, readonly [text: string, code: number]>> = {
  'chunks with extensions': [chunked('4;a=b;c="d"\r\nnull\r\n0;e\r\n\r\n'), 400],
  'chunks with leading zeros': [chunked('0004\r\nnull\r\n000\r\n\r\n'), 400],
  'a Content-Length with leading zeros': [post('content-length: 0004', 'null'), 400],
  'empty lines before a request': [`\r\n\r\n${get('x: y')}`, 200],
  'an absolute-form target': ['GET https://elsewhere/livez HTTP/1.1\r\nhost: x\r\n\r\n', 404],
  'three thousand headers': [get(Array.from({ length: 3_000 }, (_, at) => `x${at}: y`).join('\r\n')), 200],
}

for (const [title, [text, code]] of Object.entries(READ))
  test(`${title} → ${code}, and the next request is answered`, async ({ api }) => {
    const received = await exchange(api, text + LAST)
    assert.equal(codesIn(received), [code, 200], received.slice(0, 500))
  })

test('a request without a Host header gets 400', async ({ api }) => {
  assert.equal(codesIn(await exchange(api, 'GET /livez HTTP/1.1\r\n\r\n')), [400])
})

test('unbounded chunk extensions are rejected', async ({ api }) => {
  const codes = codesIn(await exchange(api, chunked(`4;${'x'.repeat(100_000)}\r\nnull\r\n0\r\n\r\n`)))
  assert.equal(codes, [400])
})

test('the last of 3,000 headers is honored', async ({ api }) => {
  const many = Array.from({ length: 3_000 }, (_, at) => `x${at}: y`).join('\r\n')
  const received = await exchange(
    api,
    `GET ${PATH} HTTP/1.1\r\nhost: x\r\n${many}\r\nimpersonate-user: nobody\r\nconnection: close\r\n\r\n`,
  )
  assert.equal(codesIn(received), [403])
})

test('pipelined requests are answered in order', async ({ api }) => {
  const names = Array.from({ length: 50 }, (_, at) => `p${at}`)
  const request = (name: string): string[] => {
    const body = JSON.stringify({ metadata: { name } })
    return [
      `POST ${PATH} HTTP/1.1\r\nhost: x\r\ncontent-length: ${body.length}\r\n\r\n${body}`,
      `GET ${PATH}/none-${name} HTTP/1.1\r\nhost: x\r\n\r\n`,
    ]
  }
  const received = await exchange(api, names.flatMap(request).join('') + LAST)
  assert.equal(codesIn(received), [...names.flatMap(() => [201, 404]), 200])
  const named = [...received.matchAll(/"name":"((none-)?p\d+)"/g)].map(([, name]) => name)
  assert.equal(
    named,
    names.flatMap((name) => [name, `none-${name}`]),
  )
})

test('requests sent one byte at a time are parsed correctly', async ({ api }) => {
  const text = `${post(`content-length: ${BODY.length}`, BODY)}${LAST}`
  assert.equal(codesIn(await exchange(api, ...text)), [201, 200])
})

test('the server is still healthy after the malformed requests', async ({ api }) => {
  assert.is((await api.request('GET', '/livez')).code, 200)
})

test.run()
