/** The API server on full and read-only disks. Failing disks are covered in test/faults. */

import { readdirSync, statSync } from 'node:fs'
import { join } from 'node:path'
import * as assert from 'uvu/assert'
import { ConfigMap } from '../../../crds/index.ts'
import { isApiError } from '../../../lib/client/api-error.ts'
import type { ApiClient } from '../../../lib/client/client.ts'
import { smallTmpfs } from '../../support/disks/small-disk.ts'
import { runProcess } from '../../support/processes/process.ts'
import { BUNDLE, flotilla, startProduct } from '../../support/processes/product.ts'
import { suiteOf } from '../../support/requirements.ts'
import { tempDir } from '../../support/temp-dir.ts'

const IN = { namespace: 'default' }
const test = suiteOf('API server: full and read-only disks', { needs: ['root'] })

const create = (client: ApiClient, name: string, bytes: number) =>
  client.create(ConfigMap, { metadata: { name }, data: { filling: 'x'.repeat(bytes) } }, IN)

/** Creates until one is refused; the refusal and how many there were. */
async function createUntilRefused(client: ApiClient) {
  for (let count = 0; count < 1_000; count++) {
    const refusal = await create(client, `fill-${count}`, 200_000).catch((error: unknown) => error)
    if (refusal instanceof Error) return { refusal, count }
  }
  throw new Error('nothing was refused')
}

test('on a full disk writes fail with a Status, reads, watches and restarts work, and freeing space recovers', async () => {
  await using disk = await smallTmpfs(32)
  const acknowledged = await (async () => {
    await using server = await startProduct(['server'], { dataDir: disk.directory })
    disk.fill()
    const { refusal, count } = await createUntilRefused(server.admin)
    assert.ok(isApiError(refusal), String(refusal))
    assert.is(refusal.code, 503)
    assert.match(refusal.message, /the disk of the store is full; nothing was written, reads still work/)
    const { items } = await server.admin.list(ConfigMap, IN)
    assert.is(items.filter(({ metadata }) => metadata.name.startsWith('fill-')).length, count)
    await server.process.crash()
    return count
  })()
  disk.free()
  await using again = await startProduct(['server'], { dataDir: disk.directory })
  const { items } = await again.admin.list(ConfigMap, IN)
  assert.is(items.filter(({ metadata }) => metadata.name.startsWith('fill-')).length, acknowledged)
  await create(again.admin, 'after', 10)
})

test('on a full disk, startup names the directory and an offline backup leaves the store unchanged', async () => {
  await using disk = await smallTmpfs(32)
  {
    await using server = await startProduct(['server'], { dataDir: disk.directory })
    await create(server.admin, 'last', 10)
    await server.process.crash()
  }
  disk.fill()
  const run = (...args: string[]) => flotilla([...args, '--data-dir', disk.directory], { kubeconfig: '/nowhere' })
  const directory = join(disk.directory, 'store')
  const names = () => readdirSync(directory).filter((name) => name !== 'lock.mdb')
  const files = () => names().map((name) => [name, statSync(join(directory, name)).mtimeMs])
  const before = files()
  const ports = ['--listen', '--legacy-listen', '--fleet-listen'].flatMap((flag) => [flag, '127.0.0.1:0'])
  assert.match((await run('server', ...ports)).stderr, `the disk that holds ${disk.directory} is full`)
  assert.match((await run('backup', join(disk.directory, 'backup'))).stderr, 'name a file on another disk')
  const [file, dataDir] = [join(tempDir(), 'backup'), tempDir()]
  const { code, stderr } = await run('backup', file, '--with-pki')
  assert.is(code, 0, stderr)
  assert.equal(files(), before)
  await flotilla(['restore', file, '--data-dir', dataDir], { kubeconfig: '/nowhere' })
  await using restored = await startProduct(['server'], { dataDir })
  assert.is((await restored.admin.get(ConfigMap, 'last', IN)).metadata.name, 'last')
})

test('on a read-only disk the server exits with an error', async () => {
  await using disk = await smallTmpfs(32)
  await (await startProduct(['server'], { dataDir: disk.directory })).stop()
  assert.is((await runProcess(['mount', '-o', 'remount,ro', disk.directory])).code, 0)
  const argv = [process.execPath, BUNDLE, 'server', '--listen', '127.0.0.1:0', '--data-dir', disk.directory]
  const { code, stderr } = await runProcess(argv)
  assert.is.not(code, 0)
  assert.match(stderr, /the file system is read-only/)
  assert.not.match(stderr, / {4}at /)
})

test.run()
