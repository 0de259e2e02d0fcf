// deadline: 60 s
/**
 * Shuts down a file system without a flush as soon as a write is acknowledged. Each write has its own cut, because a
 * later fsync would commit the whole journal, and hide a missing one.
 */
import { execFileSync } from 'node:child_process'
import { existsSync } from 'node:fs'
import { mkdir, readFile, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { Readable } from 'node:stream'
import * as assert from 'uvu/assert'
import { openEmbeddedStore } from '../../../api-server/store/embedded/embedded.ts'
import { restoreSnapshot } from '../../../api-server/store/embedded/restore.ts'
import { verifySnapshot, writeSnapshot } from '../../../api-server/store/snapshot/file.ts'
import type { Session } from '../../../bin/cli/client/session.ts'
import { openDestination } from '../../../bin/cli/volumes/archives/destination.ts'
import { Namespace } from '../../../crds/kubernetes/index.ts'
import { parseServerUrl, readServers, writeServers } from '../../../lib/client/server-addresses.ts'
import { removeDurable, writeDurable } from '../../../lib/os/durable-file.ts'
import { readTextOrEmpty } from '../../../lib/os/files.ts'
import { openObjectCache } from '../../../node-agent/object-cache.ts'
import { fillIfEmpty, settleFills } from '../../../node-agent/pods/volumes/fill.ts'
import { RECORD_TYPES } from '../../../node-agent/records/catalog.ts'
import { TEXT } from '../../../node-agent/records/formats.ts'
import { openRecords } from '../../../node-agent/records/store.ts'
import { renameAll } from '../../../node-agent/volume-transfers/state-paths.ts'
import { put, text, write } from '../../suites/store-backend.ts'
import { openSample, RECORD_TYPE_NAMES } from '../../support/disks/agent-records.ts'
import { mountCuttableDisk } from '../../support/disks/loop-disk.ts'
import { startProduct } from '../../support/processes/product.ts'
import { suiteOf } from '../../support/requirements.ts'
import { tempDir } from '../../support/temp-dir.ts'
import { until } from '../../support/until.ts'

const test = suiteOf('a power cut', { needs: ['root', 'loop devices', 'xfs'] })
const CONTENT = 'acknowledged'

async function writeBackup(path: string): Promise<void> {
  await using store = await openEmbeddedStore({ dataDir: tempDir() })
  await write(store, put('/key', CONTENT))
  await writeSnapshot(path, await store.readAll())
}

async function readKey(dataDir: string): Promise<string | undefined> {
  await using store = await openEmbeddedStore({ dataDir })
  return text((await store.get('/key')).kv)
}

test('loses a file that was not flushed', async () => {
  // Repeated, because another process may run `sync`.
  const losesFile = async (): Promise<boolean> => {
    await using disk = await mountCuttableDisk()
    const file = join(disk.directory, 'file')
    await writeFile(file, CONTENT)
    await disk.cutPower()
    return readTextOrEmpty(file) !== CONTENT
  }
  await until(losesFile, { what: 'the loss of an unflushed file', timeoutMs: 30_000 })
})

test('keeps a durable write, rename and removal', async () => {
  await using disk = await mountCuttableDisk()
  const [from, to] = [join(disk.directory, 'first'), join(disk.directory, 'second')]
  await writeDurable(from, CONTENT, 0o600)
  await disk.cutPower()
  assert.is(await readFile(from, 'utf8'), CONTENT)

  await renameAll([{ from, to }])
  await disk.cutPower()
  assert.is(await readFile(to, 'utf8'), CONTENT)

  await removeDurable(to)
  await disk.cutPower()
  assert.not.ok(existsSync(to))
})

test("keeps the agent's cached object, and does not bring back a removed one", async () => {
  await using disk = await mountCuttableDisk()
  const cache = openObjectCache(disk.directory, 'ConfigMap')
  const object = { apiVersion: 'v1', kind: 'ConfigMap', metadata: { name: 'settings', uid: 'a1' } }
  const load = async () => [...(await cache.load()).values()]
  await cache.save([object])
  await disk.cutPower()
  assert.equal(await load(), [object])

  await cache.remove(['a1'])
  await disk.cutPower()
  assert.equal(await openRecords(disk.directory, 'ConfigMap', TEXT).listNames(), [])
})

// test/unit/node-agent/records/power-cuts.test.ts checks each sync of each record.
test("keeps all of the agent's durable records", async () => {
  await using disk = await mountCuttableDisk()
  const types = RECORD_TYPE_NAMES.filter((type) => !('toleratesPowerCut' in RECORD_TYPES[type]))
  for (const type of types) await openSample(disk.directory, type).write(CONTENT)
  await disk.cutPower()
  for (const type of types) assert.is(await openSample(disk.directory, type).read(), CONTENT, type)
})

test("keeps a daemon's list of servers", async () => {
  await using disk = await mountCuttableDisk()
  const file = join(disk.directory, 'servers.json')
  const servers = [parseServerUrl('https://127.0.0.1:6443')]
  await writeServers(file, servers)
  await disk.cutPower()
  assert.equal(readServers(file), servers)
})

test('keeps an exported directory and archive', async () => {
  await using disk = await mountCuttableDisk()
  const source = tempDir()
  await writeFile(join(source, 'file'), CONTENT)
  const archive = execFileSync('tar', ['-c', '-C', source, 'file'])
  const session = { io: { env: process.env }, out: { note: () => {} }, signal: new AbortController().signal }
  async function exportAndCut(name: string): Promise<void> {
    const destination = await openDestination(session as unknown as Session, join(disk.directory, name))
    await destination.save(Readable.from(archive))
    await disk.cutPower()
  }
  await exportAndCut('export')
  assert.is(readTextOrEmpty(join(disk.directory, 'export/file')), CONTENT)

  await exportAndCut('export.tar')
  assert.ok(archive.equals(await readFile(join(disk.directory, 'export.tar'))))
})

test('keeps a write that the embedded store has acknowledged', async () => {
  await using disk = await mountCuttableDisk()
  const dataDir = join(disk.directory, 'data')
  await using server = await startProduct(['server'], { dataDir })
  await server.admin.create(Namespace, { metadata: { name: CONTENT } })
  await disk.cutPower(() => server.stop('SIGKILL'))
  await using restarted = await startProduct(['server'], { dataDir })
  assert.ok(await restarted.admin.get(Namespace, CONTENT))
})

test('keeps a backup of the server, and the store that is restored from it', async () => {
  await using disk = await mountCuttableDisk()
  const [file, dataDir] = [join(disk.directory, 'backup'), join(disk.directory, 'data')]
  await writeBackup(file)
  await disk.cutPower()
  await verifySnapshot(file)

  await restoreSnapshot(file, dataDir)
  await disk.cutPower()
  assert.is(await readKey(dataDir), CONTENT)
})

test('keeps the files of a volume that was filled without fsync, as Docker does', async () => {
  await using disk = await mountCuttableDisk()
  const root = join(disk.directory, 'volume')
  await mkdir(root)
  await fillIfEmpty({ root, subPath: '' }, async (destination) => {
    await mkdir(join(destination, 'nested'), { recursive: true })
    await writeFile(join(destination, 'nested/file'), CONTENT)
    return true
  })
  await disk.cutPower()
  await settleFills(root)
  assert.is(await readFile(join(root, 'nested/file'), 'utf8'), CONTENT)
})

test.run()
