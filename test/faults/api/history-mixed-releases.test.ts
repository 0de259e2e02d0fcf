// deadline: 300 s
/** History beside a server of release 0.1.0, built from this repository's history, and after that release's restore. */
import { cpSync, symlinkSync } from 'node:fs'
import { join, resolve } from 'node:path'
import * as assert from 'uvu/assert'
import { openPki } from '../../../api-server/pki/files.ts'
import { base64, CONFIG_MAPS, historyClient, SECRETS } from '../../integration/history/client.ts'
import { startTestServer } from '../../support/api/api-server.ts'
import { createRawClient } from '../../support/api/raw-api.ts'
import { startEtcd } from '../../support/etcd/etcd.ts'
import { runProcess } from '../../support/processes/process.ts'
import { startProduct } from '../../support/processes/product.ts'
import { suiteOf } from '../../support/requirements.ts'
import { tempDir } from '../../support/temp-dir.ts'
import { until } from '../../support/until.ts'

const test = suiteOf('history and release 0.1.0', { needs: ['etcd'] })
const ROOT = resolve(import.meta.dirname, '../../..')
const KEYS = '/flotilla.dev/secret-keys'
let program: readonly string[]

async function run(argv: readonly string[], cwd = ROOT): Promise<void> {
  const { code, stderr } = await runProcess(argv, { cwd, timeoutMs: 120_000 })
  assert.is(code, 0, stderr)
}

test.before(async () => {
  const tree = tempDir()
  await run(['bash', '-ec', `git archive 3c6c0764 | tar -x -C ${tree}`])
  symlinkSync(join(ROOT, 'node_modules'), join(tree, 'node_modules'))
  await run(['npm', 'run', '--silent', 'build'], tree)
  program = [process.execPath, join(tree, 'dist/flotilla.js')]
})

async function startOld(dataDir: string, ...flags: string[]) {
  const product = await startProduct(['server', ...flags], { dataDir, program })
  const pki = await openPki(dataDir)
  const port = Number(new URL(product.endpoints.api ?? '').port)
  const client = createRawClient(port, pki.caCertificate, await pki.adminCredentials())
  const stop = async () => {
    client.close()
    await product.stop()
  }
  return { ...historyClient(() => client), kubeconfig: product.kubeconfig, [Symbol.asyncDispose]: stop }
}

test('an old server serves objects with history metadata unchanged, and its writes have no author', async () => {
  await using etcd = await startEtcd()
  await using api = await startTestServer({ store: 'etcd', etcd: { endpoints: [etcd.url] } })
  const current = historyClient(() => api)
  const dataDir = tempDir()
  cpSync(join(api.dataDir, 'pki'), join(dataDir, 'pki'), { recursive: true })
  await using old = await startOld(dataDir, '--store', 'etcd', '--etcd-endpoints', etcd.url)
  const path = await current.create(CONFIG_MAPS, { metadata: { name: 'a' }, data: { n: '1' } })
  await current.patch(path, { data: { n: '2' } })
  assert.equal(await old.get(path), await current.get(path))
  await old.patch(path, { data: { n: '3' } })
  assert.equal(await current.rows(path), ['1 Created admin', '2 Edited undefined: data.n 1 → 3'])
  await old.remove(path)
  await current.undo(path)
  assert.is((await old.get(path)).data.n, '1')
})

test('after a rollback and an old restore, history remains except for the values of Secrets', async () => {
  const [dataDir, restored, file] = [tempDir(), tempDir(), join(tempDir(), 'backup')]
  const paths = [`${CONFIG_MAPS}/a`, `${SECRETS}/a`] as const
  {
    await using api = await startTestServer({ store: 'embedded', dataDir })
    const current = historyClient(() => api)
    for (const collection of [CONFIG_MAPS, SECRETS])
      await current.create(collection, { metadata: { name: 'a' }, data: { n: base64('1') } })
    for (const path of paths) await current.patch(path, { data: { n: base64('2') } })
  }
  {
    await using old = await startOld(dataDir)
    await run([...program, 'backup', file, '--kubeconfig', old.kubeconfig])
  }
  await run([...program, 'restore', file, '--data-dir', restored])
  {
    await using old = await startOld(restored)
    await until(async () => !(await old.get(KEYS)).isRotating, { what: 'the old server replaces the keys' })
  }
  await using api = await startTestServer({ store: 'embedded', dataDir: restored })
  const current = historyClient(() => api)
  assert.is((await current.undo(paths[0])).action, 'Updated')
  assert.match((await api.request('POST', `${paths[1]}/undo`)).text, 'was not kept')
  assert.is((await current.get(paths[1])).data.n, base64('2'))
  await current.send('POST', KEYS)
  await until(async () => !(await current.get(KEYS)).isRotating, { what: 'a rotation by the new server' })
})

test.run()
