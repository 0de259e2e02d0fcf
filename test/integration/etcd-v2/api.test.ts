/** Extensions and robustness of the etcd v2 API, which cannot be compared with etcd. */
import { randomBytes } from 'node:crypto'
import pino from 'pino'
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import type { LogBounds } from '../../../api-server/legacy/etcd-v2/maintenance.ts'
import { openStore } from '../../../api-server/store/open.ts'
import { type EtcdV2Server, serveEtcdV2Api, startEtcdV2Api } from '../../support/etcd-v2/pair.ts'
import { RawConnection, requestBytes } from '../../support/etcd-v2/raw-client.ts'
import { seeded } from '../../support/inputs/random.ts'
import { measureLiveBytes } from '../../support/processes/memory.ts'
import { tempDir } from '../../support/temp-dir.ts'
import { until } from '../../support/until.ts'

const test = suite('the etcd v2 API')
const log = pino({ level: 'silent' })

interface TestResponse {
  readonly errorCode?: number
  readonly index?: number
  readonly cause?: string
  readonly action?: string
  readonly node?: { readonly value?: string; readonly modifiedIndex?: number; readonly nodes?: readonly unknown[] }
}

async function request(
  api: { url: string },
  method: string,
  path: string,
  form?: Record<string, string>,
): Promise<TestResponse> {
  const body = form && new URLSearchParams(form)
  const response = await fetch(`${api.url}${path}`, { method, ...(body && { body }) })
  return (await response.json()) as TestResponse
}

/** The nodes lag behind by half of the log. */
function logOf(maxEvents: number): { readonly logBounds: LogBounds } {
  const bytes = { maxBytes: 1_000_000_000, maxBytesBehind: 1_000_000_000 }
  return { logBounds: { ...bytes, maxEvents, maxEventsBehind: maxEvents / 2 } }
}

async function putMany(api: { url: string }, count: number): Promise<void> {
  const connection = await RawConnection.open(api.url)
  const headers = [['Content-Type', 'application/x-www-form-urlencoded']] as const
  for (let i = 0; i < count; i += 1)
    connection.send({ method: 'PUT', target: `/v2/keys/many/${i % 50}`, headers, body: `value=${i}` })
  for (let i = 0; i < count; i += 1) await connection.readResponse('PUT')
  connection.close()
}

test('history outlasts 1000 changes and a restart, except in strict mode', async () => {
  await using store = await openStore('embedded', { dataDir: tempDir(), log })
  {
    await using api = await serveEtcdV2Api(store)
    await request(api, 'PUT', '/v2/keys/first', { value: '1' })
    await putMany(api, 1_500)
    assert.is((await request(api, 'GET', '/v2/keys/first?wait=true&waitIndex=4')).node?.value, '1')
  }
  await using again = await serveEtcdV2Api(store)
  assert.is((await request(again, 'GET', '/v2/keys/first?wait=true&waitIndex=1')).node?.value, '1')
  assert.is(
    (await request(again, 'GET', '/v2/keys/many?recursive=true&wait=true&waitIndex=700')).node?.modifiedIndex,
    700,
  )
  await using strict = await serveEtcdV2Api(store, { strict: true })
  const refused = await request(strict, 'GET', '/v2/keys/first?wait=true&waitIndex=4')
  assert.is(refused.cause, 'the requested history has been cleared [505/4]')
})

test('a restart keeps every key, index and time to live, and no key of a deleted directory comes back', async () => {
  const dataDir = tempDir()
  const listing = '/v2/keys?recursive=true&sorted=true'
  const before = await (async () => {
    await using store = await openStore('embedded', { dataDir, log })
    await using api = await serveEtcdV2Api(store)
    await request(api, 'PUT', '/v2/keys/kept/%FF%20x', { value: 'é' })
    await request(api, 'PUT', `/v2/keys/kept/${'long'.repeat(400)}`, { value: 'v' })
    for (let i = 0; i < 5; i += 1) await request(api, 'PUT', `/v2/keys/dir/sub/${i}`, { value: 'v' })
    await request(api, 'DELETE', '/v2/keys/dir?recursive=true')
    await request(api, 'PUT', '/v2/keys/dir/sub/new', { value: 'v', ttl: '500' })
    return await request(api, 'GET', listing)
  })()
  await using store = await openStore('embedded', { dataDir, log })
  await using api = await serveEtcdV2Api(store)
  const after = await request(api, 'GET', listing)
  const withoutTtl = (response: TestResponse) => JSON.stringify(response).replace(/"ttl":\d+/g, '')
  assert.is(withoutTtl(after), withoutTtl(before))
  assert.is((await request(api, 'PUT', '/v2/keys/next', { value: 'v' })).node?.modifiedIndex, 13)
})

test('acknowledged writes survive a crash before, during and after a checkpoint', async () => {
  await using store = await openStore('memory', { dataDir: tempDir(), log })
  await using first = await serveEtcdV2Api(store, logOf(100))
  const dice = seeded(5)
  const names = ['a', 'b', 'c']
  for (let round = 0; round < 8; round += 1) {
    for (let i = 0; i < 60; i += 1) {
      const key = Array.from({ length: 1 + dice.below(3) }, () => dice.pick(names)).join('/')
      if (dice.chance(0.2)) await request(first, 'DELETE', `/v2/keys/${key}?recursive=true`)
      else await request(first, 'PUT', `/v2/keys/${key}`, dice.chance(0.2) ? { dir: 'true' } : { value: String(i) })
    }
    await using next = await serveEtcdV2Api(store, logOf(100))
    const listing = '/v2/keys?recursive=true&sorted=true&quorum=true'
    assert.equal(await request(next, 'GET', listing), await request(first, 'GET', listing))
  }
})

test('servers on one store assign unique indexes, serialize swaps and notify all watchers', async () => {
  await using store = await openStore('memory', { dataDir: tempDir(), log })
  await using one = await serveEtcdV2Api(store)
  await using two = await serveEtcdV2Api(store)
  await request(one, 'PUT', '/v2/keys/counter', { value: '0' })
  const elsewhere = request(two, 'GET', '/v2/keys/counter?wait=true&waitIndex=5')
  const add = async (api: EtcdV2Server, times: number) => {
    for (let done = 0; done < times; ) {
      const { node } = await request(api, 'GET', '/v2/keys/counter?quorum=true')
      const next = { value: String(Number(node?.value) + 1) }
      const { action } = await request(api, 'PUT', `/v2/keys/counter?prevIndex=${node?.modifiedIndex}`, next)
      if (action === 'compareAndSwap') done += 1
    }
  }
  await Promise.all([add(one, 40), add(two, 40)])
  for (const api of [one, two]) {
    const { node } = await request(api, 'GET', '/v2/keys/counter?quorum=true')
    assert.is(node?.value, '80')
    assert.is(node?.modifiedIndex, 84)
  }
  assert.is((await elsewhere).node?.value, '1')
})

test('a body over 10 MiB is rejected and a smaller one is stored', async () => {
  await using api = await startEtcdV2Api()
  const large = await request(api, 'PUT', '/v2/keys/large', { value: 'x'.repeat(11 * 1024 * 1024) }).catch(
    () => undefined,
  )
  if (large) assert.is(large.errorCode, 210) // the connection may end before all was sent
  assert.is((await request(api, 'GET', '/v2/keys/large')).errorCode, 100)
  const fits = 'y'.repeat(9 * 1024 * 1024)
  assert.is((await request(api, 'PUT', '/v2/keys/large', { value: fits })).node?.value?.length, fits.length)
})

test('malformed and truncated requests have no effect', async () => {
  await using api = await startEtcdV2Api()
  for (const bytes of [randomBytes(200), Buffer.from('PUT /v2/keys/x HTTP/1.1\r\nContent-Length: 9\r\n\r\nval')]) {
    const connection = await RawConnection.open(api.url)
    connection.write(bytes)
    connection.close()
  }
  const long = await RawConnection.open(api.url)
  long.write(requestBytes({ method: 'GET', target: `/v2/keys/${'k'.repeat(1_100_000)}` }))
  assert.is((await long.head()).status, 431)
  const deep = await request(api, 'PUT', `/v2/keys${'/d'.repeat(500)}`, { value: 'x' })
  assert.is(deep.errorCode, 209)
  assert.is((await request(api, 'GET', '/v2/keys')).node?.nodes, undefined)
})

async function watchers(api: EtcdV2Server): Promise<number> {
  const response = await fetch(`${api.url}/v2/stats/store`)
  return ((await response.json()) as { watchers: number }).watchers
}

test('watchers are cheap and are removed when their clients disconnect', async () => {
  await using api = await startEtcdV2Api()
  const before = measureLiveBytes()
  const open = await Promise.all(Array.from({ length: 1_000 }, () => RawConnection.open(api.url)))
  for (const connection of open) connection.send({ method: 'GET', target: '/v2/keys/idle?wait=true' })
  await Promise.all(open.map((connection) => connection.head()))
  assert.is(await watchers(api), 1_000)
  const each = (measureLiveBytes() - before) / 1_000
  assert.ok(each < 24 * 1024, `${Math.round(each / 1024)} KiB a watcher, both ends of it counted`)
  for (const connection of open) connection.close()
  await until(async () => (await watchers(api)) === 0, { what: 'all watchers gone' })
})

test('events beyond the retention limit are dropped, and requesting them is an error', async () => {
  await using store = await openStore('memory', { dataDir: tempDir(), log })
  await using api = await serveEtcdV2Api(store, logOf(1_000))
  await putMany(api, 2_500)
  const cleared = async () => (await request(api, 'GET', '/v2/keys/many/1?wait=true&waitIndex=4')).errorCode === 401
  await until(cleared, { what: 'the oldest events dropped', timeoutMs: 8_000 })
  assert.is(
    (await request(api, 'GET', '/v2/keys/many?wait=true&recursive=true&waitIndex=1600')).node?.modifiedIndex,
    1_600,
  )
})

test.run()
