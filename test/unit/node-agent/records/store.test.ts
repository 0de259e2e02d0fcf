import { mkdirSync, readdirSync, rmSync, statSync, symlinkSync, writeFileSync } from 'node:fs'
import { dirname, join } from 'node:path'
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { ensureUndoPeriod } from '../../../../node-agent/data-copies/undo-periods.ts'
import { hasVolumeRecord, readVolumeRecord } from '../../../../node-agent/pods/volumes/records.ts'
import { looseJson, TEXT } from '../../../../node-agent/records/formats.ts'
import { ignoreFullDisk, openRecord, openRecords, removeLeftovers } from '../../../../node-agent/records/store.ts'
import { readEntry } from '../../../../node-agent/state-copies/ledger.ts'
import { openSample } from '../../../support/disks/agent-records.ts'
import { captureDamage } from '../../../support/fakes/record-damage.ts'
import { tempDir } from '../../../support/temp-dir.ts'

const test = suite("the agent's record store")

function rejects(promise: Promise<unknown>): Promise<boolean> {
  return promise.then(
    () => false,
    () => true,
  )
}

test('damage is reported once, and again after a repair', async () => {
  const damage = captureDamage()
  const file = openRecord(tempDir(), 'boot', looseJson<object>())
  assert.is(await file.inspect(), undefined)
  for (const expected of [[file.path], [file.path, file.path]]) {
    await file.write({})
    writeFileSync(file.path, '{')
    assert.equal([await file.read(), file.readSync()], [undefined, undefined])
    assert.equal(damage.files, expected)
  }
})

test('a damaged record that protects data is not taken for an absent one', async () => {
  const damage = captureDamage()
  const dataDir = tempDir()
  for (const type of ['volume', 'stateCopy', 'disk'] as const) await openSample(dataDir, type).write('{')
  assert.is(await readVolumeRecord(dataDir, 'sample'), undefined)
  assert.ok(await hasVolumeRecord(dataDir, 'sample'))
  assert.ok(await rejects(readEntry(dataDir, 'sample')))
  assert.equal(await openRecords(dataDir, 'disk', TEXT).listNames(), ['sample'])
  assert.is(damage.files.length, 2)
})

test('an I/O error fails the read only of a record that protects data', async () => {
  const damage = captureDamage()
  const dataDir = tempDir()
  const [volume, checkpoint] = [openSample(dataDir, 'volume'), openSample(dataDir, 'checkpoint')]
  for (const { path } of [volume, checkpoint]) mkdirSync(path, { recursive: true })
  assert.ok(await rejects(volume.read()))
  assert.ok((await checkpoint.inspect())?.damage)
  assert.equal(damage.files, [checkpoint.path])
})

test('an undo period that cannot be stored is kept in memory, and is written later', async () => {
  const dataDir = tempDir()
  const file = openSample(dataDir, 'undoPeriod')
  mkdirSync(join(dataDir, 'agent'))
  symlinkSync('absent/directory', dirname(file.path))
  assert.ok(await rejects(ensureUndoPeriod(dataDir, 'sample')))
  const start = await file.read()
  assert.ok(start && file.isUnstored())
  rmSync(dirname(file.path))
  await ensureUndoPeriod(dataDir, 'sample')
  assert.equal([await file.read(), file.isUnstored()], [start, false])
})

test('a full disk is recognized as the cause of a failed write', () => {
  const failWith = (code: string) => new Error('writing', { cause: Object.assign(new Error(code), { code }) })
  ignoreFullDisk(failWith('ENOSPC'))
  assert.throws(() => ignoreFullDisk(failWith('EIO')), /EIO/)
})

test("records are private, except a claim's name", async () => {
  const dataDir = tempDir()
  const [copy, claim] = [openSample(dataDir, 'stateCopy'), openSample(dataDir, 'volumeClaim')]
  for (const file of [copy, claim]) await file.write('')
  const modes = [copy.path, dirname(copy.path), claim.path].map((path) => statSync(path).mode & 0o777)
  assert.equal(modes, [0o600, 0o700, 0o644])
})

test('the leftovers of interrupted writes are removed, and records with similar names stay', async () => {
  const dataDir = tempDir()
  const volumes = openRecords(dataDir, 'volume', TEXT)
  const pod = openSample(dataDir, 'Pod')
  for (const file of [pod, volumes.file('db.new')]) await file.write('')
  for (const path of [pod.path, join(volumes.path, 'db')]) writeFileSync(`${path}.0123456789ab.tmp`, '')
  assert.equal(await volumes.listNames(), ['db.new'])
  await removeLeftovers(dataDir, Date.now() + 3_600_000)
  assert.equal([readdirSync(dirname(pod.path)), readdirSync(volumes.path)], [['sample.json'], ['db.new']])
})

test.run()
