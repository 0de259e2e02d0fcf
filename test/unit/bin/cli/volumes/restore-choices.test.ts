import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { chooseBackup, findSet } from '../../../../../bin/cli/volumes/choose-backup.ts'
import { planRecovery } from '../../../../../bin/cli/volumes/lost-volumes.ts'
import { sourceFor, sourceKey, type VolumeBackup } from '../../../../../crds/backup/volume-backup.ts'
import { ACCEPT_EMPTY, IMPORTED_SNAPSHOT } from '../../../../../crds/keys/backups.ts'
import type { CopyStatus, DataCopy } from '../../../../../crds/machine/data-copy.ts'

const test = suite('the choices of a restore')
const DATA = sourceFor({ namespace: 'shop', name: 'data' })
const onDay = (day: number) => `2026-03-0${day}T00:00:00Z`

const sourceNamed = (name: string) => sourceFor({ name, namespace: name.endsWith('.service') ? undefined : 'shop' })

function backup(name: string, day: number, status = {}, annotations = {}) {
  const { namespace, ...source } = sourceNamed(name)
  const defaults = { phase: 'Completed', snapshotTime: onDay(day), snapshotID: `abcdef0${day}`, machineName: 'old' }
  return {
    metadata: { name: `${name}-${day}`, namespace, annotations },
    spec: { source },
    status: { ...defaults, series: 'one', totalBytes: 1_000, ...status },
  } as VolumeBackup
}

/** The copy became current on `day`, which is also its generation and identifies its lineage. */
function copy(owner: string, day: number, machineName: string, status: CopyStatus = {}): DataCopy {
  const lineage = status.lineage ?? { id: `${day}`, operation: 'Creation' }
  const origin = { operation: lineage.operation, time: onDay(day) }
  return {
    metadata: { name: `copy-${day}` },
    spec: { owner: sourceNamed(owner), machineName },
    status: { role: 'Current', state: 'Present', generation: day, origin, lineage, ...status },
  } as DataCopy
}

const ofCopy = (day: number, machineName = 'old') => ({
  machineName,
  copy: { name: `copy-${day}`, generation: day, lineage: `${day}` },
})

test('a backup is chosen by its ID, by a longer or shorter form of it, or by its exact time', () => {
  const backups = [backup('data', 2), backup('data', 3, { snapshotID: 'ab999999' }), backup('other', 4)]
  for (const snapshot of ['abcdef02', 'ABC', `abcdef02${'0'.repeat(56)}`])
    assert.is(chooseBackup(backups, DATA, { snapshot }).backup, backups[0])
  assert.is(chooseBackup(backups, DATA, { atMs: Date.parse(onDay(2)) }).backup, backups[0])
  assert.throws(() => chooseBackup(backups, DATA, { snapshot: 'ab' }), /several snapshots/)
  assert.throws(() => chooseBackup(backups, DATA, { snapshot: 'abcdef04' }), /no completed backup/)
  assert.throws(() => chooseBackup(backups, DATA, { snapshot: '' }), /not a snapshot ID/)
})

test('an empty backup of an earlier release is skipped only if the volume was recreated', () => {
  const good = backup('data', 2)
  assert.is(chooseBackup([good, backup('data', 3, { totalBytes: 0, series: 'two' })], DATA, {}).backup, good)
  const shrunk = backup('data', 3, { totalBytes: 1 })
  assert.throws(() => chooseBackup([good, shrunk], DATA, {}), /suddenly empty, so choose.*--snapshot abcdef02/)
})

test('the empty backup of a new volume is skipped, unless the user has requested that volume', () => {
  const backups = [backup('data', 2, ofCopy(1)), backup('data', 4, { ...ofCopy(3), totalBytes: 0 })]
  const chooseAfter = (operation: 'Creation' | 'Reset') =>
    chooseBackup(backups, DATA, { copies: [copy('data', 3, 'old', { lineage: { id: '3', operation } })] })
  assert.is(chooseAfter('Creation').backup, backups[0])
  assert.equal(chooseAfter('Reset'), { backup: backups[1] })
})

const ofDatabase = (day: number, databaseID: string, status = {}, annotations = {}) =>
  backup('data', day, { ...ofCopy(1), databaseID, ...status }, annotations)

test('a database that release 0.5.0 found reinitialized is restored only if it is named or accepted', () => {
  const original = ofDatabase(2, '1')
  const copies = [copy('data', 1, 'old')]
  const inPlace = ofDatabase(4, '2')
  const inNewVolume = ofDatabase(4, '2', { ...ofCopy(3), totalBytes: 900 })
  const refusal = /shows that the data was replaced, so choose a backup.*--snapshot abcdef02.*--snapshot abcdef04/
  assert.throws(() => chooseBackup([original, inPlace], DATA, { copies }), refusal)
  assert.throws(() => chooseBackup([original, inNewVolume], DATA, { copies: [copy('data', 3, 'old')] }), refusal)

  assert.is(chooseBackup([original, inPlace], DATA, { copies, snapshot: 'abcdef04' }).backup, inPlace)
  const accepted = ofDatabase(4, '2', {}, { [ACCEPT_EMPTY]: 'true' })
  assert.equal(chooseBackup([original, accepted], DATA, { copies }), { backup: accepted })
  const imported = [copy('data', 3, 'old', { lineage: { id: '3', operation: 'Import' } })]
  assert.equal(chooseBackup([original, inNewVolume], DATA, { copies: imported }), { backup: inNewVolume })
})

test('restored data that was replaced again needs a choice', () => {
  const backups = [backup('data', 2, ofCopy(1)), backup('data', 4, { ...ofCopy(3), replacedTime: onDay(4) })]
  const copies = [copy('data', 3, 'old', { lineage: { id: '3', operation: 'Restore' } })]
  assert.throws(() => chooseBackup(backups, DATA, { copies }), /choose a backup.*--snapshot abcdef02/)
})

test('a backup from the second in which a rollback was detected is skipped', () => {
  const backups = [backup('data', 2, ofCopy(1)), backup('data', 4, ofCopy(1))]
  const copies = [copy('data', 1, 'old', { report: { rollback: { detectionTime: '2026-03-04T00:00:00.200Z' } } })]
  assert.is(chooseBackup(backups, DATA, { copies }).backup, backups[0])
})

test('the last backup of an earlier volume is mentioned, unless the user has replaced that volume', () => {
  const backups = [backup('data', 2, ofCopy(1)), backup('data', 4, ofCopy(3))]
  const noteAfter = (operation: 'Creation' | 'Reset') =>
    chooseBackup(backups, DATA, { copies: [copy('data', 3, 'old', { lineage: { id: '3', operation } })] }).note
  assert.match(noteAfter('Creation') ?? '', '--snapshot abcdef02')
  assert.is(noteAfter('Reset'), undefined)
})

test('a set never takes a member from another instant', () => {
  const member = (name: string, day: number) => backup(name, day, { setID: `${day}`, setMembers: ['data', 'wal'] })
  assert.equal(findSet([member('wal', 2), member('wal', 3)], member('data', 2)), [member('data', 2), member('wal', 2)])
  assert.throws(() => findSet([member('wal', 3)], member('data', 2)), /pvc\/wal from the same instant is missing/)
})

const machine = (name: string, day: number) => ({
  metadata: { name, creationTimestamp: onDay(day) },
  status: { conditions: [{ type: 'Ready', status: 'True' }] },
})
const DB = 'db.service'
const REMOVED: CopyStatus = { state: 'MachineRemoved' }
const UNMOUNTED: CopyStatus = { state: 'Missing', report: { isDiskAbsent: true } }
const RESTORED: CopyStatus = { lineage: { id: '5', operation: 'Restore', backupTime: onDay(2) } }

const claimWith = (status: CopyStatus, ...kept: DataCopy[]) => ({
  backups: [backup('data', 2, ofCopy(1))],
  claims: [{ metadata: { namespace: 'shop', name: 'data', creationTimestamp: onDay(1) } }],
  copies: [copy('data', 1, 'old', status), ...kept],
})
const movedOn = (day: number, status: CopyStatus = {}, owner = 'data') =>
  copy(owner, 0, 'new', { role: 'Kept', reason: 'Moved', lastUsedTime: onDay(day), ...status })
const rolledBackTo = (day: number) => ({
  ...claimWith({ report: { rollback: { detectionTime: onDay(4), dataTime: onDay(day) } } }),
  backups: [backup('data', 2, ofCopy(1)), backup('data', 5, ofCopy(1))],
})
const unit = (day: number, spec = {}) => ({
  metadata: { name: DB, creationTimestamp: onDay(day) },
  spec: { content: '[Service]\nStateDirectory=db\n', ...spec },
})
const unitWith = (...copies: DataCopy[]) => ({ backups: [backup(DB, 2, ofCopy(1))], units: [unit(1)], copies })
const leftBehind = (status: CopyStatus) =>
  copy(DB, 1, 'old', { role: 'Kept', reason: 'LeftBehind', lastUsedTime: onDay(3), ...status })
const emptyState = copy(DB, 3, 'new', { lineage: { id: '3', operation: 'Failover' } })
const backupOfEmptyState = backup(DB, 4, { ...ofCopy(3, 'new'), totalBytes: 9_000 })
const failedOver = (status: CopyStatus, earlier = [backup(DB, 2, ofCopy(1))]) => ({
  ...unitWith(leftBehind(status), emptyState),
  backups: [...earlier, backupOfEmptyState],
})
const newFleet = (machineName: string, ...later: VolumeBackup[]) => ({
  backups: [backup(DB, 2, ofCopy(1), { [IMPORTED_SNAPSHOT]: 'true' }), ...later],
  units: [unit(3)],
  copies: [copy(DB, 3, machineName)],
  machines: [machine(machineName, 3)],
})
const globalOn = (...machineNames: string[]) => ({
  backups: [backup('edge.old.service', 2)],
  units: machineNames.map((machineName) => ({
    metadata: {
      name: `edge.${machineName}.service`,
      creationTimestamp: onDay(3),
      ownerReferences: [{ controller: true, kind: 'Unit', apiVersion: 'flotilla.dev/v1', name: 'edge.service' }],
    },
    spec: { ...unit(3).spec, machineName, placement: { global: true } },
  })),
})
const twoLostInstances = [backup('edge.old.service', 2), backup('edge.b.service', 2, { machineName: 'b' })]

/** A restore is written as its target and the day of its backup. */
const RECOVERIES: [string, object, string][] = [
  ['a claim of a removed machine', claimWith(REMOVED), 'pvc/shop/data@2'],
  ['a claim whose directory is missing', claimWith({ state: 'Missing' }), 'pvc/shop/data@2'],
  ['a claim whose disk is not mounted', claimWith(UNMOUNTED), 'ask'],
  ['a failover from a disk that is not mounted', failedOver(UNMOUNTED), 'ask'],
  ['a claim that has its data', claimWith({}), 'skip'],
  ['a claim without a volume', { ...claimWith({}), copies: [] }, 'pvc/shop/data@2'],
  ['a claim on a machine that may return', claimWith({ state: 'Unreachable' }), 'ask'],
  ['a claim that cannot be checked', { ...claimWith({}), unconfirmed: new Set(['pvc/shop/data']) }, 'ask'],
  ['a lost claim without a backup', { ...claimWith(REMOVED), backups: [] }, 'ask'],
  [
    'a lost, reinitialized database',
    { ...claimWith(REMOVED), backups: [ofDatabase(2, '1'), ofDatabase(3, '2')] },
    'ask',
  ],
  ['a reinitialized database', { ...claimWith({}), backups: [ofDatabase(2, '1'), ofDatabase(3, '2')] }, 'skip'],
  ['a lost claim with a dump', { ...claimWith(REMOVED), backups: [backup('data', 2, { method: 'Dump' })] }, 'ask'],
  ['a disk that was rolled back and backed up again', rolledBackTo(1), 'pvc/shop/data@2'],
  ['a rolled-back disk that is newer than the backup', rolledBackTo(3), 'ask'],
  ['a kept copy that is newer than the backup', claimWith(REMOVED, movedOn(4)), 'ask'],
  ['a kept copy that is older than the backup', claimWith(REMOVED, movedOn(1)), 'pvc/shop/data@2'],
  ['a kept copy on a removed machine', claimWith(REMOVED, movedOn(4, REMOVED)), 'pvc/shop/data@2'],
  ['a discarded copy', claimWith(REMOVED, movedOn(4, { role: 'Discarded' })), 'pvc/shop/data@2'],
  ['a kept copy of another claim', claimWith(REMOVED, movedOn(4, {}, 'other')), 'pvc/shop/data@2'],
  ['a kept copy of a claim that has its data', claimWith({}, movedOn(4)), 'skip'],
  ['a deleted claim', { backups: [backup('data', 2)] }, 'skip'],
  ['a Unit that has its state', unitWith(copy(DB, 1, 'old')), 'skip'],
  ['a Unit that waits for lost state', unitWith(copy(DB, 1, 'old', REMOVED)), 'unit/db.service@2'],
  ['a lost Unit without a backup', { ...unitWith(copy(DB, 1, 'old', REMOVED)), backups: [] }, 'ask'],
  ['a newer copy of a Unit', unitWith(copy(DB, 1, 'old', REMOVED), movedOn(4, {}, DB)), 'ask'],
  ['a failover from a removed machine', failedOver(REMOVED), 'unit/db.service@2'],
  ['a failover after a backup of 0.4.0', failedOver(REMOVED, [backup(DB, 2)]), 'unit/db.service@2'],
  ['a failover before the first backup', failedOver(REMOVED, []), 'ask'],
  ['a failover from a machine that has the state', failedOver({}), 'ask'],
  ['a failover from a machine that may return', failedOver({ state: 'Unreachable' }), 'ask'],
  ['a Unit whose directory was recreated', failedOver({ state: 'Missing' }), 'unit/db.service@2'],
  ['a failover whose loss the user has accepted', unitWith(emptyState), 'skip'],
  ['a Unit that is restored already', unitWith(copy(DB, 5, 'new', RESTORED)), 'skip'],
  ['a restored Unit that has left a copy behind', unitWith(leftBehind({}), copy(DB, 5, 'new', RESTORED)), 'ask'],
  [
    'restored state that is lost again',
    { ...failedOver({}), copies: [copy(DB, 5, 'new', { ...RESTORED, ...REMOVED })] },
    'unit/db.service@2',
  ],
  ['disposable state', { ...unitWith(), units: [unit(1, { disposableState: true })] }, 'skip'],
  ['a new fleet', newFleet('new'), 'unit/db.service@2'],
  ['a new fleet with the old host names', newFleet('old'), 'unit/db.service@2'],
  ['a new fleet that has backed up the empty state', newFleet('new', backupOfEmptyState), 'ask'],
  ['a restored server of 0.4.0', { ...unitWith(copy(DB, 3, 'new')), backups: [backup(DB, 2)] }, 'unit/db.service@2'],
  [
    'state that an upgrade has adopted',
    { ...unitWith(copy(DB, 3, 'old')), backups: [backup(DB, 2)], machines: [machine('old', 1)] },
    'skip',
  ],
  ['a Global unit with one new instance', globalOn('new'), 'unit/edge.new.service@2'],
  [
    'a Global unit that is restored already',
    { ...globalOn('new'), copies: [copy('edge.new.service', 5, 'new', RESTORED)] },
    'skip skip',
  ],
  ['a Global unit with two new instances', globalOn('new', 'newer'), 'ask'],
  ['two lost instances with one successor', { ...globalOn('new'), backups: twoLostInstances }, 'ask ask'],
]

for (const [situation, objects, expected] of RECOVERIES)
  test(`--all with ${situation}: ${expected}`, () => {
    const empty = { claims: [], units: [], copies: [], unconfirmed: new Set(), machines: [machine('new', 3)] }
    const decisions = [...planRecovery({ ...empty, ...objects } as never).values()]
    const outcomes = decisions.map((one) =>
      one.do === 'restore' ? `${sourceKey(one.target)}@${one.backup.metadata.name.at(-1)}` : one.do,
    )
    assert.is(outcomes.join(' '), expected)
  })

test.run()
