/** An event is identical in the write response, in watches and after a restart. */
import { readFile } from 'node:fs/promises'
import { join } from 'node:path'
import pino from 'pino'
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { CHECKPOINT_KEY, logKey } from '../../../api-server/legacy/etcd-v2/records.ts'
import { openStore } from '../../../api-server/store/open.ts'
import type { Store } from '../../../api-server/store/store.ts'
import { serveEtcdV2Api } from '../../support/etcd-v2/pair.ts'
import { RawConnection } from '../../support/etcd-v2/raw-client.ts'
import { tempDir } from '../../support/temp-dir.ts'
import { until } from '../../support/until.ts'

const test = suite('the history of the etcd v2 API')
const log = pino({ level: 'silent' })
const FORM = [['Content-Type', 'application/x-www-form-urlencoded']] as const
const BOUNDS = { maxEvents: 100_000, maxBytes: 1_000_000_000, maxEventsBehind: 500, maxBytesBehind: 1_000_000_000 }

/** By index. */
type AcknowledgedWrites = Map<number, string>

/** Sends `METHOD key [form]` requests concurrently, and adds the responses of effective writes to `acknowledged`. */
async function write(
  connection: RawConnection,
  lines: readonly string[],
  acknowledged: AcknowledgedWrites,
): Promise<void> {
  for (const line of lines) {
    const [method = '', key = '', body] = line.split(' ')
    const request = { method, target: `/v2/keys${key}` }
    connection.send(body === undefined ? request : { ...request, headers: FORM, body })
  }
  for (const line of lines) {
    const { status, headers, body } = await connection.readResponse('PUT')
    assert.ok(status < 300, line)
    acknowledged.set(Number(headers.get('x-etcd-index')), body)
  }
}

/** Several of these share one transaction. */
async function writeTogether(url: string, lines: readonly string[], acknowledged: AcknowledgedWrites): Promise<void> {
  const writeAll = async () => {
    const connection = await RawConnection.open(url)
    await write(connection, lines, acknowledged)
    connection.close()
  }
  await Promise.all(Array.from({ length: 40 }, writeAll))
}

async function pastOf(connection: RawConnection, index: number): Promise<string> {
  const target = `/v2/keys/?recursive=true&wait=true&waitIndex=${index}`
  return (await connection.request({ method: 'GET', target })).body
}

/** Asserts that each event equals its write response. */
async function assertPast(url: string, acknowledged: AcknowledgedWrites): Promise<void> {
  const connection = await RawConnection.open(url)
  for (const [index, response] of acknowledged) assert.is(await pastOf(connection, index), response)
  connection.close()
}

async function checkpointOf(store: Store): Promise<number> {
  const { kv } = await store.get(CHECKPOINT_KEY)
  return kv === undefined ? 0 : Number(Buffer.from(kv.value).toString())
}

const FEW = Array.from({ length: 30 }, (_, i) => `PUT /few/${i % 7} value=${i}`)
const KINDS = [
  ...['PUT /old value=new', 'PUT /few/1?prevExist=true value=updated', 'PUT /few/1?prevValue=updated value=swapped'],
  ...['PUT /few/2 value=%FF%00%22&ttl=1000', 'PUT /few/2 value=lasting', 'DELETE /few/2', 'PUT /few/2 value=again'],
  ...[
    'POST /few value=in-order',
    'PUT /dir dir=true&ttl=1000',
    'PUT /dir?prevExist=true ttl=2000',
    'PUT /dir/x value=1',
  ],
  ...['DELETE /dir?recursive=true', 'PUT /dir value=file', 'DELETE /dir?prevValue=file'],
]

test('a restart preserves history with frequently written keys and old previous values', async () => {
  const dataDir = tempDir()
  const acknowledged: AcknowledgedWrites = new Map()
  {
    await using store = await openStore('embedded', { dataDir, log })
    await using api = await serveEtcdV2Api(store, { logBounds: BOUNDS })
    const connection = await RawConnection.open(api.url)
    await write(connection, ['PUT /old value=old'], acknowledged)
    await writeTogether(api.url, FEW, acknowledged)
    await until(async () => (await checkpointOf(store)) > 4, { what: 'the nodes to follow' })
    await write(connection, [...KINDS, ...KINDS], acknowledged)
    connection.close()
    await assertPast(api.url, acknowledged)
  }
  await using store = await openStore('embedded', { dataDir, log })
  await using api = await serveEtcdV2Api(store, { logBounds: BOUNDS })
  await assertPast(api.url, acknowledged)
  assert.match([...acknowledged.values()].join(''), /"value":"new".*"prevNode":\{"key":"\/old","value":"old"/)
})

test('an event whose previous value was trimmed is reported as cleared', async () => {
  await using store = await openStore('memory', { dataDir: tempDir(), log })
  const acknowledged: AcknowledgedWrites = new Map()
  {
    await using api = await serveEtcdV2Api(store, { logBounds: { ...BOUNDS, maxEvents: 10, maxEventsBehind: 30 } })
    const connection = await RawConnection.open(api.url)
    const others = FEW.map((_, i) => `PUT /others/${i} value=1`)
    await write(
      connection,
      ['PUT /a value=1', ...FEW.slice(0, 21), 'PUT /a value=2', ...others.slice(0, 8)],
      acknowledged,
    )
    await until(async () => (await store.get(logKey(4))).kv === undefined, { what: 'the oldest events dropped' })
    connection.close()
  }
  await using api = await serveEtcdV2Api(store)
  const connection = await RawConnection.open(api.url)
  assert.match(await pastOf(connection, 26), /"cause":"the requested history has been cleared \[27\/26\]"/)
  assert.is(await pastOf(connection, 27), acknowledged.get(27))
  connection.close()
})

test('a log with rendered responses from earlier releases can be read and extended', async () => {
  const fixture = join(import.meta.dirname, '../../fixtures/etcd-v2/answers-in-log.json')
  const records = JSON.parse(await readFile(fixture, 'utf8')) as Record<string, string>
  await using store = await openStore('memory', { dataDir: tempDir(), log })
  const operations = Object.entries(records).map(
    ([key, text]) => ({ do: 'put', key, value: Buffer.from(text, 'latin1') }) as const,
  )
  await store.txn({ compare: [], operations })
  await using api = await serveEtcdV2Api(store)
  const connection = await RawConnection.open(api.url)
  for (let index = 4; index <= 18; index += 1) {
    const response = await pastOf(connection, index)
    assert.match(response, /^\{"action":.*\}\n$/)
    assert.ok(records[logKey(index === 14 ? 15 : index)]?.includes(response), `${index}, where 14 was but a refresh`)
  }
  const listing = await connection.request({ method: 'GET', target: '/v2/keys/?recursive=true&sorted=true' })
  const keys = [...listing.body.matchAll(/"key":"([^"]+)","value":"([^,]*)"/g)].map(([, key, value]) => [key, value])
  assert.equal(keys, [
    ['/app/bytes', '\\ufffd\\u0000\\"'],
    ['/app/gone/y', '2'],
    ['/app/lease', 'kept'],
    ['/app/name', 'fourth'],
    ['/app/queue/00000000000000000008', 'job'],
  ])
  const acknowledged: AcknowledgedWrites = new Map()
  await write(
    connection,
    ['PUT /app/name value=fifth', 'PUT /app/bytes value=new', 'DELETE /app?recursive=true'],
    acknowledged,
  )
  assert.match(acknowledged.get(19) ?? '', /"prevNode":\{"key":"\/app\/name","value":"fourth","modifiedIndex":18/)
  connection.close()
  await using again = await serveEtcdV2Api(store)
  await assertPast(again.url, acknowledged)
})

test.run()
