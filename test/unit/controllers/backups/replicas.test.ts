import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { chooseBackup } from '../../../../bin/cli/volumes/choose-backup.ts'
import { planRecovery } from '../../../../bin/cli/volumes/lost-volumes.ts'
import { describeReplica } from '../../../../controllers/backups/replicas.ts'
import { scheduleBackups } from '../../../../controllers/backups/schedule.ts'
import type { Context } from '../../../../controllers/backups/subjects.ts'
import { planTest } from '../../../../controllers/restore-tests/plan.ts'
import { pauseLimitSeconds } from '../../../../crds/backup/backup-policy.ts'
import {
  type BackupStatus,
  completedBackups,
  sourceFor,
  type VolumeBackup,
} from '../../../../crds/backup/volume-backup.ts'
import type { Machine, RestoreTest } from '../../../../crds/index.ts'
import { CLAIMS_ANNOTATION, IMPORTED_SNAPSHOT, PRIMARY_ANNOTATION } from '../../../../crds/keys/backups.ts'
import type { PersistentVolumeClaim, Pod, StatefulSet } from '../../../../crds/kubernetes/index.ts'
import { isPrimary } from '../../../../crds/kubernetes/replicated-claims.ts'
import type { CopyStatus, DataCopy } from '../../../../crds/machine/data-copy.ts'
import { listBackupCandidates, type ReplicaFacts } from '../../../../lib/domain/backups/choose-replica.ts'
import { judgeBackups } from '../../../../lib/domain/backups/health.ts'
import { testedSources } from '../../../../lib/domain/backups/restore-test-history.ts'
import { explainRetention, selectExpired } from '../../../../lib/domain/restic/expiry.ts'
import { PauseLimitError } from '../../../../node-agent/backups/pause-limit.ts'
import { completedBackup, ofReplicas, recordedCopy, takenFrom } from '../../../support/backups/backup-records.ts'

const test = suite('backups of replicas')
const namespace = 'default'
const CREATED = '2026-03-01T00:00:00Z'
const NOW = '2026-03-10T00:00:00Z'
const ORDINALS = [0, 1, 2]
const set = {
  metadata: { namespace, name: 'pg', creationTimestamp: CREATED, annotations: { [CLAIMS_ANNOTATION]: 'replicas' } },
  spec: { replicas: 3, volumeClaimTemplates: [{ metadata: { name: 'data' } }] },
} as unknown as StatefulSet

function claim(ordinal: number, creationTimestamp = CREATED): PersistentVolumeClaim {
  const metadata = { namespace, name: `data-pg-${ordinal}`, creationTimestamp }
  return { metadata, spec: { volumeName: `v${ordinal}` }, status: { phase: 'Bound' } } as PersistentVolumeClaim
}

function pod(ordinal: number, role = 'replica', readyTime = CREATED): Pod {
  const conditions = [{ type: 'Ready', status: 'True', lastTransitionTime: readyTime }]
  return { metadata: { namespace, name: `pg-${ordinal}`, labels: { role } }, status: { conditions } } as unknown as Pod
}

function copy(ordinal: number, status: CopyStatus = {}): DataCopy {
  return recordedCopy(`v${ordinal}`, status, { owner: sourceFor(claim(ordinal).metadata) })
}

function backup(ordinal: number, time = '09T12', status: BackupStatus = {}): VolumeBackup {
  const own = { ...ofReplicas(), ...takenFrom(`v${ordinal}`), series: `s${ordinal}` }
  return completedBackup(time, { ...own, ...status }, `data-pg-${ordinal}`)
}

const FACTS = {
  claims: ORDINALS.map((ordinal) => claim(ordinal)),
  copies: ORDINALS.map((ordinal) => copy(ordinal)),
  pods: [pod(0, 'master'), pod(1), pod(2)],
  history: [backup(1)],
  nowMs: Date.parse(NOW),
}
const RESET = [copy(1, { origin: { operation: 'Reset', time: NOW } })]
const CHOICES: [string, Partial<ReplicaFacts>, string | undefined][] = [
  ['stays with its member', {}, 'data-pg-1 Standby'],
  ['leaves a promoted member', { pods: [pod(0), pod(1, 'master'), pod(2)] }, 'data-pg-2 Standby'],
  ['leaves a lost member', { copies: [copy(1, { state: 'Unreachable' })] }, 'data-pg-2 Standby'],
  ['leaves a member after a failure', { history: [backup(1, '09T12', { phase: 'Failed' })] }, 'data-pg-2 Standby'],
  ['avoids a member that has just returned', { pods: [pod(1, 'replica', NOW), pod(2)] }, 'data-pg-2 Unknown'],
  [
    'prefers the primary to an emptied member',
    { copies: RESET, pods: [pod(0, 'master'), pod(1)] },
    'data-pg-0 Primary',
  ],
  ['never uses an emptied member alone', { copies: RESET, pods: [pod(1)] }, undefined],
]

for (const [behavior, change, expected] of CHOICES)
  test(`a backup ${behavior}`, () => {
    const [best] = listBackupCandidates({ set, template: 'data', ordinal: 0 }, { ...FACTS, ...change })
    assert.is(best && `${best.claim.metadata.name} ${best.role}`, expected)
  })

test('any label selector can name the primary', () => {
  for (const selector of ['role=boss', 'role in (boss, chief)', 'role,role!=replica']) {
    const annotated = { metadata: { name: 'pg', annotations: { [PRIMARY_ANNOTATION]: selector } } }
    assert.equal([isPrimary(annotated, pod(0, 'boss')), isPrimary(annotated, pod(1))], [true, false])
  }
})

function cacheOf<T extends { metadata: { name: string } }>(objects: readonly T[]): object {
  return {
    list: () => objects,
    get: (key: string) => objects.find(({ metadata }) => metadata.name === key.split('/').at(-1)),
    inGroup: (groupOf: (object: T) => unknown, group: string) => objects.filter((object) => groupOf(object) === group),
  }
}

function buildContext(pods: Pod[], backups: VolumeBackup[], client: object = {}): Context {
  const unused = ['units', 'machines', 'deployments', 'sets', 'controllers', 'daemons', 'jobs', 'cronJobs']
  return {
    ...Object.fromEntries(unused.map((name) => [name, cacheOf([])])),
    client,
    pods: cacheOf(pods.map((each) => ({ ...each, spec: {} }))),
    backups: cacheOf(backups),
    claims: cacheOf(FACTS.claims),
    copies: cacheOf(FACTS.copies),
    volumes: cacheOf(ORDINALS.map((ordinal) => ({ metadata: { name: `v${ordinal}` }, spec: {} }))),
    statefulSets: cacheOf([{ ...set, spec: { ...set.spec, template: { spec: {} } } }]),
    policies: cacheOf([{ metadata: { name: 'default' }, spec: { claims: {}, schedule: '0 3 * * *' } }]),
  } as unknown as Context
}

/** The claims that the schedule backs up now. */
async function schedule(pods: Pod[], ...backups: VolumeBackup[]): Promise<string[]> {
  const names: string[] = []
  const create = async (_: unknown, { spec }: VolumeBackup): Promise<number> => names.push(spec.source.name)
  await scheduleBackups(buildContext(pods, backups, { create }), new AbortController().signal)
  return names
}

function failedAgo(minutes: number, status: BackupStatus = {}): VolumeBackup {
  const snapshotTime = new Date(Date.now() - minutes * 60_000).toISOString()
  return backup(0, '09T12', { phase: 'Failed', snapshotTime, ...status })
}

test('the schedule backs up one standby, and the primary only after waiting for one', async () => {
  assert.equal(await schedule(FACTS.pods), ['data-pg-2'])
  assert.equal(await schedule(FACTS.pods, backup(1)), ['data-pg-1'])
  assert.equal(await schedule(FACTS.pods, backup(1, '09T12', { phase: 'Running' })), [])
  assert.equal(await schedule([pod(0, 'master')], failedAgo(2)), [])
  assert.equal(await schedule([pod(0, 'master')], failedAgo(20)), ['data-pg-0'])
})

test('a backup that could not start for an hour is created once, so that its failure records the reason', async () => {
  const minutesAgo = (minutes: number) => new Date(Date.now() - minutes * 60_000).toISOString()
  const countCreated = async (originTime: string, ...backups: VolumeBackup[]): Promise<number> => {
    let count = 0
    const context = buildContext([], backups, { create: async () => count++ })
    const copies = cacheOf([copy(0, { origin: { operation: 'Creation', time: originTime } })])
    await scheduleBackups({ ...context, copies } as unknown as Context, new AbortController().signal)
    return count
  }
  assert.is(await countCreated(minutesAgo(50)), 0)
  assert.is(await countCreated(minutesAgo(70)), 1)
  assert.is(await countCreated(minutesAgo(200), failedAgo(100)), 0)
})

test('the short pause limit and its backoff apply only to a member that may be the primary', async () => {
  const member = { subject: claim(1), location: ofReplicas() }
  const limit = (...pods: Pod[]): number =>
    pauseLimitSeconds({ maxPauseSeconds: 60 }, describeReplica(member, buildContext(pods, [])))
  assert.equal([limit(...FACTS.pods), limit(pod(1, 'master')), limit(pod(0), pod(1))], [60, 3, 3])
  const stalled = failedAgo(20, { maxPauseSeconds: 3, exceededPauseSeconds: 3 })
  assert.equal(await schedule([pod(0, 'master')], stalled), [])
  assert.equal(await schedule(FACTS.pods, stalled), ['data-pg-2'])
})

test('a refused pause is reported with its remedies while the schedule waits', async () => {
  const policies = [{ name: 'default', maxPauseSeconds: 30 }]
  const refusal = new PauseLimitError({ policies, watchdogLimitMs: 600_000, expectedMs: 90_000 })
  const refused = failedAgo(20, { message: refusal.message, exceededPauseSeconds: refusal.maxPauseSeconds })
  assert.equal(await schedule([pod(0, 'master')], refused), [])
  const [problem] = judgeBackups(sourceFor(claim(0).metadata), { backups: [refused], now: new Date() }).problems
  assert.match(problem?.message ?? '', /was not paused.*maxPauseSeconds: 270.*dump\.command/)
})

test("a member's backup covers a rebuilt replica, but not imported data or a shard", () => {
  const isCovered = (backups: VolumeBackup[], copies: DataCopy[]): boolean =>
    judgeBackups(sourceFor(claim(1).metadata), { backups, copies, now: new Date(NOW) }).latestOfCurrent !== undefined
  assert.ok(isCovered([backup(2)], RESET))
  assert.not.ok(isCovered([backup(2)], [copy(1, { origin: { operation: 'Import', time: NOW } })]))
  assert.not.ok(isCovered([completedBackup('09T12', {}, 'data-pg-2')], []))
})

test('retention counts the backups of all members together', () => {
  const backups = [backup(2, '09T12'), backup(1, '08T12'), backup(0, '07T12')]
  const reasons = explainRetention(backups, { copies: [], findRetention: () => ({ keepLast: 2 }) })
  assert.equal(selectExpired(reasons), backups.slice(2))
})

test('restore --all uses a backup only if no member has the data', () => {
  const inventory = { ...FACTS, backups: [backup(1)], statefulSets: [set], units: [], machines: [] }
  const plan = (change: object): string[] =>
    [...planRecovery({ ...inventory, unconfirmed: new Set(), ...change }).values()].map((decision) => decision.do)
  const lost = ORDINALS.map((ordinal) => copy(ordinal, { state: 'MachineRemoved' }))
  assert.equal(plan({ claims: [claim(0), claim(1), claim(2, NOW)] }), ['skip', 'skip', 'skip'])
  assert.equal(plan({ copies: [copy(0), ...lost.slice(1)] }), ['skip', 'skip', 'skip'])
  assert.equal(plan({ copies: lost }), ['restore', 'restore', 'restore'])
})

test("a new series does not expire the earlier one's backups", () => {
  const backups = [backup(2, '09T12', ofReplicas('new')), backup(1, '08T12'), backup(2, '07T12')]
  const reasons = explainRetention(backups, { copies: [], findRetention: () => ({ keepLast: 1 }) })
  assert.equal(selectExpired(reasons), backups.slice(2))
})

test('a set that started empty in a new fleet is not restored from its own backup by default', () => {
  for (const earlier of [backup(1, '07T12'), completedBackup('07T12', {}, 'data-pg-0')]) {
    earlier.metadata.annotations = { [IMPORTED_SNAPSHOT]: 'true' }
    const choose = (totalBytes: number, snapshot?: string): VolumeBackup => {
      const newest = backup(2, '09T12', { ...ofReplicas('new'), totalBytes, snapshotID: 'ab' })
      return chooseBackup([newest, earlier], sourceFor(claim(0).metadata), { copies: [copy(0)], snapshot }).backup
    }
    assert.is(choose(1), earlier)
    assert.throws(() => choose(900), /started empty.*--snapshot 07T12.*--snapshot ab/)
    assert.is.not(choose(900, 'ab'), earlier)
  }
})

test('a restore goes back to before a deletion only if the claims of all members were deleted', () => {
  const deleted = copy(0, { role: 'Kept', reason: 'DeletedInUse', generation: 1, lastUsedTime: '2026-03-08T00:00:00Z' })
  const { owner } = deleted.spec
  const copies = [recordedCopy('recreated', { generation: 2 }, { owner }), deleted]
  const choose = (series?: string): string | undefined =>
    chooseBackup([backup(2, '09T12', ofReplicas(series)), backup(1, '07T12')], owner, { copies }).backup.status
      ?.snapshotID
  assert.equal([choose(), choose('new')], ['09T12', '07T12'])
})

test("one restore test covers all members, and runs on a member's machine that is ready", () => {
  const { metadata } = claim(0)
  const request = { metadata, spec: { source: sourceFor(metadata) } } as unknown as RestoreTest
  const ready = { metadata: { name: 'm1' }, status: { conditions: [{ type: 'Ready', status: 'True' }] } } as Machine
  const backups = [backup(2, '09T12', { machineName: 'm2', setID: 'set' })]
  const { status } = planTest(request, {
    nowMs: FACTS.nowMs,
    machines: [{ ...ready, metadata: { name: 'another' } }, ready],
    backups: (source) => completedBackups(backups, source),
    policySettings: () => undefined,
    locate: ({ name }) => `m${name.at(-1)}`,
  })
  assert.equal([status.machineName, status.backups?.length], ['m1', 1])
  assert.is(testedSources({ ...request, status }).length, 3)
})

test.run()
