/** Two servers that share one etcd store must behave like a single etcd. */
import pino from 'pino'
import * as assert from 'uvu/assert'
import { createEtcdV2Api } from '../../../api-server/legacy/etcd-v2/api.ts'
import { listenEtcdV2 } from '../../../api-server/legacy/etcd-v2/listen.ts'
import { openStore } from '../../../api-server/store/open.ts'
import { type EtcdMember, startEtcd } from '../../support/etcd/etcd.ts'
import { difference } from '../../support/etcd-v2/difference.ts'
import type { EtcdV2Server } from '../../support/etcd-v2/pair.ts'
import { RawConnection } from '../../support/etcd-v2/raw-client.ts'
import { parseRequestNotation } from '../../support/etcd-v2/request-notation.ts'
import { suiteOf } from '../../support/requirements.ts'
import { tempDir } from '../../support/temp-dir.ts'
import { until } from '../../support/until.ts'
import { within } from '../../support/within.ts'
import { CASES, type Case } from './cases.ts'

const test = suiteOf('two etcd v2 APIs over one etcd', { needs: ['etcd'] })
const log = pino({ level: 'silent' })
let store: EtcdMember
let reference: EtcdMember
let apis: readonly EtcdV2Server[]
let ours: readonly RawConnection[]
let theirs: RawConnection

async function openApi(): Promise<EtcdV2Server> {
  const opened = await openStore('etcd', { dataDir: tempDir(), log, etcd: { endpoints: [store.url] } })
  const api = await createEtcdV2Api({ store: opened, log, clientUrls: () => [], strict: true })
  const listener = await listenEtcdV2(api, { host: '127.0.0.1', port: 0 })
  const close = async () => {
    await api.close()
    await listener.close()
    await opened[Symbol.asyncDispose]()
  }
  return { url: listener.url, [Symbol.asyncDispose]: close }
}

test.before(async () => {
  ;[store, reference] = await Promise.all([startEtcd(), startEtcd({ args: ['--enable-v2'] })])
  // Both begin on an empty store at the same time.
  apis = await Promise.all([openApi(), openApi()])
  ours = await Promise.all(apis.map(({ url }) => RawConnection.open(url)))
  theirs = await RawConnection.open(reference.url)
})
test.after(async () => {
  for (const connection of [...ours, theirs]) connection.close()
  await Promise.all(apis.map((api) => api[Symbol.asyncDispose]()))
  await Promise.all([store, reference].map((member) => member[Symbol.asyncDispose]()))
})

/** Alternates requests between the APIs, after each has caught up with the previous response. */
async function differences(cases: readonly Pick<Case, 'requests' | 'contentType'>[]): Promise<string[]> {
  const found: string[] = []
  let turn = 0
  for (const { requests, contentType } of cases)
    for (const line of requests) {
      const connection = ours[turn++ % 2]
      assert.ok(connection)
      const request = parseRequestNotation(line, contentType)
      await connection.request({ method: 'GET', target: '/v2/keys/_none?quorum=true' })
      const [mine, other] = await Promise.all([connection.request(request), theirs.request(request)])
      const differs = difference({ ours: mine, theirs: other }, line.includes('sorted'))
      if (differs !== undefined) found.push(`${line}: ${differs}`)
    }
  return found
}

test('all fixed cases match etcd when requests alternate between the servers', async () => {
  assert.equal(await differences(CASES), [])
})

test('watchers on one server see each write on the other once and in order', async () => {
  const [one, other] = apis
  assert.ok(one && other)
  const leave = new AbortController()
  const watch = async ({ url }: EtcdV2Server) => {
    const response = await fetch(`${url}/v2/keys/crossing?wait=true&stream=true&recursive=true`, {
      signal: leave.signal,
    })
    return (response.body as ReadableStream<Uint8Array>).pipeThrough(new TextDecoderStream())
  }
  const streams = await Promise.all([watch(one), watch(other)])
  const put = async (url: string, i: number) => {
    const response = await fetch(`${url}/v2/keys/crossing/${i}`, {
      method: 'PUT',
      body: new URLSearchParams({ value: 'x' }),
    })
    return ((await response.json()) as { node: { modifiedIndex: number } }).node.modifiedIndex
  }
  const numbers = Array.from({ length: 80 }, (_, i) => i)
  const written = await Promise.all(numbers.map((i) => put(i % 2 === 0 ? one.url : other.url, i)))
  const expected = written.toSorted((a, b) => a - b)
  assert.is(new Set(written).size, 80, 'no index twice')
  for (const stream of streams) assert.equal(await indicesOf(stream, 80), expected)
  leave.abort()
})

async function indicesOf(stream: ReadableStream<string>, count: number): Promise<number[]> {
  let text = ''
  const reader = stream.getReader()
  while (text.split('\n').length <= count) text += (await within(5_000, reader.read(), 'an event')).value ?? ''
  return [...text.matchAll(/^\{"action":"set".*?"modifiedIndex":(\d+)/gm)].map(([, index]) => Number(index))
}

test('users and roles apply on all servers, including later ones, and are not visible as keys', async () => {
  const [one, other] = apis
  assert.ok(one && other)
  const request = (url: string, method: string, path: string, body?: object, who?: string) => {
    const headers = who ? { authorization: `Basic ${Buffer.from(who).toString('base64')}` } : {}
    return fetch(`${url}${path}`, { method, headers, ...(body && { body: JSON.stringify(body) }) })
  }
  await request(one.url, 'PUT', '/v2/auth/users/root', { user: 'root', password: 'p4ssw0rd' })
  const both = ['one', 'other'].map((role, i) =>
    request(apis[i]?.url ?? '', 'PUT', '/v2/auth/users/root', { user: 'root', grant: [role] }),
  )
  for (const response of await Promise.all(both)) assert.is(response.status, 200, 'neither grant undoes the other')
  await request(one.url, 'PUT', '/v2/auth/enable')
  await until(async () => (await request(other.url, 'GET', '/v2/auth/users')).status === 401, {
    what: 'the other to know',
  })
  await using late = await openApi()
  for (const { url } of [other, late]) {
    assert.is((await request(url, 'GET', '/v2/auth/users', undefined, 'root:wrong')).status, 401)
    const users = await (await request(url, 'GET', '/v2/auth/users/root', undefined, 'root:p4ssw0rd')).text()
    assert.is(users, '{"message":"auth: Role one does not exist."}')
    for (const path of ['/v2/keys/?recursive=true', '/v2/keys/?recursive=true&wait=true&waitIndex=1', '/v2/keys/_auth'])
      assert.not.match(
        await (await request(url, 'GET', path, undefined, 'root:p4ssw0rd')).text(),
        /scrypt|p4ssw0rd|users/,
      )
  }
  assert.not.match(await store.ctl('get', '', '--prefix'), /p4ssw0rd/)
  assert.is((await request(late.url, 'DELETE', '/v2/auth/enable', undefined, 'root:p4ssw0rd')).status, 200)
})

test.run()
