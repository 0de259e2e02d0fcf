import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { explainCopyProblem } from '../../../../api-server/diagnosis/explain/data.ts'
import { observe } from '../../../../api-server/notifications/findings.ts'
import type { ApiObject } from '../../../../crds/kind/kind.ts'
import type { CopyStatus } from '../../../../crds/machine/data-copy.ts'
import { describeNewerCopy } from '../../../../lib/domain/data-copies/messages.ts'
import type { Peers } from '../../../../lib/domain/data-copies/redundancy.ts'
import { CONTROL_PLANE, type Problem } from '../../../../lib/domain/diagnosis/report.ts'
import { completedBackup, recordedCopy, takenFrom } from '../../../support/backups/backup-records.ts'
import { manifest, podSpec } from '../../../support/objects/workload-objects.ts'
import { assessFirst, condition, LOST, machine, ownedBy, pod, READY, running, stored } from './fixtures.ts'

const test = suite('diagnosis of data copies')
const OWNER = { kind: 'Unit', namespace: 'kube-system', name: 'db.service' } as const
const CLAIM = stored(manifest('v1', 'PersistentVolumeClaim', 'data', { spec: { volumeName: 'new' } }), {
  phase: 'Bound',
})
const HIDDEN_FROM_TENANTS = ['Machine', 'PersistentVolume', 'Unit']
const RUNNING = {
  machineName: 'm1',
  currentState: 'launched',
  conditions: [condition('Active', 'True', 600, 'Running')],
}
const INACTIVE = { desiredState: 'inactive', machineName: undefined }

function unit(changes: object = {}, status: object = RUNNING, metadata: object = {}): ApiObject {
  const spec = { content: '[Service]\nStateDirectory=db\n', desiredState: 'launched', machineName: 'm1', ...changes }
  return stored(manifest('flotilla.dev/v1', 'Unit', OWNER.name, { spec }), status, metadata)
}

function afterFailover(left: CopyStatus = {}): ApiObject[] {
  return [
    recordedCopy('new', {}, { owner: OWNER }),
    recordedCopy('old', { role: 'Kept', reason: 'LeftBehind', ...left }, { owner: OWNER, machineName: 'm2' }),
  ]
}

function unitBackup(time: string, copyName: string): ApiObject {
  const metadata = { name: time, namespace: OWNER.namespace }
  return { ...completedBackup(time, takenFrom(copyName)), metadata, spec: { source: OWNER } }
}

async function findProblems(objects: ApiObject[], hidden: string[] = []): Promise<Problem[]> {
  const { report } = await assessFirst(objects, hidden)
  return report.problems.filter(({ object }) => object.kind !== CONTROL_PLANE)
}

async function assertOneProblem(
  objects: ApiObject[],
  reason: string,
  message: RegExp,
  hidden?: string[],
): Promise<void> {
  const causes = (await findProblems(objects, hidden)).map(({ cause }) => cause)
  assert.equal(
    causes.map((cause) => cause.reason),
    [reason],
  )
  assert.match(causes[0]?.message ?? '', message)
}

test('a tenant is told that its claim is on a failed disk, and to move it while the disk is readable', async () => {
  const onDisk = (state: CopyStatus['state']) => [
    CLAIM,
    recordedCopy('new', { state, hasFailedDisk: true }, { volumeName: 'new' }),
  ]
  await assertOneProblem(onDisk('Present'), 'DataOnFailedDisk', /volume move pvc\/default\/data/, HIDDEN_FROM_TENANTS)
  await assertOneProblem(onDisk('Unreachable'), 'DataOnFailedDisk', /has a failed disk$/, HIDDEN_FROM_TENANTS)
})

test('a machine with a failed disk shows the remedy of its claim, and no restore without a backup', async () => {
  const failed = machine({ conditions: [READY, condition('DiskFailure', 'True', 60)] })
  const suggest = async (state: CopyStatus['state']): Promise<string> => {
    const copy = recordedCopy('new', { state, hasFailedDisk: true }, { volumeName: 'new' })
    return (await assessFirst([failed, CLAIM, copy])).assessment.next.join()
  }
  assert.match(await suggest('Present'), 'volume move pvc/default/data')
  assert.not.match(await suggest('Unreachable'), 'pvc/default/data')
})

test('state that was left behind is a problem without a backup, after one, and while the Unit is inactive', async () => {
  const commands = /is on m2; .*revert unit\/db.service --copy old; .*discard unit\/db.service --copy old$/
  await assertOneProblem([unit(), ...afterFailover()], 'StateLost', commands)
  await assertOneProblem([unit(), ...afterFailover(), unitBackup('02T00', 'new')], 'StateLost', commands)
  await assertOneProblem([unit(INACTIVE, {}), ...afterFailover()], 'StateLost', commands)
})

test('disposable, moved and replaced state is no problem', async () => {
  assert.equal(await findProblems([unit({ disposableState: true }), ...afterFailover()]), [])
  for (const reason of ['Moved', 'Replaced'] as const)
    assert.equal(await findProblems([unit(), ...afterFailover({ reason })]), [])
})

test('a Unit that has left its state behind stays healthy, and the cause names the copy', async () => {
  const objects = [unit(), ...afterFailover()]
  const { assessment } = await assessFirst(objects)
  assert.equal([assessment.health, assessment.tone], ['healthy', 'warn'])
  const [problem] = await findProblems(objects)
  assert.equal([problem?.cause.category, problem?.cause.related?.[0]?.name], ['Data', 'old'])
})

test('the failure of a Unit does not hide its lost state from a receiver', async () => {
  const failed = unit({}, { ...RUNNING, conditions: [condition('Active', 'False', 600, 'Failed')] })
  const { report } = await assessFirst([failed, ...afterFailover()])
  const keys = [...observe(report, () => '').findings.keys()].filter((key) => key.startsWith('unit/'))
  assert.equal(keys, ['unit/db.service', 'unit/db.service StateLost'])
})

test('a set explains the lost state of its instance', async () => {
  const set = unit({ replicas: 1, machineName: undefined }, {}, { name: 'db@.service', uid: 'set' })
  const { text } = await assessFirst([set, unit({}, RUNNING, ownedBy(set)), ...afterFailover()])
  assert.match(text, 'flotilla volume revert unit/db.service --copy old')
})

test('state on a removed machine is restored from its own last backup, not from the newest', async () => {
  const backups = [unitBackup('01T00', 'old'), unitBackup('02T00', 'old'), unitBackup('03T00', 'new')]
  const objects = [unit(), ...afterFailover({ state: 'MachineRemoved' }), ...backups]
  await assertOneProblem(objects, 'StateLost', /removed machine m2; [^;]*restore unit\/db.service --snapshot 02T00;/)
})

test('missing state is reported once, and fails only a Unit that waits for it', async () => {
  const missing = recordedCopy('new', { state: 'Missing' }, { owner: OWNER })
  const conditions = [condition('Active', 'False', 600, 'StateMissing')]
  const waiting = unit({ failover: 'none' }, { machineName: 'm1', conditions })
  for (const [subject, health] of [
    [waiting, 'failed'],
    [unit(INACTIVE, {}), 'healthy'],
  ] as const) {
    await assertOneProblem([subject, missing], 'StateMissing', /volume reset unit\/db.service$/)
    assert.is((await assessFirst([subject, missing])).assessment.health, health)
  }
})

test('a tenant sees why the data is missing, and is offered a kept copy only if it is newer than the backup', async () => {
  const objects = [
    CLAIM,
    recordedCopy('new', { state: 'Missing', report: { message: '/mnt is not mounted' } }),
    recordedCopy('old', { role: 'Kept', reason: 'Moved', lastUsedTime: '2026-03-02T00:00:00Z' }),
  ]
  for (const [time, message] of [
    ['01T00', /not mounted; [^;]*put it back[^;]*; [^;]*--copy old; [^;]*volume restore[^;]*; [^;]*volume reset/],
    ['03T00', /not mounted; [^;]*put it back[^;]*; [^;]*volume restore[^;]*; [^;]*volume reset/],
  ] as const)
    await assertOneProblem([...objects, completedBackup(time)], 'DirectoryMissing', message, HIDDEN_FROM_TENANTS)
})

test('a rollback is reported with the last backup before it, until it is accepted', async () => {
  const detectionTime = '2026-03-02T00:00:00Z'
  const status = { report: { rollback: { detectionTime } } }
  const backups = ['01T00', '03T00'].map((time) => completedBackup(time, takenFrom('new')))
  const commands = /--snapshot 01T00; .*volume accept pvc\/default\/data$/
  await assertOneProblem([CLAIM, recordedCopy('new', status), ...backups], 'DiskRolledBack', commands)
  assert.equal(await findProblems([CLAIM, recordedCopy('new', status, { acceptedRollback: detectionTime })]), [])
})

test('a copy that was replaced while unreachable is a problem only if it was written to', async () => {
  const replaced = {
    role: 'Kept',
    reason: 'Replaced',
    replacedBy: 'restore',
    unreachableTime: '2026-03-02T00:00:00Z',
  } as const
  const written = { ...replaced, report: { lateWriteTime: '2026-03-02T00:01:00Z' } }
  const commands = /volume revert .*--copy old; .*volume discard .*--copy old$/
  const claim = [CLAIM, recordedCopy('new')]
  await assertOneProblem([...claim, recordedCopy('old', written)], 'DataDiverged', commands, HIDDEN_FROM_TENANTS)
  await assertOneProblem([unit(), ...afterFailover(written)], 'DataDiverged', commands)
  assert.equal(await findProblems([...claim, recordedCopy('old', replaced)]), [])
  assert.equal(await findProblems([...claim, recordedCopy('old', written, { discard: 'Force' })]), [])
  const diverged = recordedCopy('old', { ...written, lastUsedTime: '2026-03-02T00:00:30Z' })
  assert.match(describeNewerCopy(diverged, undefined), 'was replaced at 2026-03-02T00:00:30Z')
})

test('a claim that was deleted in use is a problem once it has a new volume', async () => {
  const objects = [CLAIM, recordedCopy('old', { role: 'Kept', reason: 'DeletedInUse', keepUntil: 'tomorrow' })]
  assert.equal(await findProblems(objects), [])
  const recreated = [...objects, recordedCopy('new')]
  await assertOneProblem(recreated, 'StateLost', /on m1; .*--copy old/, HIDDEN_FROM_TENANTS)
  assert.equal(await findProblems(recreated, ['DataCopy']), [])
})

test('the first remedy for a disk that is not mounted is to mount it', async () => {
  const status: CopyStatus = { state: 'Missing', report: { isDiskAbsent: true } }
  const objects = [CLAIM, recordedCopy('new', status), completedBackup('01T00')]
  await assertOneProblem(objects, 'DirectoryMissing', /^[^;]*; [^;]*mount the disk on m1; .*volume restore/)
  await assertOneProblem([unit(), ...afterFailover(status)], 'StateLost', /is mounted: flotilla volume revert/)
})

test('a rolled-back disk is offered before an older backup', async () => {
  const rollback = { dataTime: '2026-03-02T00:00:00Z', detectionTime: '2026-03-03T00:00:00Z' }
  const objects = [CLAIM, recordedCopy('new', { report: { rollback } }), completedBackup('01T00', takenFrom('new'))]
  await assertOneProblem(objects, 'DiskRolledBack', /volume accept .*--snapshot 01T00$/)
})

test('a replica whose volume is beside another member gets the command that moves it', async () => {
  const spec = { replicas: 2, template: {}, volumeClaimTemplates: [{ metadata: { name: 'data' } }] }
  const status = { replicas: 2, updatedReplicas: 2, availableReplicas: 1 }
  const set = stored(manifest('apps/v1', 'StatefulSet', 'pg', { spec }), status, {
    annotations: { 'flotilla.dev/claims': 'replicas' },
  })
  const term = { topologyKey: 'kubernetes.io/hostname' }
  const pendingSpec = podSpec(
    undefined,
    {},
    {
      affinity: { podAntiAffinity: { requiredDuringSchedulingIgnoredDuringExecution: [term] } },
      volumes: [{ name: 'data', persistentVolumeClaim: { claimName: 'data-pg-1' } }],
    },
  )
  const conditions = [condition('PodScheduled', 'False', 600, 'Unschedulable')]
  const pending = stored(
    manifest('v1', 'Pod', 'pg-1', { spec: pendingSpec }),
    { phase: 'Pending', conditions },
    ownedBy(set),
  )
  const neighbor = pod(running(600), { isReady: true, metadata: { name: 'pg-0', ...ownedBy(set) } })
  const owner = { kind: 'PersistentVolumeClaim', namespace: 'default', name: 'data-pg-1' } as const
  const withVolumeOn = (machineName: string) => [
    set,
    pending,
    neighbor,
    recordedCopy('new', {}, { owner, machineName }),
  ]
  const command = /flotilla volume move pvc\/default\/data-pg-1$/
  for (const hidden of [[], HIDDEN_FROM_TENANTS]) {
    await assertOneProblem(withVolumeOn('m1'), 'Unschedulable', command, hidden)
    assert.match((await assessFirst(withVolumeOn('m1'), hidden)).assessment.next[0] ?? '', command)
  }
  assert.not.match((await assessFirst(withVolumeOn('m2'))).text, 'volume move')
})

test('a rebuild that lacks a machine gets the command that adds one', () => {
  const set = { metadata: { name: 'pg', annotations: { 'flotilla.dev/claims': 'replicas' } } }
  const peers = { set, members: [{ name: 'pg-1', isHealthy: true }] } as unknown as Peers
  const suggest = (rebuildReason: 'Waiting' | 'NoSuitableMachine'): string => {
    const copy = recordedCopy('new', { state: 'MachineRemoved', rebuildReason })
    return explainCopyProblem({ kind: 'Lost', copy }, { copies: [copy], backups: [], peers }).remedies.join()
  }
  assert.match(suggest('NoSuitableMachine'), /flotilla machine add root@HOST$/)
  assert.match(suggest('Waiting'), 'flotilla volume reset')
})

test('tenants and administrators are offered the backup of a database on a lost machine', async () => {
  const spec = { replicas: 1, template: {} }
  const set = stored(manifest('apps/v1', 'StatefulSet', 'db', { spec }), { replicas: 1, updatedReplicas: 1 })
  const volumes = [{ name: 'data', persistentVolumeClaim: { claimName: 'data' } }]
  const member = stored(
    manifest('v1', 'Pod', 'db-0', { spec: podSpec(undefined, {}, { nodeName: 'm1', volumes }) }),
    { phase: 'Unknown', reason: 'NodeLost', conditions: [condition('Ready', 'False', 60, 'NodeLost')] },
    ownedBy(set),
  )
  const others = [machine(LOST), CLAIM, recordedCopy('new', { state: 'Unreachable' }), completedBackup('01T00')]
  for (const hidden of [HIDDEN_FROM_TENANTS, []]) {
    for (const objects of [
      [member, set],
      [set, member],
    ]) {
      const { next } = (await assessFirst([...objects, ...others], hidden)).assessment
      const restores = next.filter((step) => step.endsWith('flotilla volume restore pvc/data -n default'))
      assert.is(restores.length, 1, next.join('\n'))
    }
  }
})

test.run()
