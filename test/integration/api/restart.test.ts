/** Resource versions, watches and every acknowledged write survive a server restart. */
import { readFile } from 'node:fs/promises'
import { join } from 'node:path'
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { openPki } from '../../../api-server/pki/files.ts'
import { startTestServer, type TestServer } from '../../support/api/api-server.ts'
import { createRawClient, type Json, MERGE, openWatch, UNITS, unitBody } from '../../support/api/raw-api.ts'
import { type RunningProcess, startProcess } from '../../support/processes/process.ts'
import { BUNDLE } from '../../support/processes/product.ts'
import { tempDir } from '../../support/temp-dir.ts'
import { until } from '../../support/until.ts'

const test = suite('restarts')

const create = async (api: Pick<TestServer, 'request'>, name: string): Promise<Json> =>
  (await api.request('POST', UNITS, { body: unitBody(name) })).body

test('resource versions continue after a restart, and a watch resumes across it', async () => {
  const dataDir = tempDir()
  const before = await startTestServer({ store: 'embedded', dataDir })
  const first = await create(before, 'a.service')
  const second = (
    await before.request('PATCH', `${UNITS}/a.service`, { type: MERGE, body: { spec: { desiredState: 'loaded' } } })
  ).body
  await create(before, 'b.service')
  await before.request('DELETE', `${UNITS}/b.service`)
  const list = (await before.request('GET', UNITS)).body
  await before[Symbol.asyncDispose]()

  const after = await startTestServer({ store: 'embedded', dataDir })
  assert.equal((await after.request('GET', `${UNITS}/a.service`)).body, second)
  assert.equal((await after.request('GET', UNITS)).body.items, list.items)
  const watch = await openWatch(after, `${UNITS}?watch=1&resourceVersion=${first.metadata.resourceVersion}`)
  const third = await create(after, 'c.service')
  await until(() => watch.events.length >= 4, { what: 'four events' })
  assert.equal(watch.summaries, ['MODIFIED a.service', 'ADDED b.service', 'DELETED b.service', 'ADDED c.service'])
  const versions = watch.events.map(({ object }) => Number(object.metadata.resourceVersion))
  assert.equal(
    versions,
    [...versions].sort((a, b) => a - b),
  )
  assert.is(versions[0], Number(second.metadata.resourceVersion))
  assert.ok(Number(third.metadata.resourceVersion) > Number(list.metadata.resourceVersion))
  await after[Symbol.asyncDispose]()
})

test('a paginated list continues across a restart at the version of its first page', async () => {
  const dataDir = tempDir()
  const before = await startTestServer({ store: 'embedded', dataDir })
  for (const name of ['a', 'b', 'c', 'd', 'e']) await create(before, `${name}.service`)
  const first = (await before.request('GET', `${UNITS}?limit=2`)).body
  await before.request('DELETE', `${UNITS}/d.service`)
  await before[Symbol.asyncDispose]()

  const after = await startTestServer({ store: 'embedded', dataDir })
  const rest = (await after.request('GET', `${UNITS}?limit=9&continue=${first.metadata.continue}`)).body
  assert.equal(
    [...first.items, ...rest.items].map(({ metadata }: Json) => metadata.name),
    ['a', 'b', 'c', 'd', 'e'].map((name) => `${name}.service`),
  )
  assert.is(rest.metadata.resourceVersion, first.metadata.resourceVersion)
  await after[Symbol.asyncDispose]()
})

test('UpdatePolicies from an earlier release are paused on the first start only', async () => {
  const dataDir = tempDir()
  const policies = '/apis/flotilla.dev/v1/updatepolicies'
  const isPaused = async (api: TestServer) => (await api.request('GET', `${policies}/nightly`)).body.spec.paused
  {
    await using earlier = await startTestServer({ store: 'embedded', dataDir })
    await earlier.request('POST', policies, { body: { metadata: { name: 'nightly' }, spec: { strategy: 'reboot' } } })
    // Such a release did not write this data.
    const operations = [{ do: 'delete', key: '/once/update-policies-paused' } as const]
    await earlier.registry.store.txn({ compare: [], operations })
  }
  {
    await using first = await startTestServer({ store: 'embedded', dataDir })
    assert.is(await isPaused(first), true)
    await first.request('PATCH', `${policies}/nightly`, { type: MERGE, body: { spec: { paused: false } } })
  }
  await using next = await startTestServer({ store: 'embedded', dataDir })
  assert.is(await isPaused(next), false)
})

test('watches and pages older than the retained history get 410', async () => {
  const dataDir = tempDir()
  const before = await startTestServer({ store: 'embedded', dataDir })
  for (const name of ['a', 'b', 'c']) await create(before, `${name}.service`)
  const { metadata } = (await before.request('GET', `${UNITS}?limit=1`)).body
  await before.request('DELETE', `${UNITS}/c.service`)
  const { store } = before.registry
  await store.compact(store.revision)
  await before[Symbol.asyncDispose]()

  const after = await startTestServer({ store: 'embedded', dataDir })
  const watch = await openWatch(after, `${UNITS}?watch=1&resourceVersion=${metadata.resourceVersion}`)
  assert.is(await watch.ended, 'clean')
  assert.equal(
    watch.events.map(({ type, object }) => [type, object.code, object.reason]),
    [['ERROR', 410, 'Expired']],
  )
  for (const query of [
    `limit=1&continue=${metadata.continue}`,
    `resourceVersion=${metadata.resourceVersion}&resourceVersionMatch=Exact`,
  ]) {
    const { code, body } = await after.request('GET', `${UNITS}?${query}`)
    assert.equal([code, body.reason], [410, 'Expired'])
  }
  await after[Symbol.asyncDispose]()
})

async function startProcessServer(
  dataDir: string,
): Promise<{ process: RunningProcess; api: Pick<TestServer, 'request'> & { close(): void } }> {
  const flags = ['server', '--data-dir', dataDir, '--listen', '127.0.0.1:0']
  const process_ = await startProcess([process.execPath, BUNDLE, ...flags])
  await process_.waitForLine(/^ready: kubeconfig /, { timeoutMs: 20_000 })
  const { api: url } = JSON.parse(await readFile(join(dataDir, 'endpoints.json'), 'utf8'))
  const pki = await openPki(dataDir)
  return {
    process: process_,
    api: createRawClient(Number(new URL(url).port), pki.caCertificate, await pki.adminCredentials()),
  }
}

test('every acknowledged write survives kill -9', async () => {
  const dataDir = tempDir()
  const first = await startProcessServer(dataDir)
  const acknowledged = new Map<string, Json>()
  let dead = false
  const writer = async (writerNo: number): Promise<void> => {
    for (let n = 0; !dead; n++) {
      const name = `w${writerNo}-${n % 20}.service`
      const path = `${UNITS}/${name}`
      const response = await (n < 20
        ? first.api.request('POST', UNITS, { body: unitBody(name) })
        : first.api.request('PATCH', path, { type: MERGE, body: { metadata: { labels: { n: String(n) } } } })
      ).catch(() => undefined)
      if (response === undefined) return
      assert.ok(response.code < 300, response.text)
      acknowledged.set(name, response.body)
    }
  }
  const writing = Promise.all(Array.from({ length: 8 }, (_, n) => writer(n)))
  await until(() => acknowledged.size >= 120, { what: 'writes', timeoutMs: 20_000 })
  await first.process.crash()
  dead = true
  await writing
  first.api.close()

  const second = await startProcessServer(dataDir)
  const { items } = (await second.api.request('GET', UNITS)).body
  const found = new Map<string, Json>(items.map((item: Json) => [item.metadata.name, item]))
  for (const [name, object] of acknowledged) {
    const now = found.get(name)
    const [was, is] = [object, now].map((one) => Number(one?.metadata.resourceVersion ?? 0))
    assert.ok((is ?? 0) >= (was ?? 0), `${name}: acknowledged at ${was}, found at ${is}`)
    if (is === was) assert.equal(now, object)
  }
  second.api.close()
  const { code } = await second.process.stop()
  assert.is(code, 0)
})

test.run()
