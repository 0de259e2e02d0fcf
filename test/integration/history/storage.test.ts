/** History in the store: restarts, backups, encryption, key rotation and the size limits. */
import { readdirSync, readFileSync } from 'node:fs'
import { join } from 'node:path'
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { HISTORY_LIMITS } from '../../../api-server/registry/history/archive.ts'
import { sweepHistory } from '../../../api-server/registry/history/retention.ts'
import { prefixRange } from '../../../api-server/store/store.ts'
import { startTestServer, type TestServer } from '../../support/api/api-server.ts'
import { NAMESPACES } from '../../support/api/raw-api.ts'
import { runCommand } from '../../support/clients/cli.ts'
import { tempDir } from '../../support/temp-dir.ts'
import { until } from '../../support/until.ts'
import { base64, CONFIG_MAPS, historyClient, SECRETS } from './client.ts'

const test = suite('stored history')
const KEYS = '/flotilla.dev/secret-keys'

async function start(options: Parameters<typeof startTestServer>[0] = {}) {
  const api = await startTestServer(options)
  return Object.assign(
    api,
    historyClient(() => api),
  )
}

const contents = async (server: TestServer) => (await server.registry.store.list(prefixRange('/history/'))).items

async function flotilla(...args: string[]): Promise<void> {
  const { code, stderr } = await runCommand(args, {})
  assert.is(code, 0, stderr)
}

function filesContaining(directory: string, text: string): string[] {
  const files = readdirSync(directory, { recursive: true, withFileTypes: true }).filter((entry) => entry.isFile())
  return files.map(({ parentPath, name }) => join(parentPath, name)).filter((file) => readFileSync(file).includes(text))
}

test('history survives a restart and a restore, and Secret values are encrypted in every file', async () => {
  const [dataDir, restored, backups] = [tempDir(), tempDir(), tempDir()]
  const [secret, map] = [`${SECRETS}/db`, `${CONFIG_MAPS}/gone`]
  {
    await using api = await start({ store: 'embedded', dataDir })
    await api.create(SECRETS, { metadata: { name: 'db' }, stringData: { password: 'first-password' } })
    await api.patch(secret, { stringData: { password: 'second-password' } })
    await api.remove(await api.create(CONFIG_MAPS, { metadata: { name: 'gone' }, data: { a: 'plain-value' } }))
    const namespace = await api.create(NAMESPACES, { metadata: { name: 'gone' } })
    await api.create(`${namespace}/secrets`, { metadata: { name: 'key' }, stringData: { password: 'first-password' } })
    await api.remove(namespace)
    await until(async () => (await api.request('GET', namespace)).code === 404, { what: 'the namespace is gone' })
  }
  {
    await using api = await start({ store: 'embedded', dataDir })
    assert.equal(await api.rows(secret), ['1 Created admin', '2 Edited admin: data.password'])
    await flotilla('backup', join(backups, 'b'), '--kubeconfig', api.kubeconfigPath)
  }
  assert.not.equal(filesContaining(dataDir, 'plain-value'), [])
  assert.equal(filesContaining(dataDir, base64('first-password')), [])
  await flotilla('restore', join(backups, 'b'), '--data-dir', restored)
  await using api = await start({ store: 'embedded', dataDir: restored })
  await until(async () => !(await api.get(KEYS)).isRotating, { what: 'the keys from the backup are replaced' })
  await api.undo(secret)
  await api.undo(map)
  await api.undo(`${NAMESPACES}/gone`)
  assert.is((await api.get(`${NAMESPACES}/gone/secrets/key`)).data.password, base64('first-password'))
  assert.is((await api.get(secret)).data.password, base64('first-password'))
  assert.is((await api.get(map)).data.a, 'plain-value')
})

test('rotating the keys purges the history of Secrets, also of deleted ones, and nothing else', async () => {
  await using api = await start()
  const body = (name: string) => ({ metadata: { name }, data: { a: base64('1') } })
  const [edited, map] = [await api.create(SECRETS, body('edited')), await api.create(CONFIG_MAPS, body('map'))]
  for (const path of [edited, map]) await api.patch(path, { data: { a: base64('2') } })
  await api.remove(await api.create(SECRETS, body('deleted')))
  await api.send('POST', KEYS)
  assert.equal(await api.rows(edited), ['2 Edited admin'])
  assert.is((await api.request('POST', `${SECRETS}/deleted/undo`)).code, 404)
  assert.equal(
    (await contents(api)).map(({ key }) => key),
    ['/history/core/configmaps/default/map/1'],
  )
})

test('an object keeps at most 20 earlier revisions and 4 MiB', async () => {
  await using api = await start()
  const path = await api.create(CONFIG_MAPS, { metadata: { name: 'busy' } })
  for (let n = 2; n <= 25; n++) await api.patch(path, { data: { n: String(n) } })
  assert.equal([(await api.rows(path))[0], (await contents(api)).length], ['5 Edited admin', 20])
  for (const letter of 'abcdef') await api.patch(path, { data: { n: letter.repeat(1_000_000) } })
  assert.equal([(await api.rows(path))[0], (await contents(api)).length], ['27 Edited admin', 4])
  await api.undo(path, { to: 27 })
  assert.ok((await api.get(path)).data.n === 'b'.repeat(1_000_000))
})

test('deleted objects expire, and the logs of a deleted namespace are removed, except for its Secrets', async () => {
  await using api = await start()
  const namespace = await api.create(NAMESPACES, { metadata: { name: 'tenant' } })
  for (const collection of [CONFIG_MAPS, `${namespace}/configmaps`])
    await api.patch(await api.create(collection, { metadata: { name: 'edited' } }), { data: { a: '1' } })
  await api.remove(await api.create(CONFIG_MAPS, { metadata: { name: 'deleted' } }))
  await api.create(`${namespace}/secrets`, { metadata: { name: 'key' } })
  await api.remove(namespace)
  await until(async () => (await api.request('GET', namespace)).code === 404, { what: 'the namespace is gone' })
  const keptAt = async (nowMs: number) => {
    await sweepHistory(api.registry, nowMs)
    return (await contents(api)).map(({ key }) => key.split('/').slice(-3, -1).join('/'))
  }
  assert.equal(await keptAt(Date.now()), ['default/deleted', 'default/edited', '-/tenant', 'tenant/key'])
  assert.equal(await keptAt(Date.now() + HISTORY_LIMITS.deletedMs + 1), ['default/edited'])
})

test('the total stays within its limit, at the expense of the namespace that uses the most', async () => {
  await using api = await start()
  const { history, feed } = api.registry
  history.limits = { ...HISTORY_LIMITS, totalBytes: 200_000 }
  const quiet = await api.create(CONFIG_MAPS, { metadata: { name: 'quiet' } })
  await api.remove(quiet)
  const noisy = `${await api.create(NAMESPACES, { metadata: { name: 'noisy' } })}/configmaps`
  for (let n = 0; n < 20; n++) {
    await api.remove(await api.create(noisy, { metadata: { name: `n${n}` }, data: { a: 'x'.repeat(10_000) } }))
    assert.ok(feed.logs.totalBytes <= 200_000)
  }
  await until(() => feed.logs.totalBytes <= 175_000, { what: 'the eviction' })
  assert.is((await api.request('GET', `${noisy}/n0/revisions`)).code, 404)
  assert.is((await api.undo(quiet)).action, 'Recreated')
})

test.run()
