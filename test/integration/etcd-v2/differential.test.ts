import * as assert from 'uvu/assert'
import { difference } from '../../support/etcd-v2/difference.ts'
import { type Pair, PairConnection, startPair } from '../../support/etcd-v2/pair.ts'
import { RawConnection } from '../../support/etcd-v2/raw-client.ts'
import { parseRequestNotation } from '../../support/etcd-v2/request-notation.ts'
import { suiteOf } from '../../support/requirements.ts'
import { until } from '../../support/until.ts'
import { CASES, type Case } from './cases.ts'

const test = suiteOf('responses match etcd', { needs: ['etcd'] })

let pair: Pair
let connection: PairConnection

test.before(async () => {
  pair = await startPair()
  connection = await PairConnection.open(pair)
})
test.after(async () => {
  connection.close()
  await pair[Symbol.asyncDispose]()
})

async function differences({ requests, contentType }: Case): Promise<string[]> {
  const found: string[] = []
  for (const line of requests) {
    const responses = await connection.request(parseRequestNotation(line, contentType))
    const differs = difference(responses, line.includes('sorted'))
    if (differs !== undefined) found.push(`${line}: ${differs}`)
  }
  return found
}

const KEY = '/v2/keys/wire'
const FORM = 'Content-Type: application/x-www-form-urlencoded\r\n'
const put = (headers: string, body: string) => `PUT ${KEY} HTTP/1.1\r\nHost: x\r\n${FORM}${headers}\r\n${body}`
const get = (headers: string) => `GET ${KEY} HTTP/1.1\r\nHost: x\r\n${headers}\r\n`

/**
 * Raw requests as minimal clients write them, one character per byte. A second request reveals where the first ended.
 */
const WIRE: Readonly<Record<string, string>> = {
  'raw UTF-8 in a value': `PUT ${KEY}?value=\xc3\xa9 HTTP/1.1\r\nHost: x\r\n\r\n`,
  'raw UTF-8 in a key': `PUT ${KEY}-\xc3\xa0\xff?value=1 HTTP/1.1\r\nHost: x\r\nContent-Length: 0\r\n\r\n`,
  'raw marks': `PUT ${KEY}#{}|^\`"<>\\?value=#{}|^\`"<>\\ HTTP/1.1\r\nHost: x\r\n\r\n`,
  'lines that end in LF alone': `PUT ${KEY} HTTP/1.1\nHost: x\n${FORM.replace('\r', '')}Content-Length: 7\n\nvalue=1`,
  'a repeated length': put('Content-Length: 7\r\nContent-Length: 7\r\n', 'value=2'),
  'a Content-Length without a number': put('Content-Length:\r\n', ''),
  'a length with zeros': put('Content-Length: 007\r\n', 'value=3'),
  'folded headers': get('X-Note: a\r\n b\r\n\tc\r\n'),
  'a folded type': `PUT ${KEY} HTTP/1.1\r\nHost: x\r\nContent-Type: application/x-www-form-urlencoded;\r\n a=b\r\nContent-Length: 7\r\n\r\nvalue=4`,
  'a header without a name': get(': x\r\n'),
  'a header of a megabyte': get(`Cookie: ${'c'.repeat(1_040_000)}\r\n`),
  'three thousand headers': get('A: b\r\n'.repeat(3_000)),
  'chunks with extensions, spaces and trailers': put(
    'Transfer-Encoding: Chunked\r\n',
    '3;a=b\r\nval\r\n4  \r\nue=5\r\n0\r\nX: y\r\n\r\n',
  ),
  'an empty line after a form': `${put('Content-Length: 7\r\n', 'value=6').replace('PUT', 'POST')}\r\n`,
  'a body of a GET': `${get('Content-Length: 3\r\n')}abc`,
  'a protocol upgrade offer': get('Connection: Upgrade\r\nUpgrade: websocket\r\n'),
  'a method in lower case': get('').replace('GET', 'get'),
  'an unknown method': get('').replace('GET', 'FROB'),
}

for (const [name, text] of Object.entries(WIRE))
  test(`the raw response matches etcd: ${name}`, async () => {
    const raw = await PairConnection.open(pair)
    for (const side of [raw.ours, raw.theirs]) side.write(Buffer.from(text + get(''), 'latin1'))
    for (let at = 0; at < 2; at += 1) {
      const [ours, theirs] = await Promise.all([raw.ours.readResponse('GET'), raw.theirs.readResponse('GET')])
      assert.is(difference({ ours, theirs }), undefined)
    }
    raw.close()
  })

/** Requests with ambiguous framing. etcd accepts the first three. */
const REFUSED: Readonly<Record<string, string>> = {
  'both chunked encoding and Content-Length': put('Content-Length: 7\r\nTransfer-Encoding: chunked\r\n', '0\r\n\r\n'),
  'a folded length': put('Content-Length:\r\n 7\r\n', 'value=1'),
  'mixed line endings': get('X: y\nContent-Length: 40\r\n'),
  'two lengths': put('Content-Length: 7\r\nContent-Length: 8\r\n', 'value=1'),
  'a Content-Length written in two ways': put('Content-Length: 7\r\nContent-Length: 07\r\n', 'value=1'),
  'a list of Content-Length values': put('Content-Length: 7, 7\r\n', 'value=1'),
  'two hosts': get('Host: y\r\n'),
  'a space before the colon': put('Transfer-Encoding : chunked\r\n', '0\r\n\r\n'),
  'a folded first line': `GET ${KEY} HTTP/1.1\r\n Host: x\r\nHost: x\r\n\r\n`,
}

for (const [name, text] of Object.entries(REFUSED))
  test(`a rejected raw request matches etcd: ${name}`, async () => {
    const raw = await RawConnection.open(pair.ours)
    raw.write(Buffer.from(text + get(''), 'latin1'))
    assert.is((await raw.head()).status, 400)
    await until(() => raw.ended, { what: 'the end of the connection' })
    assert.is(raw.pending, '', 'nothing behind it is answered')
  })

for (const written of CASES) test(written.promise, async () => assert.equal(await differences(written), []))

/** Excludes getsFail, which etcd increments when it looks up the missing auth flag on each request. */
async function counted(): Promise<{ ours: Counts; theirs: Counts }> {
  const { ours, theirs } = await connection.request({ method: 'GET', target: '/v2/stats/store' })
  const read = ({ body }: { readonly body: string }): Counts => ({ ...JSON.parse(body), getsFail: 0 })
  return { ours: read(ours), theirs: read(theirs) }
}
type Counts = Readonly<Record<string, number>>

/** Each request type, once accepted and once rejected. */
const COUNTED = [
  ['PUT', 'a', 'value=1'],
  ['PUT', 'a/b', 'value=1'],
  ['PUT', 'a?prevExist=false', 'value=1'],
  ['PUT', 'b?prevExist=false', 'value=1'],
  ['PUT', 'a?prevExist=true', 'value=2'],
  ['PUT', 'none?prevExist=true', 'value=2'],
  ['PUT', 'a?prevValue=2', 'value=3'],
  ['PUT', 'a?prevValue=2', 'value=4'],
  ['DELETE', 'a?prevValue=9', ''],
  ['DELETE', 'a?prevValue=3', ''],
  ['DELETE', 'a', ''],
  ['DELETE', 'b', ''],
  ['POST', 'queue', 'value=1'],
  ['GET', 'queue', ''],
] as const

test('Flotilla and etcd report the same request counters', async () => {
  const before = await counted()
  const headers = [['Content-Type', 'application/x-www-form-urlencoded']] as const
  for (const [method, key, body] of COUNTED)
    await connection.request({ method, target: `/v2/keys/counted/${key}`, headers, ...(body && { body }) })
  const after = await counted()
  // Keys of earlier cases expire during this test, which closes their watchers.
  const since = (now: Counts, then: Counts) =>
    Object.entries(now)
      .filter(([name]) => name !== 'expireCount' && name !== 'watchers')
      .map(([name, count]) => [name, count - (then[name] ?? 0)])
  assert.equal(since(after.ours, before.ours), since(after.theirs, before.theirs))
})

test.run()
