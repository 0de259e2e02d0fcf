// deadline: 400 s
/** Scheduled backups on a small disk, with an unusable directory, and under crashes. */
import { readdirSync, rmSync, statfsSync, truncateSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import * as assert from 'uvu/assert'
import { openApi } from '../../../bin/cli/client/api.ts'
import { ConfigMap } from '../../../crds/index.ts'
import { backupsIn, every, keyOf, nextBackup, untilStatus, verifyAll } from '../../support/backups/scheduled-backups.ts'
import { smallTmpfs } from '../../support/disks/small-disk.ts'
import { type Product, startProduct } from '../../support/processes/product.ts'
import { suiteOf } from '../../support/requirements.ts'
import { tempDir } from '../../support/temp-dir.ts'
import { until } from '../../support/until.ts'

const test = suiteOf('scheduled backups under faults', { needs: ['root'] })
const IN = { namespace: 'default' }
const MIB = 1024 * 1024

async function grow({ admin }: Product, megabytes: number): Promise<void> {
  for (let count = 0; count < megabytes; count++)
    await admin.create(ConfigMap, { metadata: { generateName: 'fill-', name: '' }, data: { x: 'x'.repeat(1e6) } }, IN)
}

async function metricOf(server: Product, name: string): Promise<number> {
  const api = openApi({ kubeconfig: server.kubeconfig }, {})
  const chunks: Uint8Array[] = []
  for await (const chunk of await api.stream('/metrics', {
    silenceMs: 30_000,
    accept: 'text/plain',
    signal: AbortSignal.timeout(30_000),
  }))
    chunks.push(chunk)
  await api.close()
  const lines = Buffer.concat(chunks).toString().split('\n')
  return Number(lines.find((line) => line.startsWith(`${name} `))?.split(' ')[1])
}

test('a small disk keeps its reserve and its last good backup, and backups resume when there is space', async () => {
  await using disk = await smallTmpfs(20)
  await using server = await startProduct(['server', ...every('1s', disk.directory)])
  let leastFreeBytes = Number.POSITIVE_INFINITY
  const sampler = setInterval(() => {
    const { bavail, bsize } = statfsSync(disk.directory)
    leastFreeBytes = Math.min(leastFreeBytes, bavail * bsize)
  }, 2).unref()
  await grow(server, 4)
  for (let count = 0; count < 6; count++) await nextBackup(server)
  await grow(server, 14)
  const { lastFailure, lastSuccess } = await untilStatus(server, (status) => status.lastFailure, Date.now())
  clearInterval(sampler)
  assert.ok(leastFreeBytes >= 2 * MIB, `${leastFreeBytes} bytes were free`)
  assert.match(lastFailure?.message ?? '', /not enough disk space \(.*\): free some space/)
  assert.ok((await metricOf(server, 'flotilla_backup_failures_total')) > 0)
  assert.is(await metricOf(server, 'flotilla_backup_size_bytes'), lastSuccess?.bytes)
  assert.is(join(disk.directory, backupsIn(disk.directory).at(-1) ?? ''), lastSuccess?.file)
  assert.equal(readdirSync(disk.directory).sort(), backupsIn(disk.directory))
  await verifyAll(disk.directory, keyOf(server))
  // Deleting the objects would not shrink the backup, because their history is kept.
  await disk.resize(40)
  await untilStatus(server, (status) => !status.lastFailure, Date.now())
})

test('if the newest backup is damaged, a full disk does not delete the intact one before it', async () => {
  await using disk = await smallTmpfs(20)
  const [dataDir, args] = [tempDir(), ['server', ...every('1s', disk.directory)]]
  {
    await using server = await startProduct(args, { dataDir })
    await grow(server, 4)
    for (let count = 0; count < 3; count++) await nextBackup(server)
  }
  const [good = '', damaged = ''] = [-2, -1].map((at) => backupsIn(disk.directory).at(at))
  for (const name of backupsIn(disk.directory).slice(0, -2)) rmSync(join(disk.directory, name))
  truncateSync(join(disk.directory, damaged), 3.9e6)
  disk.fill()
  const sinceMs = Date.now()
  await using server = await startProduct(args, { dataDir })
  const { lastSuccess } = await untilStatus(server, ({ lastFailure }) => lastFailure, sinceMs)
  assert.is(lastSuccess?.file, join(disk.directory, good))
  assert.equal(backupsIn(disk.directory), [good, damaged])
})

test('an unusable directory is reported while the server keeps running', async () => {
  const directory = join(tempDir(), 'backups')
  writeFileSync(directory, '')
  await using server = await startProduct(['server', ...every('1s', directory)])
  const { lastFailure } = await untilStatus(server, (status) => status.lastFailure)
  assert.match(lastFailure?.message ?? '', `cannot back up to ${directory}: it is not a directory`)
  rmSync(directory)
  await nextBackup(server)
})

test('writes succeed during a backup, and a kill leaves no partial file under a final name', async () => {
  const [dataDir, directory] = [tempDir(), tempDir()]
  const partial = () => readdirSync(directory).filter((name) => !name.endsWith('.backup'))
  const args = ['server', ...every('1s', directory), '--backup-retention', '2']
  {
    await using server = await startProduct(['server'], { dataDir })
    await grow(server, 60)
  }
  for (const suffix of ['.unfinished', '.unverified']) {
    const earlier = partial()
    await using server = await startProduct(args, { dataDir })
    const isInStage = async () => {
      const name = partial().find((each) => each.endsWith(suffix) && !earlier.includes(each))
      await server.admin.create(ConfigMap, { metadata: { generateName: 'during-', name: '' } }, IN)
      return name !== undefined && partial().includes(name)
    }
    await until(isInStage, { what: `a write while a file is ${suffix}`, timeoutMs: 60_000 })
    await server.process.crash()
    await verifyAll(directory, keyOf(server))
  }
  const leftovers = partial()
  await using server = await startProduct(args, { dataDir })
  await nextBackup(server)
  assert.not.ok(partial().some((name) => leftovers.includes(name)))
})

test.run()
