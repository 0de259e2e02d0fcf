import { once } from 'node:events'
import { writeFileSync } from 'node:fs'
import { connect, type Socket } from 'node:net'
import { join } from 'node:path'
import * as assert from 'uvu/assert'
import { openPki } from '../../../api-server/pki/files.ts'
import { createServerList } from '../../../lib/client/server-list.ts'
import { type Forward, type ForwardLimits, forwardEtcdV2 } from '../../../node-agent/etcd-v2-forward/forward.ts'
import { type EtcdMember, startEtcd } from '../../support/etcd/etcd.ts'
import { RawConnection } from '../../support/etcd-v2/raw-client.ts'
import { type FaultyNetwork, openFaultyNetwork } from '../../support/network/faulty-network.ts'
import { suiteOf } from '../../support/requirements.ts'
import { tempDir } from '../../support/temp-dir.ts'
import { until } from '../../support/until.ts'
import { within } from '../../support/within.ts'
import { etcdctl } from '../lock/contender.ts'

const test = suiteOf("etcd v2 on a machine's loopback", { needs: ['etcd'] })
let tls: { cert: string; key: string; ca: string }
let etcd: EtcdMember

test.before(async () => {
  const dir = tempDir()
  const pki = await openPki(dir)
  const names = { dnsNames: ['flotilla'], ipAddresses: ['127.0.0.1'] }
  const pair = await pki.issueClient({ commonName: 'machine:m1', organizations: ['flotilla:machines'], ...names })
  tls = { cert: pair.certificate, key: pair.key, ca: pki.caCertificate }
  const file = (name: string, text: string): string => {
    writeFileSync(join(dir, name), text, { mode: 0o600 })
    return join(dir, name)
  }
  const files = { ca: file('ca', tls.ca), certificate: file('cert', tls.cert), key: file('key', tls.key) }
  etcd = await startEtcd({ tls: { server: files, client: files }, args: ['--enable-v2'] })
})
test.after(async () => etcd[Symbol.asyncDispose]())

interface Scene extends AsyncDisposable {
  readonly url: string
  readonly forward: Forward
  /** Relays to one etcd. The forwarder treats each as a separate server. */
  readonly servers: readonly FaultyNetwork[]
}

async function scene(serverCount = 1, limits: Partial<ForwardLimits> = {}): Promise<Scene> {
  const port = Number(new URL(etcd.url).port)
  const servers = await Promise.all(Array.from({ length: serverCount }, () => openFaultyNetwork(port)))
  const list = createServerList(
    servers.map((network) => ({ host: '127.0.0.1', port: network.port, serverName: 'flotilla' })),
  )
  const forward = await forwardEtcdV2({ host: '127.0.0.1', port: 0, servers: list, tls, limits })
  return {
    url: `http://127.0.0.1:${forward.port}`,
    forward,
    servers,
    [Symbol.asyncDispose]: async () => {
      await forward.close()
      await Promise.all(servers.map((network) => network.shut()))
    },
  }
}

const put = (url: string, key: string, value: string): Promise<Response> =>
  fetch(`${url}/v2/keys${key}`, { method: 'PUT', body: new URLSearchParams({ value }) })
const jsonOf = async (response: Response) => (await response.json()) as Record<string, unknown>
const textOf = async (response: Response): Promise<string> =>
  ((await jsonOf(response)).node as { readonly value: string }).value
async function watchers(url: string): Promise<unknown> {
  return (await jsonOf(await fetch(`${url}/v2/stats/store`))).watchers
}

test('etcdctl works through the forwarder, and responses have the etcd headers', async () => {
  await using it = await scene()
  assert.is((await etcdctl(it.url, 'set', '/a/b', 'one')).stdout.trim(), 'one')
  assert.is((await etcdctl(it.url, 'get', '/a/b')).stdout.trim(), 'one')
  assert.is((await etcdctl(it.url, 'get', '/nothing')).code, 4)
  const response = await fetch(`${it.url}/v2/keys/a/b`)
  for (const name of ['x-etcd-cluster-id', 'x-etcd-index', 'x-raft-index', 'x-raft-term'])
    assert.match(response.headers.get(name) ?? '', /^\w+$/, name)
  assert.is(response.headers.get('content-type'), 'application/json')
  assert.match(await (await fetch(`${it.url}/version`)).text(), /"etcdserver":"3\.4/)
  assert.equal(await (await fetch(`${it.url}/health`)).json(), { health: 'true' })
})

test('a watch sends its headers immediately and its event later', async () => {
  await using it = await scene()
  const waiting = await within(2_000, fetch(`${it.url}/v2/keys/w?wait=true`), 'the head of the wait')
  await put(it.url, '/w', 'now')
  assert.is(await textOf(waiting), 'now')
})

test('a stream delivers successive events, and closing it frees the watcher', async () => {
  await using it = await scene()
  const before = Number(await watchers(it.url))
  const leave = new AbortController()
  const stream = await fetch(`${it.url}/v2/keys/s?wait=true&stream=true&recursive=true`, { signal: leave.signal })
  const reader = (stream.body as ReadableStream<Uint8Array>).pipeThrough(new TextDecoderStream()).getReader()
  for (const value of ['1', '2', '3']) {
    await put(it.url, `/s/${value}`, value)
    assert.match((await within(2_000, reader.read(), 'an event')).value ?? '', `"value":"${value}"`)
  }
  assert.is(await watchers(it.url), before + 1)
  leave.abort()
  await reader.read().catch(() => undefined)
  await until(async () => (await watchers(it.url)) === before, { what: 'the watcher gone' })
})

test('a watch that loses its server ends with an empty body, so that clients retry', async () => {
  await using it = await scene()
  const waiting = await fetch(`${it.url}/v2/keys/lost?wait=true`)
  it.servers[0]?.cut()
  assert.is(await within(2_000, waiting.text(), 'the end of the wait'), '')
})

test('multi-megabyte values are forwarded in both directions', async () => {
  await using it = await scene()
  const value = 'x'.repeat(6 * 1024 * 1024)
  assert.is((await put(it.url, '/large', value)).status, 201)
  assert.is((await textOf(await fetch(`${it.url}/v2/keys/large`))).length, value.length)
  await fetch(`${it.url}/v2/keys/large`, { method: 'DELETE' })
})

test('reads and writes fail over when a server is down', async () => {
  await using it = await scene(2)
  assert.is((await put(it.url, '/f', '1')).status, 201)
  await it.servers[0]?.shut()
  assert.is((await put(it.url, '/f', '2')).status, 200)
  assert.is(await textOf(await fetch(`${it.url}/v2/keys/f`)), '2')
})

test('an unresponsive server is abandoned by the deadline, and a write that it may have applied is not retried', async () => {
  // The deadline also applies to the requests that must succeed, so it has to outlast a stall.
  await using it = await scene(2, { headMs: 5_000 })
  assert.is((await put(it.url, '/doubt', '1')).status, 201)
  it.servers[0]?.swallow()
  const refused = await put(it.url, '/doubt', '2')
  assert.is(refused.status, 503)
  const { errorCode, message, cause, index } = await jsonOf(refused)
  assert.equal([errorCode, message, index], [300, 'Raft Internal Error', 0])
  assert.match(String(cause), /timed out waiting for a response/)
  assert.is(await textOf(await fetch(`${it.url}/v2/keys/doubt`)), '1')
  assert.is((await put(it.url, '/doubt', '3')).status, 200)
})

test('clients get an error message when no server responds', async () => {
  await using it = await scene(2)
  await Promise.all(it.servers.map((network) => network.shut()))
  const response = await fetch(`${it.url}/v2/keys/a`)
  assert.is(response.status, 503)
  assert.match(String((await jsonOf(response)).cause), /ECONNREFUSED.*ECONNREFUSED/)
  assert.is((await put(it.url, '/a', 'x'.repeat(100_000))).status, 503)
  const health = await fetch(`${it.url}/health`)
  assert.equal([health.status, await health.json()], [503, { health: 'false' }])
  assert.match((await etcdctl(it.url, 'get', '/a')).stderr, /Raft Internal Error|cluster is unavailable/)
})

/** Reads until `count` bodies have arrived. */
async function exchange(socket: Socket, text: string, done: (received: string) => boolean): Promise<string> {
  let received = ''
  socket.setEncoding('utf8').on('data', (chunk: string) => {
    received += chunk
  })
  socket.write(text)
  await until(() => done(received), { what: 'all answers' })
  return received
}

const pipelined = (method: string, body = ''): string =>
  `${method} /v2/keys/p HTTP/1.1\r\nHost: a\r\nContent-Type: application/x-www-form-urlencoded\r\nContent-Length: ${body.length}\r\n\r\n${body}`

test('pipelined requests are executed in order', async () => {
  await using it = await scene()
  const socket = connect(it.forward.port, '127.0.0.1')
  const requests = Array.from({ length: 8 }, (_, i) => pipelined('PUT', `value=v${i}`) + pipelined('GET'))
  const all = (text: string): boolean => text.split('"action":"get"').length === 9
  const received = await exchange(socket, requests.join(''), all)
  const gets = [...received.matchAll(/"action":"get","node":\{"key":"\/p","value":"(v\d)"/g)].map(([, value]) => value)
  assert.equal(gets, ['v0', 'v1', 'v2', 'v3', 'v4', 'v5', 'v6', 'v7'])
  socket.destroy()
})

test('requests with raw UTF-8, bare LF or long cookies are forwarded', async () => {
  await using it = await scene()
  const connection = await RawConnection.open(it.url)
  const cookie = `Cookie: ${'c'.repeat(100_000)}`
  const text = `PUT /v2/keys/é?value=ü HTTP/1.1\nHost: x\n${cookie}\nContent-Length: 0\nContent-Length: 0\n\n`
  connection.write(Buffer.from(text))
  assert.is((await connection.readResponse('PUT')).status, 201)
  assert.is(await textOf(await fetch(`${it.url}/v2/keys/%C3%A9`)), 'ü')
  connection.close()
})

test('only etcd v2 paths are forwarded', async () => {
  await using it = await scene()
  for (const path of ['/api/v1/secrets', '/v2/../api/v1/secrets', '/v2/%2e%2e/metrics', '/v3/kv/range']) {
    const socket = connect(it.forward.port, '127.0.0.1')
    const text = `GET ${path} HTTP/1.1\r\nHost: a\r\nConnection: close\r\n\r\n`
    assert.match(await exchange(socket, text, (response) => response.includes('not found')), /^HTTP\/1\.1 404 /)
    socket.destroy()
  }
  assert.is(it.servers[0]?.open, 0)
})

test('connections over the limit are closed without affecting existing ones', async () => {
  await using it = await scene(1, { connections: 2 })
  const [first, second, third] = await Promise.all([1, 2, 3].map(() => connect(it.forward.port, '127.0.0.1')))
  await within(2_000, once(third as Socket, 'close'), 'the end of the third')
  assert.match(await exchange(first as Socket, pipelined('GET'), (text) => text.includes('}')), /^HTTP\/1\.1 \d+ /)
  first?.destroy()
  second?.destroy()
})

test.run()
