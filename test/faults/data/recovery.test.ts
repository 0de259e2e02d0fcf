// deadline: 600 s
/** Rehearsals and key rotations, with real servers and restic. No machine runs. */
import { cpSync, readdirSync, readFileSync, statSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import * as assert from 'uvu/assert'
import { REPOSITORY_SECRET } from '../../../crds/backup/backup-repository.ts'
import { BackupPolicy, BackupRepository, Secret } from '../../../crds/index.ts'
import { type Storage, startRestServer } from '../../support/backups/backup-repository.ts'
import { keyOf, NO_SERVER, nextBackup } from '../../support/backups/scheduled-backups.ts'
import { joinArguments, startFirst } from '../../support/etcd/managed-etcd.ts'
import { flotilla, type Product, startFlotilla, startProduct } from '../../support/processes/product.ts'
import { suiteOf } from '../../support/requirements.ts'
import { tempDir } from '../../support/temp-dir.ts'
import { until } from '../../support/until.ts'

const test = suiteOf('recovery and the backup key', { needs: ['restic', 'rclone', 'etcd'] })
const SLOW = { timeoutMs: 180_000 }
const INTO_ETCD = '--store etcd --cluster-init --etcd-listen-client 127.0.0.1:0 --etcd-listen-peer 127.0.0.1:0'

type Server = Pick<Product, 'kubeconfig'>

const attempt = (server: Server, command: string) => flotilla(command.split(' '), { ...server, ...SLOW })

async function run(server: Server, command: string): Promise<string> {
  const { code, stdout, stderr } = await attempt(server, command)
  assert.is(code, 0, `${command}: ${stderr}`)
  return stdout
}

function saveText(text: string): string {
  const file = join(tempDir(), 'file')
  writeFileSync(file, text)
  return file
}

const enable = (server: Server, storage: Storage) => run(server, `volume enable-backups ${storage.flags.join(' ')}`)

const restoreCommand = (storage: Storage, key: string, dataDir = tempDir(), snapshot = 'latest') =>
  `restore ${snapshot} ${storage.flags.join(' ')} --decrypt-with ${saveText(key)} --data-dir ${dataDir}`

/** Includes the times of the directories, which show even a lock that was removed again. */
function describeFiles(directory: string): string[] {
  const names = readdirSync(directory, { recursive: true, encoding: 'utf8' })
  return names.sort().map((name) => `${name} ${statSync(join(directory, name)).mtimeMs}`)
}

test('a restored fleet reads the repository that it was given, and writes nothing until backups are enabled', async () => {
  const root = tempDir()
  await using original = await startRestServer('127.0.0.1', join(root, 'original'))
  await using production = await startProduct(['server'])
  await enable(production, original)
  const key = await run(production, 'volume key')
  await production.stop()
  cpSync(join(root, 'original'), join(root, 'copy'), { recursive: true })
  await using copy = await startRestServer('127.0.0.1', join(root, 'copy'))
  const before = describeFiles(root)
  const originalBefore = describeFiles(join(root, 'original'))

  const dataDir = tempDir()
  const restored = await attempt(NO_SERVER, `${restoreCommand(copy, key, dataDir)} --restic-option rest.connections=2`)
  assert.match(restored.stderr, `read-only: this fleet can restore from ${copy.url}`)
  await using rehearsal = await startProduct(['up', '--machines', '0'], { dataDir })
  const secret = await rehearsal.admin.get(Secret, REPOSITORY_SECRET.name, { namespace: REPOSITORY_SECRET.namespace })
  assert.is(secret.data?.options, btoa('rest.connections=2'))
  assert.match(await run(rehearsal, 'volume restic snapshots'), 'flotilla.source=server')
  await run(rehearsal, 'volume enable-backups --no-resume')
  for (const command of ['volume restic prune', 'volume rotate-key'])
    assert.match((await attempt(rehearsal, command)).stderr, 'does not write to the repository')
  const isListed = async () => (await rehearsal.admin.get(BackupRepository, 'default')).status?.retention
  await until(isListed, { what: 'the listing of the repository', ...SLOW })
  assert.equal(describeFiles(root), before)

  await run(rehearsal, 'volume enable-backups')
  assert.not.equal(describeFiles(root), before)
  assert.equal(describeFiles(join(root, 'original')), originalBefore)
})

test('a rotation reaches every server, and keeps older backups restorable', async () => {
  await using storage = await startRestServer()
  await using first = await startFirst([])
  await using second = await startProduct([...joinArguments(first.kubeconfig), '--backup-interval', '1h'])
  await enable(first, storage)
  const exposed = await run(first, 'volume key')
  const [older] = JSON.parse(await run(first, 'volume restic snapshots --json --no-lock'))

  const rotatedMs = Date.now()
  const key = await run(first, 'volume rotate-key')
  const local = await nextBackup(second, rotatedMs)
  assert.is(readFileSync(keyOf(second), 'utf8'), key)
  await run(NO_SERVER, `restore ${local} --decrypt-with ${saveText(key)} --data-dir ${tempDir()}`)
  assert.match((await attempt(NO_SERVER, restoreCommand(storage, exposed))).stderr, 'wrong password')

  const dataDir = tempDir()
  await run(NO_SERVER, restoreCommand(storage, key, dataDir, older.id))
  await using restored = await startProduct(['server'], { dataDir })
  assert.is(await run(restored, 'volume key'), key)
})

test('a rotation that a crash has interrupted is reported, and continues with the key that it printed', async () => {
  await using storage = await startRestServer()
  await using server = await startProduct(['server'])
  await enable(server, storage)
  await using rotation = await startFlotilla(['volume', 'rotate-key'], server.kubeconfig)
  const [printed] = await rotation.waitForLine(/^\S{43}=$/, SLOW)
  await until(() => readFileSync(keyOf(server), 'utf8').trim() === printed, { what: 'the switch', ...SLOW })
  await server.stop('SIGKILL')

  await using restarted = await startProduct(['server'], { dataDir: server.dataDir })
  assert.match((await attempt(restarted, 'volume key')).stderr, 'unfinished')
  assert.is((await run(restarted, 'volume rotate-key')).trim(), printed)
  assert.is(JSON.parse(await run(restarted, 'volume restic key list --json')).length, 1)
  await run(NO_SERVER, restoreCommand(storage, printed))
})

test('an existing repository changes to --backup-key-file when backups are enabled again', async () => {
  await using storage = await startRestServer()
  await using server = await startProduct(['server'])
  await enable(server, storage)
  await server.stop()
  const own = 'the key of the operator\n'
  await using restarted = await startProduct(['server', '--backup-key-file', saveText(own)], {
    dataDir: server.dataDir,
  })
  const generated = await attempt(restarted, 'volume key')
  assert.match(generated.stderr, 'does not use the key in')

  assert.ok((await enable(restarted, storage)).endsWith(own))
  await run(NO_SERVER, restoreCommand(storage, own))
  assert.match((await attempt(NO_SERVER, restoreCommand(storage, generated.stdout))).stderr, 'wrong password')
})

test('the default policy is created beside a narrower one, but not again after its deletion', async () => {
  await using storage = await startRestServer()
  await using server = await startProduct(['server'])
  await server.admin.create(BackupPolicy, { metadata: { name: 'shop' }, spec: { claims: { namespaces: ['shop'] } } })
  assert.match(await enable(server, storage), /Created backuppolicy\/default: .* are scheduled for a backup/)
  await server.admin.delete(BackupPolicy, 'default')
  assert.match(await enable(server, storage), 'is not recreated')
})

test('a file that is restored into etcd makes backups read-only, unless that is a migration', async () => {
  await using server = await startProduct(['server'])
  const spec = { url: 'rest:http://storage.invalid/', suspend: true }
  await server.admin.create(BackupRepository, { metadata: { name: 'default' }, spec })
  await server.stop()
  const file = join(tempDir(), 'fleet.backup')
  await run(NO_SERVER, `backup ${file} --data-dir ${server.dataDir}`)
  const isReadOnlyIn = async (dataDir: string) => {
    await run(NO_SERVER, `restore ${file} --data-dir ${dataDir} ${INTO_ETCD}`)
    await using restored = await startFirst([], { dataDir })
    return (await restored.admin.get(BackupRepository, 'default')).spec.readOnly
  }
  assert.ok(await isReadOnlyIn(tempDir()))
  assert.not.ok(await isReadOnlyIn(server.dataDir))
})

test.run()
