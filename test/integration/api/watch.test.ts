/**
 * Watches over TLS: events, response headers, termination, and slow or disconnected clients.
 */
import { once } from 'node:events'
import { connect } from 'node:tls'
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { WebSocket } from 'ws'
import { Unit } from '../../../crds/index.ts'
import { startTestServer, type TestServer } from '../../support/api/api-server.ts'
import { type Json, MERGE, openWatch, UNITS, unitBody } from '../../support/api/raw-api.ts'
import { until } from '../../support/until.ts'
import { within } from '../../support/within.ts'

const test = suite<{ api: TestServer }>('watches over TLS')

test.before(async (context) => {
  context.api = await startTestServer()
})

test.after(async ({ api }) => api[Symbol.asyncDispose]())

let count = 0
async function create(
  api: TestServer,
  labels: Record<string, string> = {},
  spec: Record<string, unknown> = {},
): Promise<Json> {
  const body = unitBody(`w${++count}.service`, spec, { labels })
  return (await api.request('POST', UNITS, { body })).body
}

const pathOf = (unit: Json) => `${UNITS}/${unit.metadata.name}`
const relabel = (api: TestServer, unit: Json, labels: Record<string, string | null>) =>
  api.request('PATCH', pathOf(unit), { type: MERGE, body: { metadata: { labels } } })
const has = (reader: { events: readonly unknown[] }, events: number) =>
  until(() => reader.events.length >= events, { what: `${events} events` })

test('headers are sent before the first event', async ({ api }) => {
  const watch = await openWatch(api, `${UNITS}?watch=true&resourceVersion=999999`)
  const { statusCode, headers } = watch.response
  assert.equal(
    [statusCode, headers['content-type'], headers['transfer-encoding']],
    [200, 'application/json', 'chunked'],
  )
  assert.is(headers['cache-control'], 'no-cache, private')
  watch.close()
})

test('any watch value except "false" and "0" starts a watch', async ({ api }) => {
  const request = async (value: string) =>
    (await api.request('GET', `${UNITS}?watch=${value}&timeoutSeconds=1`)).body?.kind
  const yes = ['true', 'True', 'TRUE', 't', '1', 'yes', '']
  assert.equal(
    await Promise.all(yes.map(request)),
    yes.map(() => undefined),
  )
  assert.equal(await Promise.all(['false', 'False', '0'].map(request)), ['UnitList', 'UnitList', 'UnitList'])
  const marks = await openWatch(api, `${UNITS}?watch=True&allowWatchBookmarks=True&timeoutSeconds=1`)
  assert.is(await marks.ended, 'clean')
  assert.is(marks.summaries.at(-1), 'BOOKMARK')
})

/** Opens a watch as Java clients do, and returns the received data and how it closed. */
function socketOf(api: TestServer, query: string, protocols: string[] = []) {
  const { ca, cert, key } = api.adminCaller.tls
  const origin = `https://127.0.0.1:${api.port}`
  const socket = new WebSocket(`wss://127.0.0.1:${api.port}${UNITS}?${query}`, protocols, { ca, cert, key, origin })
  const summaries: string[] = []
  socket.on('message', (data, isBinary) => {
    const { type, object } = JSON.parse(String(data)) as Json
    summaries.push(`${type} ${object.metadata?.name ?? object.reason ?? ''}${isBinary ? ' in bytes' : ''}`.trim())
  })
  const ended = new Promise<string>((resolve) => {
    socket.on('close', (code) => resolve(`closed ${code}`))
    socket.on('unexpected-response', (_request, response) => {
      resolve(`refused ${response.statusCode}`)
      response.destroy()
    })
    socket.on('error', () => {})
  })
  return { socket, summaries, ended }
}

test('a WebSocket watch sends one text frame per event and closes cleanly', async ({ api }) => {
  const unit = await create(api, { ws: 'x' })
  const watch = socketOf(api, 'watch=true&labelSelector=ws')
  await until(() => watch.summaries.length === 1, { what: 'the first state' })
  const pong = once(watch.socket, 'pong')
  watch.socket.ping('there?')
  watch.socket.send('nobody listens')
  assert.is(String((await within(5_000, pong, 'a pong'))[0]), 'there?')
  await relabel(api, unit, { ws: 'y', more: 'z' })
  await api.request('DELETE', pathOf(unit))
  await until(() => watch.summaries.length >= 3, { what: 'the changes' })
  // The watch with a timeout starts after the writes, so that they cannot come too late for it.
  const { name, resourceVersion } = unit.metadata
  const brief = socketOf(api, `watch=true&labelSelector=ws&resourceVersion=${resourceVersion}&timeoutSeconds=1`)
  assert.is(await within(10_000, brief.ended, 'its end'), 'closed 1000')
  watch.socket.close()
  const changes = [`MODIFIED ${name}`, `DELETED ${name}`]
  assert.equal([watch.summaries, brief.summaries], [[`ADDED ${name}`, ...changes], changes])
})

test('a WebSocket watch rejects invalid requests and accepts one subprotocol', async ({ api }) => {
  const one = socketOf(api, 'watch=1&timeoutSeconds=1', ['binary.k8s.io'])
  await once(one.socket, 'open')
  assert.is(one.socket.protocol, 'binary.k8s.io')
  const responses = [
    one,
    socketOf(api, 'watch=1', ['one', 'two']),
    socketOf(api, 'watch=1&resourceVersion=x'),
    socketOf(api, 'watch=0'),
  ].map(({ ended }) => within(10_000, ended, 'an end'))
  assert.equal(await Promise.all(responses), ['closed 1000', 'refused 400', 'refused 400', 'refused 404'])
})

test('a watch starts after its resourceVersion, or with the current objects if it is 0 or unset', async ({ api }) => {
  const unit = await create(api, { rv: 'x' })
  const from = (version: string) => openWatch(api, `${UNITS}?watch=1&labelSelector=rv${version}`)
  const watches = await Promise.all([
    from(''),
    from('&resourceVersion=0'),
    from(`&resourceVersion=${unit.metadata.resourceVersion}`),
  ])
  const { body } = await relabel(api, unit, { rv: 'y' })
  await api.request('DELETE', pathOf(unit))
  for (const watch of watches.slice(0, 2)) await has(watch, 3)
  await has(watches[2] as { events: readonly unknown[] }, 2)
  const { name } = unit.metadata
  const changes = [`MODIFIED ${name}`, `DELETED ${name}`]
  assert.equal(
    watches.map(({ summaries }) => summaries),
    [[`ADDED ${name}`, ...changes], [`ADDED ${name}`, ...changes], changes],
  )
  const last = watches[2]?.events[1]?.object
  assert.ok(
    Number(last.metadata.resourceVersion) > Number(body.metadata.resourceVersion),
    'a deletion has a version of its own',
  )
  assert.equal(last.metadata.labels, { rv: 'y' })
  for (const watch of watches) watch.close()
})

test('a watch reports objects that start or stop matching its selector', async ({ api }) => {
  const unit = await create(api, { tier: 'fe' })
  const watch = await openWatch(
    api,
    `${UNITS}?watch=1&labelSelector=tier%3Dbe&resourceVersion=${unit.metadata.resourceVersion}`,
  )
  for (const tier of ['be', 'fe']) await relabel(api, unit, { tier })
  await has(watch, 2)
  assert.equal(
    watch.events.map(({ type, object }) => [type, object.metadata.labels.tier]),
    [
      ['ADDED', 'be'],
      ['DELETED', 'be'],
    ],
  )
  watch.close()
})

test('a watch by name works with both forms of the path', async ({ api }) => {
  const unit = await create(api)
  const { name } = unit.metadata
  const paths = [
    `${UNITS}?fieldSelector=metadata.name%3D${name}&resourceVersion=0&watch=true`,
    `${UNITS.replace('units', 'watch/units')}/${name}`,
  ]
  const watches = await Promise.all(paths.map((path) => openWatch(api, path)))
  await create(api)
  await relabel(api, unit, { a: 'b' })
  for (const watch of watches) {
    await has(watch, 2)
    assert.equal(watch.summaries, [`ADDED ${name}`, `MODIFIED ${name}`])
    watch.close()
  }
})

test('timeoutSeconds ends a watch cleanly, however large it is', async ({ api }) => {
  const short = await openWatch(api, `${UNITS}?watch=1&timeoutSeconds=1`)
  const long = await openWatch(api, `${UNITS}?watch=1&timeoutSeconds=9999999999`)
  assert.is(await within(3_000, short.ended, 'the end'), 'clean')
  assert.is(long.response.readableEnded, false)
  long.close()
})

test('bookmarks are sent only on request, including one before the end', async ({ api }) => {
  await create(api)
  const requested = await openWatch(
    api,
    `${UNITS}?watch=1&resourceVersion=1&fieldSelector=metadata.name%3Dnone&allowWatchBookmarks=true&timeoutSeconds=1`,
  )
  const silent = await openWatch(
    api,
    `${UNITS}?watch=1&resourceVersion=1&fieldSelector=metadata.name%3Dnone&timeoutSeconds=1`,
  )
  await Promise.all([requested.ended, silent.ended])
  assert.equal(silent.events, [])
  const [bookmark] = requested.events
  assert.equal(
    [requested.events.length, bookmark?.type, bookmark?.object.kind, bookmark?.object.metadata.creationTimestamp],
    [1, 'BOOKMARK', 'Unit', null],
  )
  assert.is(bookmark?.object.metadata.resourceVersion, String(api.registry.feed.revision))
})

test('a streaming list marks the end of its initial events', async ({ api }) => {
  await create(api)
  const watch = await openWatch(
    api,
    `${UNITS}?watch=1&sendInitialEvents=true&resourceVersionMatch=NotOlderThan&allowWatchBookmarks=true`,
  )
  await until(() => watch.events.some(({ type }) => type === 'BOOKMARK'), { what: 'the bookmark' })
  assert.equal(watch.events.at(-1)?.object.metadata.annotations, { 'k8s.io/initial-events-end': 'true' })
  assert.ok(watch.events.slice(0, -1).every(({ type }) => type === 'ADDED'))
  watch.close()
})

test('an expired resourceVersion is reported as an event before a clean end', async ({ api }) => {
  const unit = await create(api)
  for (let n = 0; n < 5; n++) await relabel(api, unit, { n: String(n) })
  const { registry } = api
  await registry.store.compact(registry.store.revision)
  registry.feed.cache(Unit).reset(registry.feed.revision)
  const watch = await openWatch(api, `${UNITS}?watch=1&resourceVersion=2`)
  assert.is(await watch.ended, 'clean')
  const [{ type, object } = { type: '', object: {} }] = watch.events
  assert.equal(
    [watch.response.statusCode, type, object.kind, object.code, object.reason],
    [200, 'ERROR', 'Status', 410, 'Expired'],
  )
  assert.match(object.message, /^too old resource version: 2 \(\d+\)$/)
})

const AS_TABLE = { headers: { accept: 'application/json;as=Table;v=v1;g=meta.k8s.io,application/json' } }

test('a Table watch has one row per event, and only the first defines the columns', async ({ api }) => {
  const unit = await create(api, { table: '1' })
  const { name, resourceVersion } = unit.metadata
  const from = (query: string) => openWatch(api, `${UNITS}?watch=1&labelSelector=table&${query}`, AS_TABLE)
  const watches = await Promise.all([from(''), from('includeObject=None'), from(`resourceVersion=${resourceVersion}`)])
  for (const value of ['2', '3']) await relabel(api, unit, { table: value })
  await api.request('DELETE', pathOf(unit))
  for (const [at, watch] of watches.entries()) {
    await has(watch, at === 2 ? 3 : 4)
    const shown = watch.events.map(({ object }) => object)
    assert.ok(shown.every(({ kind, rows }) => kind === 'Table' && rows.length === 1 && rows[0].cells[0] === name))
    assert.equal(
      shown.map(({ columnDefinitions }) => columnDefinitions?.[0].name ?? null),
      ['Name', ...shown.slice(1).map(() => null)],
    )
    assert.is(shown[0].rows[0].object?.metadata.name, at === 1 ? undefined : name)
    watch.close()
  }
})

test('HTTP/1.0 is served without chunks', async ({ api }) => {
  // Both writes precede the watch, so that neither races with its start or its timeout.
  const from = api.registry.feed.revision
  await relabel(api, await create(api, { old: 'http' }), { a: 'b' })
  const socket = await api.connect()
  let received = ''
  socket.setEncoding('utf8').on('data', (text: string) => {
    received += text
  })
  socket.write(`GET ${UNITS}?watch=1&labelSelector=old&resourceVersion=${from}&timeoutSeconds=1 HTTP/1.0\r\n\r\n`)
  await within(5_000, new Promise((resolve) => socket.on('close', resolve)), 'the end')
  const [, body = ''] = received.split('\r\n\r\n')
  assert.equal(
    body
      .trim()
      .split('\n')
      .map((line) => JSON.parse(line).type),
    ['ADDED', 'MODIFIED'],
  )
})

test('a slow client receives all 30 MB of initial events and the writes made meanwhile', async () => {
  const api = await startTestServer()
  const content = 'x'.repeat(250_000)
  for (let n = 0; n < 120; n++) await api.request('POST', UNITS, { body: unitBody(`big${n}.service`, { content }) })
  const response = await api.open(`${UNITS}?watch=1`)
  response.pause()
  await until(() => response.readableLength > 0, { what: 'the first bytes, which nobody reads' })
  const { body } = await api.request('POST', UNITS, { body: unitBody('late.service') })
  let text = ''
  response
    .setEncoding('utf8')
    .on('data', (piece: string) => {
      text += piece
    })
    .resume()
  await until(() => text.endsWith('}\n') && text.includes('late.service'), { what: 'the late one', timeoutMs: 60_000 })
  const events = text
    .trim()
    .split('\n')
    .map((line) => JSON.parse(line))
  assert.is(events.length, 121)
  assert.equal(events.at(-1).object, body)
  await api[Symbol.asyncDispose]()
})

/** The server itself watches Units, for machine authorization, announced keys and the use of loaded images. */
const OWN_WATCHERS = 3

test('a watcher that stops reading is disconnected, and its buffer is bounded', async () => {
  const api = await startTestServer()
  const { cert, key } = api.adminCaller.tls
  const socket = connect({ host: '127.0.0.1', port: api.port, ca: api.pki.caCertificate, cert, key })
  socket.on('error', () => undefined).pause()
  socket.write(`GET ${UNITS}?watch=1 HTTP/1.1\r\nhost: x\r\n\r\n`)
  const { watchers } = api.registry.feed.cache(Unit)
  await until(() => watchers.size > OWN_WATCHERS, { what: 'the watch' })
  await api.request('POST', UNITS, { body: unitBody('big.service') })
  let sent = 0
  while (watchers.size > OWN_WATCHERS && sent < 400) {
    const body = { spec: { content: `#${sent++}\n${'x'.repeat(200_000)}` } }
    await api.request('PATCH', `${UNITS}/big.service`, { type: MERGE, body })
  }
  assert.is(watchers.size, OWN_WATCHERS, 'cut')
  assert.ok(sent * 200_000 < 40e6, `after ${sent} changes of 200 kB`)
  socket.destroy()
  await api[Symbol.asyncDispose]()
})

test('a disconnected watcher is removed', async ({ api }) => {
  const { watchers } = api.registry.feed.cache(Unit)
  await until(() => watchers.size === OWN_WATCHERS, { what: 'earlier watches to be forgotten' })
  const watches = await Promise.all(Array.from({ length: 20 }, () => openWatch(api, `${UNITS}?watch=1`)))
  assert.is(watchers.size, OWN_WATCHERS + 20)
  for (const watch of watches) watch.close()
  await until(() => watchers.size === OWN_WATCHERS, { what: 'all to be forgotten' })
})

test('100 watchers receive every change once and in order', async ({ api }) => {
  const watches = await Promise.all(
    Array.from({ length: 100 }, () => openWatch(api, `${UNITS}?watch=1&labelSelector=crowd`)),
  )
  const unit = await create(api, { crowd: '0' })
  for (let n = 1; n < 30; n++) await relabel(api, unit, { crowd: String(n) })
  for (const watch of watches) {
    await has(watch, 30)
    assert.equal(
      watch.events.map(({ object }) => object.metadata.labels.crowd),
      Array.from({ length: 30 }, (_, n) => String(n)),
    )
    watch.close()
  }
})

test('shutdown ends watches cleanly, with a bookmark if requested', async () => {
  const api = await startTestServer()
  const watch = await openWatch(api, `${UNITS}?watch=1`)
  const marked = await openWatch(api, `${UNITS}?watch=1&allowWatchBookmarks=true`)
  const closed = api.close()
  assert.equal(await Promise.all([watch.ended, marked.ended]), ['clean', 'clean'])
  assert.is(marked.events.at(-1)?.type, 'BOOKMARK')
  await closed
})

test.run()
