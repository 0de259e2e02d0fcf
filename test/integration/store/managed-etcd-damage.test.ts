// extended, deadline: 280 s
/** A member whose files are damaged reports that, and the recovery that it names works. */
import { randomBytes } from 'node:crypto'
import { closeSync, cpSync, openSync, readdirSync, rmSync, truncateSync, writeSync } from 'node:fs'
import { join } from 'node:path'
import * as assert from 'uvu/assert'
import { readDatabaseSummary } from '../../../api-server/managed-etcd/database.ts'
import { ConfigMap } from '../../../crds/index.ts'
import { failedStart, restartFromDataDir, startFirst } from '../../support/etcd/managed-etcd.ts'
import { runProcess } from '../../support/processes/process.ts'
import { BUNDLE, flotilla } from '../../support/processes/product.ts'
import { suiteOf } from '../../support/requirements.ts'
import { tempDir } from '../../support/temp-dir.ts'

const IN = { namespace: 'default' }
const test = suiteOf('managed etcd: damaged data', { needs: ['etcd'] })
let intact: string
let backup: string

test.before(async () => {
  await using server = await startFirst()
  for (let i = 0; i < 40; i++)
    await server.admin.create(ConfigMap, { metadata: { name: `c-${i}` }, data: { text: 'x'.repeat(20_000) } }, IN)
  ;[intact, backup] = [server.dataDir, join(tempDir(), 'backup')]
  assert.is((await flotilla(['backup', backup], server)).code, 0)
})

function overwrite(file: string, offset: number, bytes: Buffer): void {
  const descriptor = openSync(file, 'r+')
  writeSync(descriptor, bytes, 0, bytes.length, offset)
  closeSync(descriptor)
}

type Damage = (files: { db: string; wal: string }) => void

function damagedCopy(damage: Damage): string {
  const dataDir = tempDir()
  cpSync(intact, dataDir, { recursive: true })
  const member = join(dataDir, 'etcd/member')
  const wal = readdirSync(join(member, 'wal')).find((name) => name.endsWith('.wal')) ?? ''
  damage({ db: join(member, 'snap/db'), wal: join(member, 'wal', wal) })
  return dataDir
}

const DAMAGES: Readonly<Record<string, Damage>> = {
  'a truncated database': ({ db }) => truncateSync(db, 20_000),
  'a database without its header': ({ db }) => overwrite(db, 0, randomBytes(8_192)),
  'a database with zeroed pages': ({ db }) => overwrite(db, 8_192, Buffer.alloc(400_000)),
  'an empty log': ({ wal }) => truncateSync(wal, 0),
  'a log with a corrupt record': ({ wal }) => overwrite(wal, 400_000, randomBytes(100)),
  'a log with a zeroed block': ({ wal }) => overwrite(wal, 409_600, Buffer.alloc(40_960)),
  'a missing log': ({ wal }) => rmSync(wal),
}

for (const [what, damage] of Object.entries(DAMAGES))
  test(`${what} is reported with recovery steps`, async () => {
    const dataDir = damagedCopy(damage)
    const error = await failedStart(dataDir, ['--cluster-init'])
    assert.match(error, new RegExp(`the etcd data in ${dataDir}/etcd is .*damaged \\(.+\\)\\. .*restore a backup`))
  })

async function restoreAndRead(file: string, dataDir: string): Promise<void> {
  const args = ['restore', file, '--data-dir', dataDir, '--store', 'etcd', '--cluster-init', '--force']
  const { code, stderr } = await runProcess([process.execPath, BUNDLE, ...args], { timeoutMs: 60_000 })
  assert.is(code, 0, stderr)
  await using server = await restartFromDataDir(dataDir)
  await server.admin.get(ConfigMap, 'c-39', IN)
}

test('a backup replaces a damaged database', async () => {
  await restoreAndRead(
    backup,
    damagedCopy(({ db }) => truncateSync(db, 100)),
  )
})

test('a truncated log, which etcd accepts, is reported at every start, and its database can be saved', async () => {
  const dataDir = damagedCopy(({ wal }) => truncateSync(wal, 400_000))
  for (const _ of [1, 2]) assert.match(await failedStart(dataDir), 'is damaged (its write-ahead log is truncated)')
  const file = join(tempDir(), 'salvaged')
  const { code, stderr } = await runProcess([process.execPath, BUNDLE, 'backup', file, '--data-dir', dataDir], {
    timeoutMs: 90_000,
  })
  assert.is(code, 0, stderr)
  await restoreAndRead(file, dataDir)
})

test('--cluster-init keeps the data of a member whose member file is missing', async () => {
  const dataDir = damagedCopy(() => undefined)
  rmSync(join(dataDir, 'etcd-member.json'))
  assert.match(await failedStart(dataDir, ['--cluster-init']), 'etcd-member.json is missing')
  const { consistentIndex = 0n } = await readDatabaseSummary({ path: join(dataDir, 'etcd') })
  assert.ok(consistentIndex > 40n)
})

test.run()
