import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { observe } from '../../../../api-server/notifications/findings.ts'
import type { ApiObject } from '../../../../crds/kind/kind.ts'
import { CONTROL_PLANE } from '../../../../lib/diagnosis/report.ts'
import { completedBackup as backup } from '../../../support/backup-records.ts'
import { manifest } from '../../../support/workload-objects.ts'
import { assessFirst, createTestDiagnoser, M1, stored } from './fixtures.ts'

const test = suite('diagnosis of backups')
const singleton = (kind: string, spec: object, status = {}) =>
  stored(manifest('flotilla.dev/v1', kind, 'default', { spec }), status, { namespace: undefined })
const CLAIM = stored(manifest('v1', 'PersistentVolumeClaim', 'data', { spec: {} }), { phase: 'Bound' })
const REPOSITORY = singleton('BackupRepository', {})
const POLICY = singleton('BackupPolicy', { claims: {}, suspend: true })

async function notifiedReasons(...objects: ApiObject[]) {
  const [diagnoser, viewer] = createTestDiagnoser(objects)
  const { findings } = observe(await diagnoser.fleet(viewer), () => '')
  return [...findings.values()].filter(({ object }) => object.kind !== CONTROL_PLANE).map(({ cause }) => cause.reason)
}

test('a claim without a policy is reported despite its backups, and stays healthy', async () => {
  const objects = [CLAIM, REPOSITORY, backup('01T00')]
  assert.equal(await notifiedReasons(...objects), ['BackupPolicyMissing'])
  assert.equal(await notifiedReasons(...objects, POLICY), [])
  assert.is((await assessFirst(objects)).assessment.health, 'healthy')
  assert.not.match((await assessFirst([...objects, POLICY], ['BackupPolicy'])).text, 'no BackupPolicy')
})

test('empty backups are reported only after one with data, and until the next', async () => {
  const objects = [
    CLAIM,
    REPOSITORY,
    POLICY,
    ...['02T00', '03T00'].map((time) => backup(time, { totalBytes: 0, series: 'new' })),
  ]
  assert.equal(await notifiedReasons(...objects), [])
  assert.equal(await notifiedReasons(...objects, backup('01T00')), ['BackupEmpty'])
  assert.equal(await notifiedReasons(...objects, backup('01T00'), backup('04T00')), [])
})

test('a unit that runs without its state is reported until a restore or a backup', async () => {
  const inSystem = { namespace: 'kube-system' }
  const spec = { content: '[Service]\nStateDirectory=db\n', desiredState: 'launched' }
  const unit = stored(manifest('flotilla.dev/v1', 'Unit', 'db.service', { spec }), { machineName: 'm1' })
  const backupOn = (machineName: string, time: string, totalBytes = 1_000) => {
    const { metadata, ...rest } = backup(time, { machineName, totalBytes })
    return { ...rest, metadata: { ...metadata, ...inSystem }, spec: { source: { kind: 'Unit', name: 'db.service' } } }
  }
  const transferTo = (machineName: string | undefined, phase = 'Succeeded') => {
    const transfer = manifest('flotilla.dev/v1', 'VolumeTransfer', 't', { spec: { unitName: 'db.service' } })
    return stored(transfer, { phase, machineName, phaseTime: '2026-03-02T00:00:00Z' }, inSystem)
  }
  const isLost = async (...objects: ApiObject[]) =>
    (await notifiedReasons(unit, REPOSITORY, ...objects)).includes('StateLost')

  assert.is(await isLost(M1, backupOn('m1', '01T00')), false)
  assert.is(await isLost(M1, backupOn('removed', '01T00')), true)
  assert.is(await isLost(M1, backupOn('removed', '01T00', 0)), false)
  assert.is(await isLost(M1, backupOn('removed', '01T00'), transferTo('m1')), false)
  assert.is(await isLost(M1, backupOn('removed', '01T00'), backupOn('m1', '03T00')), false)
  assert.is(await isLost(M1, backupOn('m1', '01T00'), transferTo('removed')), true)
  const successor = { ...M1, metadata: { ...M1.metadata, creationTimestamp: '2026-03-05T00:00:00Z' } }
  assert.is(await isLost(successor, backupOn('m1', '01T00')), true)

  const left = [M1, { ...M1, metadata: { ...M1.metadata, name: 'm2', uid: 'm2' } }, backupOn('m2', '01T00')]
  assert.is(await isLost(...left), true)
  for (const phase of ['Switching', 'Succeeded']) assert.is(await isLost(...left, transferTo('m1', phase)), false)
  // A move to the machine on which the unit already is delivers no data.
  assert.is(await isLost(...left, transferTo(undefined)), true)
  assert.is(await isLost(M1, backupOn('m1', '01T00'), transferTo(undefined)), false)
})

test('suspension hides neither a read-only repository nor damage that release 0.3.0 found', async () => {
  const verification = { error: 'restic failed (Fatal: repository contains errors)' }
  const repository = singleton('BackupRepository', { suspend: true, readOnly: true }, { verification })
  assert.equal(await notifiedReasons(repository), ['BackupRepositoryReadOnly', 'VerificationFailed'])
})

test('why shows warnings, and restores a dump to a new claim', async () => {
  const dump = backup('01T00', { method: 'Dump', machineName: 'removed', warnings: ['a disk was skipped'] })
  const { text } = await assessFirst([CLAIM, REPOSITORY, POLICY, dump])
  assert.match(text, 'a disk was skipped')
  assert.match(text, 'flotilla volume restore pvc/data -n default --as data-dump')
})

test.run()
