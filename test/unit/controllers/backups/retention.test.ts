import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { planDeletions } from '../../../../controllers/backups/repository/retention.ts'
import {
  RETENTION_DELAY_MS as DAY_MS,
  effectiveRetention,
  KEEP_ALL,
  type Retention,
  trackRetention,
} from '../../../../crds/backup/retention.ts'
import type { VolumeBackup } from '../../../../crds/backup/volume-backup.ts'
import { ACCEPT_EMPTY } from '../../../../crds/keys/backups.ts'
import { findSuddenlyEmpty } from '../../../../lib/domain/backups/empty-backups.ts'
import type { Copy } from '../../../../lib/domain/data-copies/copies.ts'
import { explainRetention, selectExpired } from '../../../../lib/domain/restic/expiry.ts'
import { IMAGE_TRIGGER } from '../../../../lib/domain/restic/images.ts'
import type { Snapshot } from '../../../../lib/domain/restic/snapshots.ts'
import { completedBackup as backup, recordedCopy, takenFrom } from '../../../support/backups/backup-records.ts'

const test = suite('backup retention')
const EMPTY = { totalBytes: 0 }
const TRACKED = { source: 'pvc/default/data', sinceTime: '2026-03-05T00:00:00Z', requested: { keepLast: 10 } }
const findExpired = (backups: VolumeBackup[], findRetention: (source: string) => Retention) =>
  selectExpired(explainRetention(backups, { findRetention, copies: [] }))
const expired = (backups: VolumeBackup[], retention: Retention) =>
  findExpired(backups, () => retention).map(({ status }) => status?.snapshotID)

test('retention keeps the last backup of each period, and everything without a rule', () => {
  const backups = ['09T12', '09T06', '08T18', '08T06', '02T06', '01T06'].map((time) => backup(time))
  assert.equal(expired(backups, { keepLast: 2, keepDaily: 3 }), ['08T06', '01T06'])
  // March 2 and 9 are Mondays.
  assert.equal(expired(backups, { keepWeekly: 3 }), ['09T06', '08T06', '02T06'])
  assert.equal(expired(backups, { keepLast: 0 }), [])
})

test('the oldest backup stays while a rule has periods left', () => {
  const backups = ['09T12', '09T06', '09T00'].map((time) => backup(time))
  assert.equal(expired(backups, { keepDaily: 2 }), ['09T06'])
  assert.equal(expired(backups, { keepDaily: 1 }), ['09T06', '09T00'])
})

test('neither a recreated volume nor a dump expires earlier files', () => {
  const backups = [
    backup('04T00', { series: 'new' }),
    backup('03T00', { method: 'Dump' }),
    backup('02T00'),
    backup('01T00'),
  ]
  assert.equal(expired(backups, { keepLast: 1 }), ['01T00'])
})

test('a set stays while any member is kept', () => {
  const backups = ['03T00', '02T00', '01T00'].flatMap((time) =>
    ['data', 'wal'].map((claim) => backup(time, { setID: time }, claim)),
  )
  const found = findExpired(backups, (source) => ({ keepLast: source.endsWith('wal') ? 2 : 1 }))
  assert.equal(
    found.map(({ metadata }) => metadata.name),
    ['data-01T00', 'wal-01T00'],
  )
})

test('the last good backup stays while later ones have replaced data', () => {
  const replaced = { replacedTime: '2026-03-03T00:00:00Z' }
  const backups = [backup('04T00', replaced), backup('03T00', replaced), backup('02T00'), backup('01T00')]
  assert.equal(expired(backups, { keepLast: 1 }), ['03T00', '01T00'])
})

test('the compaction of a log is no loss, unless the other files shrink too', () => {
  const earlier = backup('01T00', { totalBytes: 64_000_000, bytesWithoutLogs: 100_000 })
  const isEmpty = (totalBytes: number) => findSuddenlyEmpty([backup('02T00', { totalBytes }), earlier]).size === 1
  assert.equal([100_000, 4_000].map(isEmpty), [false, true])
})

test('empty backups expire only each other', () => {
  const backups = [
    backup('05T00', { totalBytes: 20 }),
    backup('04T00', EMPTY),
    backup('03T00', EMPTY),
    backup('02T00'),
    backup('01T00'),
  ]
  assert.equal(expired(backups, { keepLast: 2 }), ['03T00'])
})

test('expiry does not make an accepted or gradual decline look sudden', () => {
  const accepted = backup('02T00', EMPTY)
  accepted.metadata.annotations = { [ACCEPT_EMPTY]: 'true' }
  const gradual = [2, 10, 100, 500, 1_000].map((totalBytes, index) => backup(`0${5 - index}T00`, { totalBytes }))
  for (const backups of [[backup('04T00', EMPTY), backup('03T00', EMPTY), accepted, backup('01T00')], gradual]) {
    const deleted = findExpired(backups, () => ({ keepMonthly: 2 }))
    assert.is(deleted.length, 1)
    assert.is(findSuddenlyEmpty(backups.filter((each) => !deleted.includes(each))).size, 0)
  }
})

test('a shorter retention applies after a day, and a longer one at once', () => {
  const requested = { keepLast: 1, keepDaily: 3 }
  const changed = trackRetention(TRACKED, requested, 0)
  assert.equal(effectiveRetention(trackRetention(changed, requested, DAY_MS - 1)), { keepLast: 10, keepDaily: 3 })
  assert.equal(effectiveRetention(trackRetention(changed, requested, DAY_MS)), requested)
})

test('a revert cancels the delay, and a second reduction restarts it', () => {
  const changed = trackRetention(TRACKED, { keepLast: 5 }, 0)
  assert.equal(trackRetention(changed, TRACKED.requested, 1), TRACKED)
  const again = trackRetention(changed, { keepLast: 1 }, DAY_MS - 1)
  assert.equal(effectiveRetention(trackRetention(again, { keepLast: 1 }, DAY_MS + 1)), TRACKED.requested)
})

test('the first policy of a volume is a reduction', () => {
  assert.equal(effectiveRetention(trackRetention({ ...TRACKED, requested: KEEP_ALL }, { keepLast: 9 }, 0)), KEEP_ALL)
})

test('backups that a fleet finds in the repository stay for a day', () => {
  const backups = ['05T02', '05T01', '01T00'].map((time) => backup(time))
  const catalog = { backups, serverSnapshots: [], imageSnapshots: [], leftoverIDs: [], unsavedVerdicts: [] }
  const retentions = new Map([[TRACKED.source, { ...TRACKED, requested: { keepLast: 1 } }]])
  const plan = (time: string) =>
    planDeletions(catalog, { retentions, copies: [], nowMs: Date.parse(time) }).map(({ snapshotID }) => snapshotID)
  assert.equal(plan('2026-03-05T23:00:00Z'), ['05T01'])
  assert.equal(plan('2026-03-06T00:00:00Z'), ['05T01', '01T00'])
})

test("hourly deployments do not displace the server's earlier backups", () => {
  const retentions = new Map([['server', { ...TRACKED, source: 'server', requested: { keepLast: 3 } }]])
  let serverSnapshots: Snapshot[] = []
  for (let hour = 0; hour <= 12; hour++) {
    const timeMs = Date.parse(TRACKED.sinceTime) + hour * 3_600_000
    const trigger = hour < 2 ? undefined : IMAGE_TRIGGER
    serverSnapshots.unshift({ id: String(hour), timeMs, hostname: 'server', paths: [], trigger })
    const catalog = { backups: [], serverSnapshots, imageSnapshots: [], leftoverIDs: [], unsavedVerdicts: [] }
    const deletions = planDeletions(catalog, { retentions, copies: [], nowMs: timeMs })
    serverSnapshots = serverSnapshots.filter(({ id }) => !deletions.some(({ snapshotID }) => snapshotID === id))
  }
  assert.is(serverSnapshots.map(({ id }) => id).join(), '12,11,10,7,1,0')
})

function listReasons(backups: VolumeBackup[], retention: Retention, ...copies: Copy[]): string[] {
  const reasons = explainRetention(backups, { findRetention: () => retention, copies })
  return [...reasons.values()].map((own) => own.join())
}

test('each kept backup has its reasons', () => {
  const set = { setID: 'set' }
  const backups = [backup('03T12'), backup('03T06'), backup('02T00'), backup('01T00', set), backup('01T00', set, 'wal')]
  assert.equal(listReasons(backups, { keepLast: 1, keepDaily: 2 }), [
    'keepLast,keepDaily',
    '',
    'keepDaily',
    'another backup of its set is kept',
    'keepLast,keepDaily',
  ])
})

test('the last backup of data that was left behind stays until the copy is discarded, also one of release 0.4.0', () => {
  const left = recordedCopy('old', { role: 'Kept', reason: 'LeftBehind', lastUsedTime: '2026-03-02T06:00:00Z' })
  for (const origin of [takenFrom('old'), { machineName: 'm1' }]) {
    const backups = [backup('03T00', takenFrom('new')), backup('02T00', origin), backup('01T00', origin)]
    assert.equal(listReasons(backups, { keepLast: 1 }, left), ['keepLast', 'last backup of the data left on m1', ''])
    assert.equal(listReasons(backups, { keepLast: 1 }), ['keepLast', '', ''])
  }
})

test('the last backup before a rollback stays until the rollback is accepted', () => {
  const detectionTime = '2026-03-01T06:00:00Z'
  const status = { report: { rollback: { detectionTime } } }
  const backups = ['03T00', '02T00', '01T00'].map((time) => backup(time, takenFrom('disk')))
  const reasons = (spec = {}): string[] => listReasons(backups, { keepLast: 1 }, recordedCopy('disk', status, spec))
  assert.equal(reasons(), ['keepLast', '', 'last backup before the rollback on m1'])
  assert.equal(reasons({ acceptedRollback: detectionTime }), ['keepLast', '', ''])
})

test('the original database does not count as empty when it is restored over a larger, later one', () => {
  const later = backup('01T00', { totalBytes: 100, databaseID: '7726093011223344556' })
  const restored = backup('02T00', { totalBytes: 90, databaseID: '7726092011223344556' })
  assert.is(findSuddenlyEmpty([restored, later]).size, 0)
})

test('a reinitialized database counts as empty until it is accepted, even if it has outgrown the lost one', () => {
  const original = backup('01T00', { totalBytes: 100, databaseID: '1' })
  const isEmpty = (later: VolumeBackup) => findSuddenlyEmpty([later, original]).has(later)
  const reinitialized = backup('02T00', { totalBytes: 40, databaseID: '2' })
  assert.ok(isEmpty(reinitialized))
  assert.equal(expired([reinitialized, original], { keepLast: 1 }), [])
  const grown = backup('03T00', { totalBytes: 500, databaseID: '2' })
  assert.ok(isEmpty(grown))
  assert.equal(expired([grown, reinitialized, original], { keepLast: 1 }), ['02T00'])
  const imported = { totalBytes: 500, databaseID: '2', copy: { name: 'imported', generation: 2, lineage: 'other' } }
  for (const status of [{ totalBytes: 40, databaseID: '1' }, { totalBytes: 40 }, imported])
    assert.not.ok(isEmpty(backup('02T00', status)))
  reinitialized.metadata.annotations = { [ACCEPT_EMPTY]: 'true' }
  assert.not.ok(isEmpty(reinitialized))
  assert.is(findSuddenlyEmpty([grown, reinitialized, original]).size, 0)
})

test.run()
