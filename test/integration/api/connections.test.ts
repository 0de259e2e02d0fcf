/** Raw connections to the Kubernetes port: split requests, connection reuse and clients that disconnect early. */
import type { TLSSocket } from 'node:tls'
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { startTestServer, type TestServer } from '../../support/api/api-server.ts'
import { UNITS, unitBody } from '../../support/api/raw-api.ts'
import { until } from '../../support/until.ts'
import { within } from '../../support/within.ts'

const test = suite<{ api: TestServer }>('connections to the API')

test.before(async (context) => {
  context.api = await startTestServer()
  assert.is((await context.api.request('POST', UNITS, { body: unitBody('u1.service') })).code, 201)
})

test.after(async ({ api }) => api[Symbol.asyncDispose]())

interface TestRequest {
  readonly line: string
  readonly headers?: string
  readonly body?: unknown
}

function textOf({ line, headers = '', body }: TestRequest): string {
  const content = body === undefined ? '' : typeof body === 'string' ? body : JSON.stringify(body)
  const length = body === undefined ? '' : `content-length: ${Buffer.byteLength(content)}\r\n`
  return `${line} HTTP/1.1\r\nhost: x\r\nuser-agent: test/1\r\n${headers}${length}\r\n${content}`
}

/** One complete response. */
function responseOn(socket: TLSSocket): Promise<string> {
  let received = ''
  const whole = new Promise<string>((resolve) => {
    const listen = (chunk: Buffer) => {
      received += chunk.toString('latin1')
      const head = received.indexOf('\r\n\r\n') + 4
      if (head < 4) return
      const length = /\r\ncontent-length: (\d+)\r\n/i.exec(received.slice(0, head))?.[1]
      if (length === undefined ? !received.endsWith('\r\n0\r\n\r\n') : received.length < head + Number(length)) return
      socket.off('data', listen)
      resolve(received)
    }
    socket.on('data', listen)
  })
  return within(5_000, whole, 'an answer')
}

async function responseTo(api: TestServer, parts: readonly string[]): Promise<string> {
  const socket = await api.connect()
  const response = responseOn(socket)
  for (const part of parts) {
    socket.write(Buffer.from(part, 'utf8'))
    await new Promise((resolve) => setImmediate(resolve))
  }
  const received = await response
  socket.destroy()
  return received
}

/** Omits the parts that vary between requests. */
const withoutMoments = (response: string) =>
  response
    .replace(/^(Date|audit-id): .*$/gm, '$1')
    .replace(/"(time|creationTimestamp)":"[^"]*"/g, '"$1"')
    .replace(/"uid":"[^"]*"/g, '"uid"')
    .replace(/"\d+s"/g, '"age"')

const json = 'content-type: application/json\r\n'
const POST = `POST ${UNITS}`

test('a path with trailing slashes names the same object, with and without keep-alive', async ({ api }) => {
  for (const slashes of ['/', '///'])
    for (const connection of ['keep-alive', 'close']) {
      const request = { line: `GET ${UNITS}/u1.service${slashes}`, headers: `connection: ${connection}\r\n` }
      assert.match(await responseTo(api, [textOf(request)]), /^HTTP\/1\.1 200 .*"name":"u1\.service"/s)
    }
})

test('a request can be split at any byte', async ({ api }) => {
  const request = textOf({ line: `${POST}?dryRun=All`, headers: json, body: unitBody('cut.service') })
  const whole = withoutMoments(await responseTo(api, [request]))
  for (let at = 1; at < request.length; at += 7)
    assert.is(withoutMoments(await responseTo(api, [request.slice(0, at), request.slice(at)])), whole, `cut at ${at}`)
})

test('one connection can get, watch and get again', async ({ api }) => {
  const socket = await api.connect()
  const request = async (requested: TestRequest) => {
    const response = responseOn(socket)
    socket.write(textOf(requested))
    return await response
  }
  const get = { line: `GET ${UNITS}/u1.service` }
  const first = await request(get)
  assert.match(await request({ line: `GET ${UNITS}?watch=1&timeoutSeconds=1&limit=1` }), /"type":"ADDED"/)
  assert.is(withoutMoments(await request(get)), withoutMoments(first))
  socket.destroy()
})

test('a client that disconnects before the response releases its concurrency seat', async ({ api }) => {
  for (let n = 0; n < 50; n++) {
    const socket = await api.connect()
    socket.write(textOf({ line: POST, headers: json, body: unitBody(`left${n}.service`) }))
    socket.destroy()
  }
  const taken = async () =>
    /^apiserver_current_inflight_requests\{request_kind="others"\} (\d+)$/m.exec(
      (await api.request('GET', '/metrics')).text,
    )?.[1]
  await until(async () => (await taken()) === '0', { what: 'no seat is taken' })
})

test.run()
