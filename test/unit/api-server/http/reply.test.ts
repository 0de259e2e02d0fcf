import { once } from 'node:events'
import { get, type IncomingMessage, type ServerResponse } from 'node:http'
import type { AddressInfo } from 'node:net'
import { type FastifyReply, fastify } from 'fastify'
import pino from 'pino'
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { InFlightRequests } from '../../../../api-server/http/filters/request-recorder.ts'
import { sendList } from '../../../../api-server/http/reply.ts'
import { sendFailure } from '../../../../api-server/http/server/tls-server.ts'
import { toFleetApiError } from '../../../../api-server/legacy/fleet-v1/call.ts'
import { UnavailableError, UnknownOutcomeError } from '../../../../api-server/store/store.ts'
import { warningHeaders } from '../../../../lib/http/warning-headers.ts'
import { until } from '../../../support/until.ts'
import { within } from '../../../support/within.ts'

const test = suite('responses')

/** Runs `serve` for one request and returns the start of the response. */
async function answered<T>(
  serve: (reply: FastifyReply) => Promise<void>,
  use: (response: IncomingMessage) => Promise<T>,
): Promise<T> {
  const app = fastify().get('/', (_request, reply) => void serve(reply).catch(() => reply.raw.destroy()))
  await app.listen({ port: 0, host: '127.0.0.1' })
  const { server } = app
  const request = get({ port: (server.address() as AddressInfo).port, host: '127.0.0.1' })
  try {
    const [response] = (await within(3_000, once(request, 'response'), 'the answer')) as [IncomingMessage]
    return await use(response)
  } finally {
    request.destroy()
    server.closeAllConnections()
    server.close()
  }
}

async function textOf(response: IncomingMessage): Promise<string> {
  let text = ''
  for await (const piece of response.setEncoding('utf8')) text += piece
  return text
}

/** client-go automatically retries a 5xx response that has a Retry-After header. */
test('only a write that definitely failed gets a Retry-After header', async () => {
  const cases = [
    [new UnavailableError('full'), 503, 'ServiceUnavailable', '1'],
    [new UnknownOutcomeError('no answer'), 504, 'Timeout', undefined],
  ] as const
  for (const [error, code, reason, retryAfter] of cases) {
    const serve = async (reply: FastifyReply) => {
      sendFailure(reply, error, pino({ enabled: false }))
    }
    await answered(serve, async (response) => {
      const status = JSON.parse(await textOf(response))
      assert.equal([response.statusCode, status.code, status.reason], [code, code, reason])
      assert.is(response.headers['retry-after'], retryAfter)
      assert.is('retryAfterSeconds' in status.details, retryAfter !== undefined)
    })
    assert.is(toFleetApiError(error)?.code, code, 'fleet')
    assert.match(toFleetApiError(error)?.message ?? '', error.message)
  }
})

test('a short list is sent in one write with a Content-Length', () =>
  answered(
    (reply) => sendList(reply, '[', ['1', Buffer.from('2'), '3'], ']'),
    async (response) => {
      assert.is(response.headers['content-length'], '7')
      assert.is(await textOf(response), '[1,2,3]')
    },
  ))

test('a long list is streamed with backpressure', async () => {
  let created = 0
  function* pieces() {
    for (; created < 2_000; created++) yield JSON.stringify('x'.repeat(10_000))
  }
  await answered(
    (reply) => sendList(reply, '[', pieces(), ']'),
    async (response) => {
      response.pause()
      await until(() => created > 0, { what: 'the first pieces' })
      const held = created
      assert.ok(held < 1_500, `${held} of 2 000 made while nobody reads`)
      assert.is((JSON.parse(await textOf(response)) as string[]).length, 2_000)
    },
  )
})

test('a list that fails midway aborts the connection', () => {
  function* pieces() {
    for (let n = 0; n < 100; n++) yield 'x'.repeat(10_000)
    throw new Error('the last piece cannot be made')
  }
  return answered(
    (reply) => sendList(reply, '[', pieces(), ']'),
    async (response) => {
      const failure = await textOf(response).catch((error: unknown) => error)
      assert.instance(failure, Error)
    },
  )
})

test('a client that disconnects stops the list and leaves no listeners behind', async () => {
  let created = 0
  let left: ServerResponse | undefined
  function* pieces() {
    for (;;) {
      created++
      yield 'x'.repeat(10_000)
    }
  }
  let done = false
  await answered(
    async (reply) => {
      left = reply.raw
      await sendList(reply, '[', pieces(), ']')
      done = true
    },
    async (response) => {
      for await (const _piece of response) if (created > 500) break
      response.destroy()
      await until(() => done, { what: 'the sending to end' })
    },
  )
  assert.is(left?.listenerCount('drain'), 0)
  assert.ok((left?.listenerCount('close') ?? 0) <= 1)
})

test('warnings are quoted and limited in number and length', () => {
  assert.equal(warningHeaders([]), {})
  assert.equal(warningHeaders(['unknown field "a\\b"\r\n\u00e9']).warning, ['299 - "unknown field \\"a\\\\b\\"???"'])
  const { warning = [] } = warningHeaders(Array.from({ length: 1_000 }, () => 'x'.repeat(1_000)))
  assert.ok(warning.length > 2 && warning.join('').length <= 4_096)
  assert.match(warning.at(-1) ?? '', 'omitted for lack of space: 996')
})

test('shutdown waits for in-flight requests, up to a timeout', async () => {
  const inFlight = new InFlightRequests()
  await within(100, inFlight.waitUntilIdle(5_000), 'nothing')
  let end = (): void => {}
  await answered(
    async ({ raw: response }) => {
      inFlight.add(response)
      response.flushHeaders()
      end = () => response.end()
    },
    async () => {
      const start = performance.now()
      await inFlight.waitUntilIdle(50)
      assert.ok(performance.now() - start >= 45)
      const settled = inFlight.waitUntilIdle(5_000)
      end()
      await within(1_000, settled, 'the last answer to leave')
    },
  )
})

test.run()
