/** Raw connections to the Kubernetes port: split requests, connection reuse and clients that disconnect early. */
import type { TLSSocket } from 'node:tls'
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { startTestServer, type TestServer } from '../../support/api-server.ts'
import { UNITS, unitBody } from '../../support/raw-api.ts'
import { until } from '../../support/until.ts'
import { within } from '../../support/within.ts'

const test = suite<{ api: TestServer }>('connections to the API')

test.before(async (context) => {
  context.api = await startTestServer()
  assert.is((await context.api.ask('POST', UNITS, { body: unitBody('u1.service') })).code, 201)
})

test.after(async ({ api }) => api[Symbol.asyncDispose]())

interface Asked {
  readonly line: string
  readonly headers?: string
  readonly body?: unknown
}

function textOf({ line, headers = '', body }: Asked): string {
  const content = body === undefined ? '' : typeof body === 'string' ? body : JSON.stringify(body)
  const length = body === undefined ? '' : `content-length: ${Buffer.byteLength(content)}\r\n`
  return `${line} HTTP/1.1\r\nhost: x\r\nuser-agent: test/1\r\n${headers}${length}\r\n${content}`
}

/** One complete response. */
function answerOn(socket: TLSSocket): Promise<string> {
  let heard = ''
  const whole = new Promise<string>((resolve) => {
    const listen = (chunk: Buffer) => {
      heard += chunk.toString('latin1')
      const head = heard.indexOf('\r\n\r\n') + 4
      if (head < 4) return
      const length = /\r\ncontent-length: (\d+)\r\n/i.exec(heard.slice(0, head))?.[1]
      if (length === undefined ? !heard.endsWith('\r\n0\r\n\r\n') : heard.length < head + Number(length)) return
      socket.off('data', listen)
      resolve(heard)
    }
    socket.on('data', listen)
  })
  return within(5_000, whole, 'an answer')
}

async function answerTo(api: TestServer, parts: readonly string[]): Promise<string> {
  const socket = await api.connect()
  const answer = answerOn(socket)
  for (const part of parts) {
    socket.write(Buffer.from(part, 'utf8'))
    await new Promise((resolve) => setImmediate(resolve))
  }
  const heard = await answer
  socket.destroy()
  return heard
}

/** Omits the parts that vary between requests. */
const withoutMoments = (answer: string) =>
  answer
    .replace(/^(Date|audit-id): .*$/gm, '$1')
    .replace(/"(time|creationTimestamp)":"[^"]*"/g, '"$1"')
    .replace(/"uid":"[^"]*"/g, '"uid"')
    .replace(/"\d+s"/g, '"age"')

const json = 'content-type: application/json\r\n'
const POST = `POST ${UNITS}`

test('a path with trailing slashes names the same object, with and without keep-alive', async ({ api }) => {
  for (const slashes of ['/', '///'])
    for (const connection of ['keep-alive', 'close']) {
      const asked = { line: `GET ${UNITS}/u1.service${slashes}`, headers: `connection: ${connection}\r\n` }
      assert.match(await answerTo(api, [textOf(asked)]), /^HTTP\/1\.1 200 .*"name":"u1\.service"/s)
    }
})

test('a request can be split at any byte', async ({ api }) => {
  const asked = textOf({ line: `${POST}?dryRun=All`, headers: json, body: unitBody('cut.service') })
  const whole = withoutMoments(await answerTo(api, [asked]))
  for (let at = 1; at < asked.length; at += 7)
    assert.is(withoutMoments(await answerTo(api, [asked.slice(0, at), asked.slice(at)])), whole, `cut at ${at}`)
})

test('one connection can get, watch and get again', async ({ api }) => {
  const socket = await api.connect()
  const ask = async (asked: Asked) => {
    const answer = answerOn(socket)
    socket.write(textOf(asked))
    return await answer
  }
  const get = { line: `GET ${UNITS}/u1.service` }
  const first = await ask(get)
  assert.match(await ask({ line: `GET ${UNITS}?watch=1&timeoutSeconds=1&limit=1` }), /"type":"ADDED"/)
  assert.is(withoutMoments(await ask(get)), withoutMoments(first))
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
      (await api.ask('GET', '/metrics')).text,
    )?.[1]
  await until(async () => (await taken()) === '0', { what: 'no seat is taken' })
})

test.run()
