import { pino } from 'pino'
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { DIRECTORY_MACHINE, DIRECTORY_PROVISIONER, REPLACED_BY, RESTORED_FROM } from '../../../../crds/keys/volumes.ts'
import type { PersistentVolume } from '../../../../crds/kubernetes/index.ts'
import { createVolumeRecords } from '../../../../node-agent/pods/volumes/records.ts'
import { tempDir } from '../../../support/temp-dir.ts'

const test = suite('records of replaced volumes')
const REPLACED = { [REPLACED_BY]: 'new' }
const RESTORED = { [RESTORED_FROM]: '10@2026-03-01T00:00:00Z' }

function createMachine() {
  let volume: PersistentVolume
  const records = createVolumeRecords({ get: () => volume, inGroup: () => [] }, tempDir(), pino({ level: 'silent' }))
  const observe = (revision: number, annotations: Record<string, string>) => {
    volume = {
      metadata: { resourceVersion: String(revision), annotations: { [DIRECTORY_MACHINE]: 'm1', ...annotations } },
      spec: { csi: { driver: DIRECTORY_PROVISIONER } },
      status: { phase: REPLACED_BY in annotations ? 'Released' : 'Bound' },
    } as unknown as PersistentVolume
    return records.sync('old')
  }
  return { observe, removeDirectory: () => records.forget('old') }
}

test('a replacement after the backup is reported, even if the directory is gone', async () => {
  const { observe, removeDirectory } = createMachine()
  await observe(20, REPLACED)
  await removeDirectory()
  assert.equal((await observe(100, RESTORED))?.successor, { name: 'new', machine: 'm1' })
})

test('a volume that a revert has put back in use is not treated as replaced', async () => {
  const { observe } = createMachine()
  await observe(5, REPLACED)
  assert.not.ok(await observe(20, {}))
  assert.ok(await observe(100, { ...RESTORED, ...REPLACED }))
})

test('the server is right if its backup is newer than the record', async () => {
  const { observe } = createMachine()
  await observe(5, REPLACED)
  assert.not.ok(await observe(100, RESTORED))
})

test('a restored server can revert a transfer once it has caught up', async () => {
  const { observe } = createMachine()
  await observe(20, REPLACED)
  assert.not.ok(await observe(100, { ...RESTORED, ...REPLACED }))
  assert.not.ok(await observe(101, RESTORED))
})

test.run()
