import { mkdirSync, readdirSync, readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { EMPTY_JOURNAL, type Journal, openJournal, type UpdateAttempt } from '../../../../node-agent/update/journal.ts'
import { captureDamage } from '../../../support/fakes/record-damage.ts'
import { tempDir } from '../../../support/temp-dir.ts'

const test = suite('the journal of an update')

const RELEASE = { version: '2.0', sha256: 'b'.repeat(64) }
const TERMS = { gates: [{ noFailedUnits: true }], bootTries: 3, soakMs: 1, before: { failedUnits: [], running: [] } }
const TRIP: UpdateAttempt = { release: RELEASE, fromVersion: '1.0', fromSlot: 'A', terms: TERMS }
const REJECTED = [{ version: '1.9', reason: 'TooOld' }]

function open(text?: string) {
  const dataDir = tempDir()
  const errors = captureDamage().messages
  const place = join(dataDir, 'agent', 'update.json')
  if (text !== undefined) {
    mkdirSync(join(dataDir, 'agent'))
    writeFileSync(place, text)
  }
  return { place, errors, file: openJournal(dataDir) }
}

test('the next agent reads the saved journal', async () => {
  const { file, place, errors } = open()
  assert.equal(await file.load(), EMPTY_JOURNAL)
  const progress = { at: 'leaving' as const, trip: TRIP, bootID: 'first', isActivated: true }
  const journal: Journal = { progress, rejected: REJECTED, keptBootID: 'first' }
  await file.save(journal)
  assert.equal(await file.load(), journal)
  assert.equal(readdirSync(join(place, '..')), ['update.json'])
  assert.equal(errors, [])
})

test('an older release reads the journal of a newer one', async () => {
  const gates = [{ noFailedUnits: true, moonPhase: 'full' }]
  const trip = { ...TRIP, terms: { ...TERMS, gates }, fuel: 3 }
  const trial = { at: 'trial', trip, bootID: 'second', boots: 1, arrivedMs: 5 }
  const { progress } = await open(JSON.stringify({ progress: trial, rejected: REJECTED, mood: 'good' })).file.load()
  assert.is(progress.at, 'trial')
  const unknown = await open(JSON.stringify({ progress: { at: 'orbit' }, rejected: REJECTED })).file.load()
  assert.equal(unknown, { progress: { at: 'steady' }, rejected: REJECTED })
})

test('a corrupt journal is logged and treated as empty', async () => {
  const { file, place, errors } = open('{"progress":')
  assert.equal(await file.load(), EMPTY_JOURNAL)
  assert.equal(errors, ['cannot read the update journal; assuming no update is in progress'])
  await file.save({ ...EMPTY_JOURNAL, keptBootID: 'x' })
  assert.match(readFileSync(place, 'utf8'), '"keptBootID":"x"')
})

test('a 0.1.0 journal gains a source for a rejected bundle, but not for a release that did not boot', async () => {
  const dataDir = tempDir()
  const journal = openJournal(dataDir)
  const reasons = ['Incompatible: the file holds 3.0', '2.0 did not boot']
  await journal.save({ ...EMPTY_JOURNAL, rejected: reasons.map((reason) => ({ version: '2.0', reason })) })
  assert.equal(
    (await journal.load()).rejected.map(({ source }) => source),
    ['', undefined],
  )
})

test.run()
