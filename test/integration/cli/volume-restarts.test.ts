/** How the commands that replace data wait for the application. Only the controller's check runs, and no data moves. */
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import type { Observed } from '../../../controllers/volume-transfer/observed.ts'
import { reportRecovery, withBaseline } from '../../../controllers/volume-transfer/recovery.ts'
import { report, type Step } from '../../../controllers/volume-transfer/steps.ts'
import {
  BackupRepository,
  DataCopy,
  Machine,
  Namespace,
  Pod,
  VolumeBackup,
  VolumeTransfer,
} from '../../../crds/index.ts'
import { findAvailability } from '../../../crds/machine/volume-transfer.ts'
import { type ControlPlane, startControlPlane } from '../../support/api/control-plane.ts'
import { type RunningCommand, startCommand } from '../../support/clients/cli.ts'
import { claimWorkloads } from '../../support/lab/claim-workloads.ts'
import { until } from '../../support/until.ts'

const test = suite('restarts after a restore or revert')
const WAITING = /waiting for the application of pvc\/\S+\/data/
const SUCCEEDED = {
  phase: 'Succeeded',
  phaseTime: '2026-01-01T00:00:00Z',
  message: 'done',
  hasReplacedData: true,
} as const
const REPLACED = { role: 'Kept', reason: 'Replaced', message: 'replaced' }
const START_MS = Date.now()
const STATUS = { type: 'merge', subresource: 'status' } as const
let fleet: ControlPlane
/** The controller's clock. By default it runs ten times as fast, which shortens the stability period. */
let readClock = (): Date => new Date(START_MS + 10 * (Date.now() - START_MS))

test.before(async () => {
  fleet = await startControlPlane({ controllers: false })
  await fleet.admin.create(Machine, { metadata: { name: 'm1' } })
  const ready = { type: 'Ready', status: 'True', reason: 'Test', message: '', lastTransitionTime: SUCCEEDED.phaseTime }
  await fleet.admin.patch(Machine, 'm1', { ...STATUS, body: { status: { conditions: [ready] } } })
})
test.after(() => fleet?.[Symbol.asyncDispose]())

/** `state` is "Ready", or the reason for which the container is waiting. */
async function setPodState(namespace: string, state: string): Promise<void> {
  const ready = state === 'Ready'
  const container = { name: 'db', image: 'db', imageID: '', restartCount: 0, ready }
  const status = {
    phase: 'Running',
    conditions: [{ type: 'Ready', status: ready ? 'True' : 'False' }],
    containerStatuses: [{ ...container, state: ready ? { running: {} } : { waiting: { reason: state } } }],
  }
  await fleet.admin.patch(Pod, 'db', { ...STATUS, namespace, body: { status } })
}

async function recordCopy(namespace: string, name: string, status: object): Promise<void> {
  const owner = { kind: 'PersistentVolumeClaim', namespace, name: 'data' } as const
  await fleet.admin.create(
    DataCopy,
    { metadata: { name }, spec: { owner, machineName: 'm1', volumeName: name } },
    { namespace },
  )
  await fleet.admin.patch(DataCopy, name, { ...STATUS, namespace, body: { status: { state: 'Present', ...status } } })
}

/** Creates a backup and replaced data for the claim `data`, and with `podState` a pod that uses it. */
async function createApplication(namespace: string, podState?: string, nodeName = 'm1'): Promise<void> {
  const { admin } = fleet
  await admin.create(Namespace, { metadata: { name: namespace } })
  const source = { kind: 'PersistentVolumeClaim', name: 'data' } as const
  await admin.create(VolumeBackup, { metadata: { name: 'nightly' }, spec: { source } }, { namespace })
  const backup = {
    phase: 'Completed',
    snapshotID: 'a'.repeat(64),
    snapshotTime: SUCCEEDED.phaseTime,
    machineName: 'm1',
  }
  await admin.patch(VolumeBackup, 'nightly', { ...STATUS, namespace, body: { status: backup } })
  await recordCopy(namespace, 'earlier', { ...REPLACED, generation: 1 })
  if (podState === undefined) return
  const volumes = [{ name: 'data', persistentVolumeClaim: { claimName: 'data' } }]
  const spec = { nodeName, containers: [{ name: 'db', image: 'db' }], volumes }
  await admin.create(Pod, { metadata: { name: 'db' }, spec }, { namespace })
  await setPodState(namespace, podState)
}

async function observe(namespace: string): Promise<Observed> {
  const { items: pods } = await fleet.admin.list(Pod, { namespace })
  const { items: machines } = await fleet.admin.list(Machine)
  const { items: transfers } = await fleet.admin.list(VolumeTransfer, { namespace })
  const observed: Partial<Observed> = { machines, transfers, listClaimPods: () => pods, now: readClock() }
  return observed as Observed
}

async function writeReport(namespace: string, step: Step | undefined): Promise<void> {
  if (step?.do !== 'report') return
  await fleet.admin.patch(VolumeTransfer, step.transfer.metadata.name, {
    ...STATUS,
    namespace,
    body: { status: step.status },
  })
}

/** Keeps the transfer's condition up to date until the command exits. */
async function reportUntilExit(namespace: string, name: string, { ended }: RunningCommand): RunningCommand['ended'] {
  let hasExited = false
  const result = ended.finally(() => {
    hasExited = true
  })
  const reportOnce = async (): Promise<boolean> => {
    const transfer = await fleet.admin.get(VolumeTransfer, name, { namespace })
    await writeReport(namespace, reportRecovery(transfer, await observe(namespace)))
    return hasExited
  }
  await until(reportOnce, { what: 'the command exits', timeoutMs: 30_000 })
  return await result
}

/** Starts the command, and completes its transfer while the pod is in `podState`. */
async function replaceData(namespace: string, command: string, podState?: string): Promise<RunningCommand> {
  const source = command.includes('--all') ? [] : ['pvc/data']
  const running = startCommand(['volume', ...command.split(' '), ...source, '-n', namespace], fleet)
  const findTransfer = async () =>
    (await fleet.admin.list(VolumeTransfer, { namespace })).items.find(({ status }) => !status?.phase)
  const transfer = await until(findTransfer, { what: 'the transfer' })
  const success = withBaseline(report(transfer, SUCCEEDED), await observe(namespace))
  if (podState) await setPodState(namespace, podState)
  const origin = { operation: 'Restore', time: SUCCEEDED.phaseTime, transferName: transfer.metadata.name }
  await recordCopy(namespace, 'replaced', { ...REPLACED, generation: 2, replacedBy: origin.transferName })
  await recordCopy(namespace, 'current', { role: 'Current', generation: 3, origin })
  await writeReport(namespace, success)
  return { ...running, ended: reportUntilExit(namespace, transfer.metadata.name, running) }
}

for (const verb of ['restore', 'revert'])
  test(`${verb} fails if an application that was available does not return`, async () => {
    await createApplication(verb, 'Ready')
    const command = await replaceData(verb, `${verb} --timeout 1s`, 'CrashLoopBackOff')
    const { code, stderr } = await command.ended
    assert.is(code, 1, stderr)
    assert.match(stderr, 'was replaced, but its application is not available')
    assert.match(stderr, `pod/${verb}/db is not ready on m1: CrashLoopBackOff`)
    assert.match(stderr, 'flotilla volume revert')
    assert.not.match(stderr, 'discard')
  })

for (const before of ['Ready', 'CrashLoopBackOff'])
  test(`restore waits for a pod that was in the state ${before}`, async () => {
    const namespace = before.toLowerCase()
    await createApplication(namespace, before)
    const command = await replaceData(namespace, 'restore', 'ContainerCreating')
    await command.waitForOutput(WAITING)
    await setPodState(namespace, 'Ready')
    const { code, stderr } = await command.ended
    assert.is(code, 0, stderr)
    assert.not.match(stderr, 'not available')
    assert.match(stderr, 'flotilla volume discard')
  })

test('an application that was down before, and cannot start, gets only a warning', async () => {
  await createApplication('down', 'ContainerCreating')
  const command = await replaceData('down', 'restore', 'ErrImageNeverPull')
  const { code, stderr } = await command.ended
  assert.is(code, 0, stderr)
  assert.match(
    stderr,
    /was down before, and is not available yet\n.*ErrImageNeverPull; run: flotilla why pod\/down\/db/,
  )
})

test('a pod that was ready on a removed machine counts as down', async () => {
  await createApplication('removed', 'Ready', 'gone')
  const { code, stderr } = await (await replaceData('removed', 'restore --timeout 1s', 'ErrImageNeverPull')).ended
  assert.is(code, 0, stderr)
  assert.match(stderr, 'was down before')
})

test('a repeated move fails again if the application has not returned since the first', async () => {
  const namespace = 'repeated'
  await createApplication(namespace, 'Ready')
  const draft = { metadata: { name: 'first' }, spec: { claimName: 'data', machineName: 'm1' } }
  const first = await fleet.admin.create(VolumeTransfer, draft, { namespace })
  const success = report(first, { ...SUCCEEDED, machineName: 'm1' })
  await writeReport(namespace, withBaseline(success, await observe(namespace)))
  await setPodState(namespace, 'CrashLoopBackOff')
  const moved = await fleet.admin.get(VolumeTransfer, 'first', { namespace })
  await writeReport(namespace, reportRecovery(moved, await observe(namespace)))

  const { code, stderr } = await (await replaceData(namespace, 'move --to m1 --timeout 1s')).ended
  assert.is(code, 1, stderr)
  assert.match(stderr, 'has moved, but its application is not available')
})

test('--all waits too, and counts the data as restored even if its application does not return', async () => {
  await fleet.admin.create(BackupRepository, {
    metadata: { name: 'default' },
    spec: { url: 'rest:http://127.0.0.1:1/' },
  })
  await createApplication('all', 'Ready')
  await claimWorkloads(fleet.admin, 'all').createClaim('data')
  const command = await replaceData('all', 'restore --all --timeout 1s', 'CrashLoopBackOff')
  const { code, stdout, stderr } = await command.ended
  assert.is(code, 1, stderr)
  assert.match(stdout, '1 restored, 0 left unchanged, 0 not restored')
  assert.match(stderr, 'pod/all/db is not ready on m1')
})

test('a restore without an application does not wait', async () => {
  await createApplication('unused')
  const { code, stderr } = await (await replaceData('unused', 'restore')).ended
  assert.is(code, 0, stderr)
  assert.not.match(stderr, WAITING)
})

test('restore fails if the application crashes 3 s after it has become available', async () => {
  let nowMs = Date.now()
  readClock = () => new Date(nowMs)
  await createApplication('relapse', 'Ready')
  const command = await replaceData('relapse', 'restore --timeout 1s')
  const findStabilizing = async () =>
    (await fleet.admin.list(VolumeTransfer, { namespace: 'relapse' })).items.find(findAvailability)
  const transfer = await until(findStabilizing, { what: 'the first report' })
  nowMs += 3_000
  await writeReport('relapse', reportRecovery(transfer, await observe('relapse')))
  await setPodState('relapse', 'CrashLoopBackOff')
  const { code, stderr } = await command.ended
  assert.is(code, 1, stderr)
  assert.match(stderr, 'was replaced, but its application is not available')
})

test.run()
