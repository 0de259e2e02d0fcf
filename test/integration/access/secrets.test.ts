// deadline: 90 s
/** Encryption of Secrets at rest, end to end: data on disk and in etcd, rotation under load, backups and upgrades. */
import { copyFileSync, mkdirSync, readdirSync, readFileSync } from 'node:fs'
import { join } from 'node:path'
import * as assert from 'uvu/assert'
import { Secret } from '../../../crds/index.ts'
import type { ApiClient } from '../../../lib/client/client.ts'
import { type EtcdMember, startEtcd } from '../../support/etcd/etcd.ts'
import { flotilla, type Product, startProduct } from '../../support/processes/product.ts'
import { suiteOf } from '../../support/requirements.ts'
import { tempDir } from '../../support/temp-dir.ts'
import { until } from '../../support/until.ts'

const test = suiteOf('Secrets at rest', { needs: ['etcd'] })
const IN = { namespace: 'default' }
const WORDS = 'correct horse battery staple'
/** The value as it is stored in an object. */
const ENCODED = Buffer.from(WORDS).toString('base64')

const create = (client: ApiClient, name: string) =>
  client.create(Secret, { metadata: { name }, data: { words: ENCODED } }, IN)

async function words(client: ApiClient, name: string): Promise<string> {
  return Buffer.from((await client.get(Secret, name, IN)).data?.words ?? '', 'base64').toString()
}

/** Whether any file under the directory contains the text. */
function isOnDisk(directory: string): boolean {
  const files = readdirSync(directory, { recursive: true, withFileTypes: true }).filter((entry) => entry.isFile())
  return files.some(({ parentPath, name }) => readFileSync(join(parentPath, name)).includes(ENCODED))
}

async function run(args: readonly string[], { kubeconfig }: Pick<Product, 'kubeconfig'>, code = 0) {
  const done = await flotilla(args, { kubeconfig })
  assert.is(done.code, code, done.stderr + done.stdout)
  return done
}

const NOWHERE = { kubeconfig: '/nowhere' }

/** Reads and writes Secrets through every server until stopped. Stopping rejects if any call failed. */
function startLoad(clients: readonly ApiClient[]) {
  let [hasEnded, calls] = [false, 0]
  const loads = clients.map(async (client, at) => {
    for (let i = 0; !hasEnded; i++, calls += 3) {
      const name = `load-${at}-${i % 20}`
      if (i < 20) await create(client, name)
      await client.patch(Secret, name, { ...IN, type: 'merge', body: { data: { words: ENCODED, n: btoa(String(i)) } } })
      assert.is(await words(clients[(at + 1) % clients.length] as ApiClient, name), WORDS)
    }
  })
  for (const load of loads) load.catch(() => undefined) // reported by stop
  const stop = async () => {
    hasEnded = true
    await Promise.all(loads)
  }
  return { calls: () => calls, stop }
}

async function rotateUnderLoad(servers: readonly Product[]): Promise<void> {
  const load = startLoad(servers.map(({ admin }) => admin))
  await until(() => load.calls() > 60, { what: 'some calls', timeoutMs: 20_000 })
  const [first] = servers as [Product]
  const { stdout } = await run(['secrets', 'rotate'], first)
  const [, key] =
    /^new key (.+): .*\nall Secrets are encrypted with the new key; the old key is deleted\n$/.exec(stdout) ?? []
  const after = load.calls()
  await until(() => load.calls() > after + 60, { what: 'more calls', timeoutMs: 20_000 })
  await load.stop()
  const { keys, unencrypted } = JSON.parse((await run(['secrets', 'status', '-o', 'json'], first)).stdout)
  assert.equal([keys.map(({ name }: { name: string }) => name), unencrypted], [[key], 0])
}

test('no Secret plaintext is on disk before or after a rotation under load, and a backup restores under another CA', async () => {
  const product = await startProduct(['server'])
  const { dataDir } = product
  const [file, elsewhere] = [join(tempDir(), 'backup'), tempDir()]
  await create(product.admin, 'a')
  assert.not.ok(isOnDisk(dataDir))
  await rotateUnderLoad([product])
  assert.not.ok(isOnDisk(dataDir))
  const warning = /^the backup is not encrypted and contains the keys of its Secrets: .*--encrypt-with\n$/
  assert.match((await run(['backup', file], product)).stderr, warning)
  await product.stop()
  // Reads from the files, which are encrypted with the key in the same directory.
  assert.match((await run(['backup', file, '--data-dir', dataDir], NOWHERE)).stderr, warning)
  await run(['restore', file, '--data-dir', elsewhere], NOWHERE)
  assert.not.ok(isOnDisk(elsewhere))
  await using restored = await startProduct(['server'], { dataDir: elsewhere })
  assert.is(await words(restored.admin, 'a'), WORDS)
  const authorities = [dataDir, elsewhere].map((directory) => readFileSync(join(directory, 'pki/ca.key'), 'utf8'))
  assert.is.not(authorities[0], authorities[1])
})

/** A new data directory with the CA of another server. */
function besides({ dataDir }: Product): string {
  const directory = tempDir()
  mkdirSync(join(directory, 'pki'))
  for (const file of ['ca.key', 'ca.crt']) copyFileSync(join(dataDir, 'pki', file), join(directory, 'pki', file))
  return directory
}

async function inEtcd(etcd: EtcdMember): Promise<string> {
  return etcd.ctl('get', '--prefix', '/flotilla/d/r/core/secrets/')
}

test('an etcd from an earlier release is encrypted by the first rotation, a joining server reads it, and later rotations fail no call', async () => {
  await using etcd = await startEtcd()
  const earlier = { 'meta/format': '1', 'meta/offset': '0', 'meta/cluster': 'a', head: '0 begin' }
  for (const [key, value] of Object.entries(earlier)) await etcd.ctl('put', `/flotilla/${key}`, value)
  const args = ['server', '--store', 'etcd', '--etcd-endpoints', etcd.url]
  await using one = await startProduct(args)
  await create(one.admin, 'a')
  assert.match(await inEtcd(etcd), new RegExp(ENCODED))
  const { stdout } = await run(['secrets', 'status'], one, 1)
  assert.match(
    stdout,
    /1 of 1 Secrets are not encrypted\n.*run "flotilla secrets rotate" once all servers run this one/,
  )
  await run(['secrets', 'rotate'], one)
  await using other = await startProduct(args, { dataDir: besides(one) })
  assert.is(await words(other.admin, 'a'), WORDS)
  await rotateUnderLoad([one, other])
  const stored = await inEtcd(etcd)
  assert.match(stored, /k8s:enc:aesgcm:v1:/)
  assert.not.match(stored, new RegExp(ENCODED))
  assert.is((await etcd.ctl('get', '--print-value-only', '/flotilla/meta/format')).trim(), '2')

  const backup = ['backup', join(tempDir(), 'backup'), '--etcd-endpoints', etcd.url]
  assert.match(
    (await run(backup, NOWHERE, 1)).stderr,
    /the Secrets in this store are encrypted: pass --keys FILE, the pki\/ca\.key/,
  )
  await run([...backup, '--keys', join(one.dataDir, 'pki/ca.key')], NOWHERE)
})

test.run()
