import { once } from 'node:events'
import { appendFileSync, readdirSync, statSync } from 'node:fs'
import { createServer, get, type ServerResponse } from 'node:http'
import type { AddressInfo } from 'node:net'
import { join } from 'node:path'
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import type { Api } from '../../../../bin/cli/client/api.ts'
import { readSource } from '../../../../bin/cli/journal/journal-source.ts'
import type { IngressVerdict } from '../../../../lib/domain/ingress/plan.ts'
import { MAX_FILE_BYTES } from '../../../../node-agent/ingress/log-files.ts'
import { Traffic } from '../../../../node-agent/ingress/traffic.ts'
import { ingressLogHandler } from '../../../../node-agent/server/log.ts'
import { tempDir } from '../../../support/temp-dir.ts'

const test = suite('the access logs of Ingresses')
const { signal } = new AbortController()
const PAST_US = 1_700_000_000_000_000
const verdictOf = (name: string) =>
  ({ ingress: { metadata: { namespace: 'a', name, uid: name } }, settings: {} }) as IngressVerdict
const requestAt = (at: number, ingress = 'a:web', message = String(at)) => ({
  timestampUs: PAST_US + at,
  ingress,
  status: 200,
  durationMs: 1,
  message,
})

async function open(directory: string): Promise<Traffic> {
  const traffic = new Traffic(directory)
  await traffic.retain([verdictOf('web'), verdictOf('quiet')])
  return traffic
}

async function messagesOf(traffic: Traffic, uid: string, options = {}): Promise<string[]> {
  const messages: string[] = []
  for await (const { message } of traffic.read(uid, { ...options, signal })) messages.push(message)
  return messages
}

test("a busy log is bounded, evicts no other Ingress's lines, and is deleted with its Ingress", async () => {
  const directory = tempDir()
  const traffic = await open(directory)
  await traffic.record([requestAt(0, 'a:quiet')])
  for (let batch = 0; batch < 70; batch++)
    await traffic.record(
      Array.from({ length: 100 }, (_, at) => requestAt(batch * 100 + at, 'a:web', 'x'.repeat(1_000))),
    )
  const logs = join(directory, 'ingress-logs')
  assert.equal(readdirSync(logs), ['quiet', 'web', 'web.1'])
  assert.ok(readdirSync(logs).every((file) => statSync(join(logs, file)).size <= MAX_FILE_BYTES))
  assert.equal(await messagesOf(traffic, 'quiet'), ['0'])
  await traffic.retain([verdictOf('quiet')])
  assert.equal(readdirSync(logs), ['quiet'])
})

test('a restarted agent stores only the requests that it missed, and reading resumes at a cursor', async () => {
  const directory = tempDir()
  await (await open(directory)).record([requestAt(1), requestAt(2)])
  const traffic = await open(directory)
  await traffic.record([requestAt(1), requestAt(2), requestAt(3)])
  assert.equal(await messagesOf(traffic, 'web'), ['1', '2', '3'])
  assert.equal(await messagesOf(traffic, 'web', { after: `t=${(PAST_US + 1).toString(16)}` }), ['2', '3'])
})

test('a follower gets each line once across a rotation', async () => {
  const traffic = await open(tempDir())
  await traffic.record([requestAt(1)])
  const follower = traffic.read('web', { follow: true, signal })
  const next = async () => (await follower.next()).value?.message.slice(0, 1)
  assert.is(await next(), '1')
  await traffic.record([requestAt(2)])
  await traffic.record([requestAt(3, 'a:web', '3'.repeat(MAX_FILE_BYTES))])
  assert.equal([await next(), await next()], ['2', '3'])
  await follower.return(undefined)
})

/** Fails if the handler corks the response. Node.js itself may, as version 26 does in `write`. */
function forbidCorking(response: ServerResponse): void {
  const cork = response.cork.bind(response)
  response.cork = () => {
    const [, , caller = ''] = new Error('cork').stack?.split('\n') ?? []
    assert.match(caller, 'node:_http_outgoing', 'Node.js 24 loses the corked end of a response')
    cork()
  }
}

/** Reads the log as the CLI does, from the agent's HTTP handler. */
async function readSince(traffic: Traffic, at: number) {
  await using server = createServer(({ url = '' }, response) => {
    forbidCorking(response)
    void ingressLogHandler(traffic, new URL(url, 'http://agent'))?.(response, signal)
  })
  await once(server.listen(0, '127.0.0.1'), 'listening')
  const url = `http://127.0.0.1:${(server.address() as AddressInfo).port}/ingresses/web/log`
  const stream = async (_path: string, { query }: { query: Record<string, string> }) =>
    (await once(get(`${url}?${new URLSearchParams(query)}`, { agent: false }), 'response'))[0]
  const ingress = { namespace: 'a', name: 'web' }
  const source = { ingress, machine: 'm1', cursor: undefined, notBeforeUs: PAST_US + at }
  const notices: string[] = []
  const times: number[] = []
  const options = { follow: false, signal, onNotice: (text: string) => void notices.push(text) }
  for await (const lines of readSource({ stream } as unknown as Api, source, options))
    times.push(...lines.map(({ timestampUs }) => timestampUs - PAST_US))
  return { times, notice: notices.join('\n') }
}

test('the zeros and the truncated line that power cuts leave hide no other request', async () => {
  const directory = tempDir()
  await (await open(directory)).record([requestAt(1)])
  appendFileSync(join(directory, 'ingress-logs/web'), `\0\0\0${PAST_US + 2} 2\n170`)
  const traffic = await open(directory)
  await traffic.record([requestAt(3)])
  assert.equal((await readSince(traffic, 0)).times, [1, 2, 3])
})

test('failed requests outlast the others within a bound, and the reader learns what is missing', async () => {
  const traffic = await open(tempDir())
  const fillFile = (at: number, status: number) =>
    traffic.record([requestAt(at, 'a:web', `10.0.0.1 ${status} ms=1 500 ${'x'.repeat(MAX_FILE_BYTES / 2)}`)])
  for (const [at, status] of [200, 503, 200, 200, 200].entries()) await fillFile(at, status)
  const night = await readSince(traffic, 0)
  assert.equal(night.times, [1, 3, 4])
  assert.match(night.notice, /^the log of ingress\/a\/web on m1 is complete only since Nov .* are kept$/)
  assert.equal(await readSince(traffic, 3), { times: [3, 4], notice: '' })

  for (let at = 5; at < 10; at++) await fillFile(at, 500)
  const flood = await readSince(traffic, 0)
  assert.equal(flood.times, [6, 7, 8, 9])
  assert.match(flood.notice, 'are kept, back to Nov')
})

test.run()
