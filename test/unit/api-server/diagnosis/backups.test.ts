import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { findRepositoryProblems } from '../../../../api-server/diagnosis/health/backup-repository.ts'
import { observe } from '../../../../api-server/notifications/findings.ts'
import { type BackupRepository, RETRY_NOW } from '../../../../crds/backup/backup-repository.ts'
import type { ApiObject } from '../../../../crds/kind/kind.ts'
import { CONTROL_PLANE } from '../../../../lib/domain/diagnosis/report.ts'
import { completedBackup as backup, recordedCopy, takenFrom } from '../../../support/backups/backup-records.ts'
import { manifest } from '../../../support/objects/workload-objects.ts'
import { assessFirst, createTestDiagnoser, stored } from './fixtures.ts'

const test = suite('diagnosis of backups')
const singleton = (kind: string, spec: object, status = {}) =>
  stored(manifest('flotilla.dev/v1', kind, 'default', { spec }), status, { namespace: undefined })
const CLAIM = stored(manifest('v1', 'PersistentVolumeClaim', 'data', { spec: { volumeName: 'lost' } }), {
  phase: 'Bound',
})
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

test('replaced data is in the headline, and the explanation of its claim warns and has the commands', async () => {
  const replaced = backup('02T00', { replacedTime: '2026-03-02T00:00:00Z' })
  const objects = [CLAIM, REPOSITORY, POLICY, backup('01T00'), replaced]
  const [diagnoser, viewer] = createTestDiagnoser(objects)
  const problem = (await diagnoser.fleet(viewer)).problems.find(({ cause }) => cause.reason === 'BackupEmpty')
  assert.is(problem?.summary, 'may have lost its data: its files were replaced')
  const { health, tone, verdict, next } = (await assessFirst(objects)).assessment
  assert.equal([health, tone], ['healthy', 'warn'])
  assert.match(verdict, 'may have lost its data')
  assert.equal(next, [
    'if data was lost: flotilla volume restore pvc/data -n default --snapshot 01T00',
    'if the new data is intended: kubectl annotate volumebackup data-02T00 -n default flotilla.dev/accept-empty=true',
  ])
})

test('replaced data is reported until a restore or revert brings back the earlier data', async () => {
  const replacedTime = '2026-03-02T00:00:00Z'
  const objects = [CLAIM, REPOSITORY, POLICY, backup('01T00', takenFrom('good'))]
  const replaced = backup('02T00', { ...takenFrom('bad'), replacedTime })
  const isReported = async (name: string, operation: 'Restore' | 'Revert', backupTime?: string, newest = replaced) => {
    const current = recordedCopy(name, { lineage: { id: 'new', operation, backupTime } })
    return (await notifiedReasons(...objects, newest, current)).includes('BackupEmpty')
  }
  assert.is(await isReported('new', 'Restore', '2026-03-01T00:00:00Z'), false)
  assert.is(await isReported('good', 'Revert'), false)
  assert.is(await isReported('new', 'Restore', replacedTime), true)
  assert.is(await isReported('bad', 'Revert'), true)
  const replacedAgain = backup('02T00', { ...takenFrom('new'), replacedTime })
  assert.is(await isReported('new', 'Restore', '2026-03-01T00:00:00Z', replacedAgain), true)
})

test('a recreated claim does not inherit a failed backup', async () => {
  const failure = backup('02T00', { phase: 'Failed', message: 'pvc/default/data does not exist' })
  const createdAfter = (offsetMs: number): ApiObject => {
    const creationTimestamp = new Date(Date.parse(CLAIM.metadata.creationTimestamp ?? '') + offsetMs).toISOString()
    return { ...failure, metadata: { ...failure.metadata, creationTimestamp } }
  }
  assert.equal(await notifiedReasons(CLAIM, REPOSITORY, POLICY, createdAfter(-1_000)), [])
  assert.equal(await notifiedReasons(CLAIM, REPOSITORY, POLICY, createdAfter(1_000)), ['BackupFailed'])
})

test('an unloaded Unit needs backups, unless its state is disposable', async () => {
  const unit = (disposableState: boolean): ApiObject => {
    const spec = { content: '[Service]\nStateDirectory=db\n', desiredState: 'inactive', disposableState }
    return stored(manifest('flotilla.dev/v1', 'Unit', 'db.service', { spec }), { state: { machineName: 'm1' } })
  }
  assert.equal(await notifiedReasons(unit(false), REPOSITORY), ['BackupPolicyMissing'])
  assert.equal(await notifiedReasons(unit(true), REPOSITORY), [])
})

test('suspension hides neither a read-only repository nor damage that release 0.3.0 found', async () => {
  const verification = { error: 'restic failed (Fatal: repository contains errors)' }
  const repository = singleton('BackupRepository', { suspend: true, readOnly: true }, { verification })
  assert.equal(await notifiedReasons(repository), ['BackupRepositoryReadOnly', 'VerificationFailed'])
})

test('a failed task that is being retried has not been failing since 1970', () => {
  const readSince = (lastAttemptTime: string) => {
    const repository = singleton('BackupRepository', {}, { imageBackup: { error: 'unreachable', lastAttemptTime } })
    return findRepositoryProblems(repository as BackupRepository).map(({ cause }) => cause.since)
  }
  assert.equal(readSince('2026-01-01T00:00:00Z'), ['2026-01-01T00:00:00Z'])
  assert.equal(readSince(RETRY_NOW), [undefined])
})

test('why shows warnings, and restores a dump to a new claim', async () => {
  const dump = backup('01T00', { method: 'Dump', machineName: 'removed', warnings: ['a disk was skipped'] })
  const { text } = await assessFirst([
    CLAIM,
    REPOSITORY,
    POLICY,
    dump,
    recordedCopy('lost', { state: 'MachineRemoved' }),
  ])
  assert.match(text, 'a disk was skipped')
  assert.match(text, 'flotilla volume restore pvc/data -n default --as data-dump')
})

test.run()
