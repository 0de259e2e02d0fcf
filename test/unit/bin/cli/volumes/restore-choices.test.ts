import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { chooseBackup, findSet } from '../../../../../bin/cli/volumes/choose-backup.ts'
import { planRecovery } from '../../../../../bin/cli/volumes/lost-volumes.ts'
import { sourceFor, sourceKey, type VolumeBackup } from '../../../../../crds/backup/volume-backup.ts'
import {
  DIRECTORY_MACHINE,
  DIRECTORY_PROVISIONER,
  DIRECTORY_STATE,
} from '../../../../../crds/machine/volume-directories.ts'

const test = suite('the choices of a restore')
const DATA = sourceFor({ namespace: 'shop', name: 'data' })
const onDay = (day: number) => `2026-03-0${day}T00:00:00Z`

function backup(name: string, day: number, status = {}) {
  const { namespace, ...source } = sourceFor({ name, namespace: name.endsWith('.service') ? undefined : 'shop' })
  const defaults = { phase: 'Completed', snapshotTime: onDay(day), snapshotID: `abcdef0${day}`, machineName: 'old' }
  return {
    metadata: { name: `${name}-${day}`, namespace },
    spec: { source },
    status: { ...defaults, series: 'one', totalBytes: 1_000, ...status },
  } as VolumeBackup
}

test('a backup is chosen by its ID, by a longer or shorter form of it, or by its exact time', () => {
  const backups = [backup('data', 2), backup('data', 3, { snapshotID: 'ab999999' }), backup('other', 4)]
  for (const snapshot of ['abcdef02', 'ABC', `abcdef02${'0'.repeat(56)}`])
    assert.is(chooseBackup(backups, DATA, { snapshot }).backup, backups[0])
  assert.is(chooseBackup(backups, DATA, { atMs: Date.parse(onDay(2)) }).backup, backups[0])
  assert.throws(() => chooseBackup(backups, DATA, { snapshot: 'ab' }), /several snapshots/)
  assert.throws(() => chooseBackup(backups, DATA, { snapshot: 'abcdef04' }), /no completed backup/)
  assert.throws(() => chooseBackup(backups, DATA, { snapshot: '' }), /not a snapshot ID/)
})

test('an empty backup is skipped only if the volume was recreated', () => {
  const good = backup('data', 2)
  assert.is(chooseBackup([good, backup('data', 3, { totalBytes: 0, series: 'two' })], DATA, {}).backup, good)
  const shrunk = backup('data', 3, { totalBytes: 1 })
  const choice = chooseBackup([good, shrunk], DATA, {})
  assert.is(choice.backup, shrunk)
  assert.match(choice.note ?? '', '--snapshot abcdef02')
})

test('a backup of an earlier volume is mentioned only if it is more than a tenth larger', () => {
  const noteFor = (totalBytes: number) =>
    chooseBackup([backup('data', 2, { totalBytes }), backup('data', 3, { series: 'two' })], DATA, {}).note
  assert.is(noteFor(1_050), undefined)
  assert.match(noteFor(1_150) ?? '', /an earlier backup has more data: .*--snapshot abcdef02/)
})

test('a set never takes a member from another instant', () => {
  const member = (name: string, day: number) => backup(name, day, { setID: `${day}`, setMembers: ['data', 'wal'] })
  assert.equal(findSet([member('wal', 2), member('wal', 3)], member('data', 2)), [member('data', 2), member('wal', 2)])
  assert.throws(() => findSet([member('wal', 3)], member('data', 2)), /pvc\/wal from the same instant is missing/)
})

const machine = (name: string, day: number, ready = 'True') => ({
  metadata: { name, creationTimestamp: onDay(day) },
  status: { conditions: [{ type: 'Ready', status: ready }] },
})
const claimOn = (machineName: string, state = 'Created') => ({
  backups: [backup('data', 2)],
  claims: [{ metadata: { namespace: 'shop', name: 'data', creationTimestamp: onDay(1) }, spec: { volumeName: 'pv' } }],
  volumes: [
    {
      metadata: { name: 'pv', annotations: { [DIRECTORY_MACHINE]: machineName, [DIRECTORY_STATE]: state } },
      spec: { csi: { driver: DIRECTORY_PROVISIONER } },
    },
  ],
})
const unitOn = (machineName: string, stateCreatedDay = 1) => ({
  stateCreatedMs: new Map([['db.service', Date.parse(onDay(stateCreatedDay))]]),
  backups: [backup('db.service', 2)],
  units: [
    { metadata: { name: 'db.service' }, spec: { content: '[Service]\nStateDirectory=db\n' }, status: { machineName } },
  ],
})
const restoredUnit = {
  metadata: { namespace: 'kube-system' },
  spec: { unitName: 'db.service' },
  status: { phase: 'Succeeded', phaseTime: onDay(4), machineName: 'new' },
}
const globalOn = (...machineNames: string[]) => ({
  backups: [backup('edge.old.service', 2)],
  units: machineNames.map((machineName) => ({
    metadata: {
      name: `edge.${machineName}.service`,
      creationTimestamp: onDay(3),
      ownerReferences: [{ controller: true, kind: 'Unit', apiVersion: 'flotilla.dev/v1', name: 'edge.service' }],
    },
    spec: { machineName, placement: { global: true } },
  })),
})
const twoLostInstances = [backup('edge.old.service', 2), backup('edge.b.service', 2, { machineName: 'b' })]
const movedOn = (day: number, spec: object = { claimName: 'data' }, status = {}, namespace = 'shop') => ({
  transfers: [
    {
      metadata: { name: 'move', namespace },
      spec,
      status: {
        phase: 'Succeeded',
        phaseTime: onDay(day),
        sourceMachine: 'new',
        machineName: 'old',
        hasReplacedData: true,
        ...status,
      },
    },
  ],
})
const lostAfter = (...move: Parameters<typeof movedOn>) => ({ ...claimOn('old'), ...movedOn(...move) })

const RECOVERIES: [string, object, string][] = [
  ['a claim of a removed machine', claimOn('old'), 'pvc/shop/data'],
  ['a claim whose directory is missing', claimOn('new', 'Missing'), 'pvc/shop/data'],
  ['a claim that has its data', claimOn('new'), 'skip'],
  ['a claim on a machine that may return', { ...claimOn('old'), machines: [machine('old', 1, 'Unknown')] }, 'ask'],
  ['a lost claim without a backup', { ...claimOn('old'), backups: [] }, 'ask'],
  ['a lost claim with a dump', { ...claimOn('old'), backups: [backup('data', 2, { method: 'Dump' })] }, 'ask'],
  ['a kept copy that is newer than the backup', lostAfter(4), 'ask'],
  ['a kept copy that is older than the backup', lostAfter(1), 'pvc/shop/data'],
  ['a kept copy on a removed machine', lostAfter(4, undefined, { sourceMachine: 'gone' }), 'pvc/shop/data'],
  ['a copy that has expired', lostAfter(4, undefined, { hasReplacedData: false }), 'pvc/shop/data'],
  ['a discarded copy', lostAfter(4, { claimName: 'data', discardReplaced: true }), 'pvc/shop/data'],
  ['a kept copy of another claim', lostAfter(4, { claimName: 'other' }), 'pvc/shop/data'],
  ['a kept copy of a claim that has its data', { ...claimOn('new'), ...movedOn(4) }, 'skip'],
  ['a newer copy of a Unit', { ...unitOn('new'), ...movedOn(4, { unitName: 'db.service' }, {}, 'kube-system') }, 'ask'],
  ['a deleted claim', { backups: [backup('data', 2)] }, 'skip'],
  ['a Unit of a removed machine', unitOn('new'), 'unit/db.service'],
  ['a Unit on a new host with the old name', { ...unitOn('old'), machines: [machine('old', 3)] }, 'unit/db.service'],
  ['a Unit on its original machine', { ...unitOn('old'), machines: [machine('old', 1)] }, 'skip'],
  ['a Unit whose directory was recreated', { ...unitOn('old', 3), machines: [machine('old', 1)] }, 'unit/db.service'],
  [
    'a Unit that cannot be checked',
    { ...unitOn('old'), machines: [machine('old', 1)], stateCreatedMs: new Map() },
    'ask',
  ],
  [
    'a Unit that went to a lost machine and came back',
    { ...unitOn('old'), machines: [machine('old', 1)], transfers: [restoredUnit] },
    'unit/db.service',
  ],
  ['a Unit that is restored already', { ...unitOn('new', 4), transfers: [restoredUnit] }, 'skip'],
  ['a Global unit with one new instance', globalOn('new'), 'unit/edge.new.service'],
  ['a Global unit with two new instances', globalOn('new', 'newer'), 'ask'],
  ['two lost instances with one successor', { ...globalOn('new'), backups: twoLostInstances }, 'ask ask'],
]

for (const [situation, objects, expected] of RECOVERIES)
  test(`--all with ${situation}: ${expected}`, () => {
    const empty = { claims: [], volumes: [], units: [], transfers: [], machines: [machine('new', 3)] }
    const decisions = [...planRecovery({ ...empty, ...objects } as never).values()]
    assert.is(decisions.map((one) => (one.do === 'restore' ? sourceKey(one.target) : one.do)).join(' '), expected)
  })

test.run()
