import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { planRecovery } from '../../../../bin/cli/volumes/lost-volumes.ts'
import { type BackupStatus, sourceFor, type VolumeBackup } from '../../../../crds/backup/volume-backup.ts'
import type { PersistentVolumeClaim, Pod, StatefulSet } from '../../../../crds/kubernetes/index.ts'
import { CLAIMS_ANNOTATION } from '../../../../crds/kubernetes/replicated-claims.ts'
import type { CopyStatus, DataCopy } from '../../../../crds/machine/data-copy.ts'
import { listBackupCandidates, type ReplicaFacts } from '../../../../lib/backups/choose-replica.ts'
import { judgeBackups } from '../../../../lib/backups/health.ts'
import { explainRetention, selectExpired } from '../../../../lib/restic/expiry.ts'
import { completedBackup, ofReplicas, recordedCopy, takenFrom } from '../../../support/backup-records.ts'

const test = suite('backups of replicas')
const namespace = 'default'
const CREATED = '2026-03-01T00:00:00Z'
const NOW = '2026-03-10T00:00:00Z'
const ORDINALS = [0, 1, 2]
const set = {
  metadata: { namespace, name: 'pg', annotations: { [CLAIMS_ANNOTATION]: 'replicas' } },
  spec: { replicas: 3, volumeClaimTemplates: [{ metadata: { name: 'data' } }] },
} as unknown as StatefulSet

function claim(ordinal: number, creationTimestamp = CREATED): PersistentVolumeClaim {
  const metadata = { namespace, name: `data-pg-${ordinal}`, creationTimestamp }
  return { metadata, spec: { volumeName: `v${ordinal}` }, status: { phase: 'Bound' } } as PersistentVolumeClaim
}

function pod(ordinal: number, role = 'replica', readyTime = CREATED): Pod {
  const conditions = [{ type: 'Ready', status: 'True', lastTransitionTime: readyTime }]
  return { metadata: { name: `pg-${ordinal}`, labels: { role } }, status: { conditions } } as unknown as Pod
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

test.run()
