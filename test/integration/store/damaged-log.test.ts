// deadline: 120 s
/** The etcd v2 API after the embedded store has dropped a damaged last batch. */
import { cpSync, readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { startTestServer, type TestServer } from '../../support/api/api-server.ts'
import type { Json } from '../../support/api/raw-api.ts'
import { tempDir } from '../../support/temp-dir.ts'

const test = suite('damaged store log')

const start = (dataDir: string) => startTestServer({ store: 'embedded', dataDir, legacyListen: '127.0.0.1:0' })

async function v2(api: TestServer, method: string, path: string): Promise<Json> {
  return (await fetch(`${api.etcdV2Url}/v2/keys/${path}`, { method, signal: AbortSignal.timeout(15_000) })).json()
}

const set = async (api: TestServer, key: string, value = '1'): Promise<number> =>
  (await v2(api, 'PUT', `${key}?value=${value}`)).node.modifiedIndex

/** The files that a crash would leave after these writes, with the last write damaged. */
async function crashAfter(keys: readonly string[]): Promise<{ dataDir: string; lost: number }> {
  const dataDir = tempDir()
  await using api = await start(tempDir())
  const { store } = api.registry
  // Restarts the 5 s checkpoint timer, so that the writes below are only in the log.
  const startMs = performance.now()
  await store.compact(store.revision)
  for (const key of keys) await set(api, key)
  const lost = await set(api, 'lost', 'acknowledged')
  cpSync(api.dataDir, dataDir, { recursive: true, filter: (path) => !/\/(owner|lock\.mdb)$/.test(path) })
  // A stalled host may have let the checkpoint run.
  if (performance.now() - startMs > 4_500) return await crashAfter(keys)
  const path = join(dataDir, 'store/log')
  const log = readFileSync(path)
  log[log.indexOf('acknowledged')] = 0
  writeFileSync(path, log)
  return { dataDir, lost }
}

test('the index of a lost write is not reused, and a watch across the gap gets an error', async () => {
  const { dataDir, lost } = await crashAfter(['kept'])
  const check = async (api: TestServer) => {
    assert.is((await v2(api, 'GET', 'lost')).errorCode, 100)
    assert.is((await v2(api, 'GET', `next?wait=true&waitIndex=${lost + 1}`)).errorCode, 401)
    assert.is((await v2(api, 'GET', 'kept')).node.value, '1')
  }
  let next: number
  {
    await using api = await start(dataDir)
    await check(api)
    next = await set(api, 'next')
    assert.ok(next > lost + 1_000)
    await check(api)
    assert.is((await v2(api, 'GET', `next?wait=true&waitIndex=${next}`)).node.modifiedIndex, next)
  }
  await using again = await start(dataDir)
  await check(again)
  assert.is(await set(again, 'later'), next + 1)
})

test('the index also skips ahead when the very first write is lost', async () => {
  const { dataDir, lost } = await crashAfter([])
  await using api = await start(dataDir)
  assert.ok((await set(api, 'next')) > lost)
})

test.run()
