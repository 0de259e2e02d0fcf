import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { buildCatalog } from '../../../../controllers/backups/repository/catalog.ts'
import { nextSubset } from '../../../../controllers/backups/repository/verification.ts'
import type { VolumeBackup } from '../../../../crds/backup/volume-backup.ts'
import { encodeTag, FIRST_PASS, type Snapshot } from '../../../../lib/domain/restic/snapshots.ts'
import type { Verdict } from '../../../../lib/domain/restic/verdicts.ts'
import { completedBackup } from '../../../support/backups/backup-records.ts'

const test = suite('backup repository')
const NOW_MS = Date.parse('2026-03-09T00:00:00Z')
const SOURCE = 'pvc/default/data'
const TAGGED = { set: 'set', series: 'series' }

const snapshot = (id: string, fields: Partial<Snapshot> = {}): Snapshot => ({
  id,
  timeMs: 0,
  hostname: 'm1',
  paths: ['/a'],
  source: SOURCE,
  ...fields,
})
const verdict = (id: string, content: Verdict) => snapshot(id, { source: undefined, verdict: encodeTag(content) })
const confirm = (snapshotID: string) =>
  verdict(`confirms-${snapshotID}`, { confirmed: [{ snapshotID, snapshotTime: '2026-03-01T00:00:00Z' }] })

function build(snapshots: Snapshot[], records: VolumeBackup[] = []) {
  const catalog = buildCatalog(snapshots, { records, hasSource: (source) => source === SOURCE }, NOW_MS)
  return { ...catalog, validIDs: catalog.backups.map(({ status }) => status?.snapshotID) }
}

test('an unconfirmed snapshot is not a backup, and is deleted after a day', () => {
  const foreign = snapshot('foreign', { source: undefined })
  const catalog = build([
    snapshot('recent', { ...TAGGED, timeMs: NOW_MS }),
    snapshot('old', TAGGED),
    snapshot('good', TAGGED),
    confirm('good'),
    foreign,
  ])
  assert.equal([catalog.validIDs, catalog.leftoverIDs], [['good'], ['old']])
})

test('a verdict is deleted only after its snapshots', () => {
  const rejection = verdict('rejection', { rejected: ['bad'] })
  assert.equal(build([rejection, snapshot('bad')]).leftoverIDs, ['bad'])
  assert.equal(build([rejection]).leftoverIDs, ['rejection'])
})

test('only the newest first pass of an existing volume stays', () => {
  const pass = { method: FIRST_PASS, series: 'series' }
  const catalog = build([snapshot('new', pass), snapshot('old', pass), snapshot('gone', { ...pass, source: 'unit/a' })])
  assert.equal([catalog.validIDs, catalog.leftoverIDs], [[], ['old', 'gone']])
})

test('a deleted confirmation is rebuilt, but not from an import of release 0.3.0', () => {
  const records = [completedBackup('02T00', { setID: 'set' }), completedBackup('01T00')]
  const catalog = build([snapshot('02T00', TAGGED), snapshot('01T00', TAGGED)], records)
  assert.equal([catalog.validIDs, catalog.unsavedVerdicts.length], [['02T00'], 1])
})

test('a copied snapshot stays valid, and a repaired one is neither listed nor deleted', () => {
  const copy = { ...TAGGED, originalID: 'good' }
  const catalog = build([snapshot('copy', copy), snapshot('repaired', { ...copy, isRewritten: true }), confirm('good')])
  assert.equal([catalog.validIDs, catalog.leftoverIDs], [['copy'], []])
})

test('a snapshot of release 0.3.0 joins the series with its host and path', () => {
  const { backups } = build([
    snapshot('new', TAGGED),
    confirm('new'),
    snapshot('same'),
    snapshot('other', { paths: ['/b'] }),
  ])
  assert.equal(
    backups.map(({ status }) => status?.series === 'series'),
    [true, true, false],
  )
})

test('verifications read every part in turn, and at least the requested share', () => {
  assert.equal(
    [undefined, '1/3', '2/3', '3/3', '2/20'].map((last) => nextSubset(30, last)),
    ['1/3', '2/3', '3/3', '1/3', '1/3'],
  )
  assert.equal(
    [0, 5, 100].map((percent) => nextSubset(percent)),
    [undefined, '1/20', '1/1'],
  )
})

test.run()
