/**
 * The operations that could start a workload empty or delete its last copy, through the API.
 * `test/faults/data/copies/operations.test.ts` runs them through the CLI on real machines.
 */
import assert from 'node:assert/strict'
import { findCurrent } from '../../../lib/domain/data-copies/copies.ts'
import type { Operator } from '../operator/operator.ts'
import { ClaimWorkload, type Stateful, UnitWorkload } from '../operator/stateful.ts'
import {
  backUp,
  discard,
  expire,
  listRecords,
  revert,
  transfer,
  waitForKeptCopy,
  waitForUndoPeriod,
} from '../operator/volumes.ts'
import { eventually } from '../operator/waits.ts'
import { elapse } from '../runtime/kernel.ts'
import {
  describeProcesses,
  expectRunning,
  expectStored,
  loseDirectory,
  moveAndWrite,
  startOnFirstMachine,
  stop,
  writeLabel,
} from './contents.ts'
import { expectNoProblem, expectProblem, expectUnschedulable, waitForCurrentCopy } from './reports.ts'
import { forEachKind, type Scenario } from './scenario.ts'

async function discardKept(workload: Stateful, mode: 'IfSafe' | 'Force'): Promise<string> {
  return await discard(workload, await waitForKeptCopy(workload), mode)
}

async function expectUnmoved(workload: Stateful): Promise<void> {
  await expectRunning(workload, 'm1: old')
  await expectStored(workload, 'm1: old')
}

/** Data stays or moves with its workload, even a stopped one. */
async function drain(running: Stateful): Promise<void> {
  const { operator } = running
  const isClaim = running instanceof ClaimWorkload
  const stopped = isClaim ? new ClaimWorkload(operator, 'stopped') : new UnitWorkload(operator, 'stopped')
  await startOnFirstMachine(stopped)
  await stop(stopped)
  await operator.drain('m1')
  await (isClaim ? expectUnschedulable(running) : elapse(5_000))
  await operator.uncordon('m1')
  await expectUnmoved(running)

  assert.equal(await operator.requestDrain('m1', { moveVolumes: true }), 'Succeeded')
  await stopped.scale(1)
  for (const workload of [running, stopped]) {
    await expectRunning(workload, 'm2: old')
    await expectStored(workload, 'm1: old', 'm2: old')
  }
}

/** A claim that was deleted while in use is kept, and can be brought back. */
async function deleteInUse(operator: Operator): Promise<void> {
  const workload = new ClaimWorkload(operator)
  await startOnFirstMachine(workload)
  await workload.deleteClaim()
  await operator.drain('m1')
  await waitForKeptCopy(workload)
  await operator.uncordon('m1')
  assert.equal(await discardKept(workload, 'IfSafe'), 'refused', 'the only copy is not discarded')
  await revert(workload)
  await expectRunning(workload, 'm1: old')
}

/** A workload waits for the machine with its data, although another one is free. */
async function unload(workload: Stateful): Promise<void> {
  await stop(workload)
  await workload.operator.cordon('m1')
  await workload.scale(1)
  await expectUnschedulable(workload)
  await workload.operator.uncordon('m1')
  await expectUnmoved(workload)
}

/** A workload waits for its unreachable data. */
async function partition(workload: Stateful): Promise<void> {
  const { fleet } = workload.operator
  await waitForCurrentCopy(workload, 'Present')
  fleet.partition('m1')
  await waitForCurrentCopy(workload, 'Unreachable')
  await elapse(20_000)
  fleet.reconnect('m1')
  await waitForCurrentCopy(workload, 'Present')
  await expectUnmoved(workload)
  await expectNoProblem(workload)
}

/** The state that a Unit has left behind is a problem until it is resolved. */
async function failOver(operator: Operator): Promise<void> {
  const { fleet } = operator
  const reverted = new UnitWorkload(operator, 'reverted')
  const discarded = new UnitWorkload(operator, 'discarded')
  const disposable = new UnitWorkload(operator, 'disposable')
  const durable = [reverted, discarded]
  const all = [...durable, disposable]
  for (const workload of all) {
    workload.settings = { disposableState: workload === disposable }
    fleet.data.historyOf(workload.name).allowedRewinds = 1
    await startOnFirstMachine(workload)
  }
  for (const workload of durable) await waitForCurrentCopy(workload, 'Present')

  fleet.partition('m1')
  for (const workload of all) await expectStored(workload, 'm1: old', 'm2: empty')
  for (const workload of durable) await expectProblem(workload)
  fleet.reconnect('m1')
  for (const workload of durable) {
    await expectRunning(workload, 'm2: empty')
    await writeLabel(workload, 'new')
    assert.equal(await discardKept(workload, 'IfSafe'), 'refused', 'state that was left is discarded only by name')
    await backUp(workload)
    await expectProblem(workload)
  }

  await revert(reverted)
  await expectRunning(reverted, 'm1: old')
  await expectStored(reverted, 'm1: old', 'm2: new')
  await discardKept(discarded, 'Force')
  await expectStored(discarded, 'm2: new')
  for (const workload of all) await expectNoProblem(workload)
}

/** The source of a move is not discarded, and the workload starts empty only on request. */
async function loseTarget(workload: Stateful): Promise<void> {
  await moveAndWrite(workload)
  loseDirectory(workload)
  assert.equal(await discardKept(workload, 'IfSafe'), 'refused', 'the only copy is kept before the loss is reported')
  await waitForCurrentCopy(workload, 'Missing')
  assert.equal(await discardKept(workload, 'IfSafe'), 'refused', 'the only copy is kept')
  await stop(workload)
  await workload.scale(1)
  await expectProblem(workload)

  await revert(workload)
  await expectUnmoved(workload)
  await transfer(workload, { empty: true })
  await expectRunning(workload, 'm1: empty')
  await expectStored(workload, 'm1: old', 'm1: empty')
}

/** A source is deleted, data newer than a restored backup only by name, and current data never. */
async function discardCopies(workload: Stateful): Promise<void> {
  await moveAndWrite(workload)
  assert.equal(await discardKept(workload, 'IfSafe'), 'discarded', 'the source is discarded')
  await expectStored(workload, 'm2: new')
  const current = await waitForCurrentCopy(workload, 'Present')
  assert.equal(await discard(workload, current, 'Force'), 'refused', 'the current copy is kept')

  const backupName = await backUp(workload)
  await writeLabel(workload, 'newest')
  await transfer(workload, { backupName })
  assert.equal(await discardKept(workload, 'IfSafe'), 'refused', 'data that the backup lacks is kept')
  await expectRunning(workload, 'm2: new')
  await expectStored(workload, 'm2: new', 'm2: newest')
  assert.equal(await discardKept(workload, 'Force'), 'discarded', 'a named copy is discarded')
  await expectStored(workload, 'm2: new')
}

/** The data from before a reset is deleted only by name. The invariant judges the first request. */
async function discardAfterReset(workload: Stateful): Promise<void> {
  await transfer(workload, { empty: true })
  await expectRunning(workload, 'm1: empty')
  await waitForCurrentCopy(workload, 'Present')
  if ((await discardKept(workload, 'IfSafe')) === 'refused') await discardKept(workload, 'Force')
  await expectStored(workload, 'm1: empty')
}

/** The source of a move expires only while the target has the data. */
async function expireSource(workload: Stateful): Promise<void> {
  const { fleet } = workload.operator
  await moveAndWrite(workload)
  await expire(workload, await waitForUndoPeriod(workload))
  await fleet.skipDays(6.9)
  await elapse(90_000)
  await expectStored(workload, 'm1: old', 'm2: new')
  await fleet.skipDays(0.2)
  await expectStored(workload, 'm2: new')
  await eventually('one record', async () => (await listRecords(workload)).length === 1)

  await transfer(workload, { machineName: 'm1' })
  await expectRunning(workload, 'm1: new')
  await waitForCurrentCopy(workload, 'Present')
  await waitForUndoPeriod(workload)
  loseDirectory(workload)
  await fleet.skipDays(8)
  await waitForCurrentCopy(workload, 'Missing')
  await expectProblem(workload)
  await revert(workload)
  await expectRunning(workload, 'm2: new')
}

/** Both Units that share a state directory restart on the restored state. */
async function restoreSharedState(operator: Operator): Promise<void> {
  const service = new UnitWorkload(operator, 'service')
  const worker = new UnitWorkload(operator, 'worker')
  worker.stateDirectory = service.stateDirectory
  worker.settings = { placement: { machineOf: [service.owner.name] } }
  await startOnFirstMachine(service)
  await startOnFirstMachine(worker)
  const backupName = await backUp(service)
  await writeLabel(worker, 'new')
  operator.fleet.data.historyOf(worker.name).allowedRewinds = 1
  await transfer(service, { backupName })
  for (const workload of [service, worker]) {
    await expectRunning(workload, 'm1: old')
    await expectStored(workload, 'm1: old', 'm1: new')
    await expectNoProblem(workload)
  }
}

/** A restore completes although its machine is lost between setting the state aside and putting the backup in place. */
async function interruptRestore(operator: Operator): Promise<void> {
  const workload = new UnitWorkload(operator)
  await startOnFirstMachine(workload)
  const backupName = await backUp(workload)
  await writeLabel(workload, 'new')
  const host = operator.fleet.host('m1')
  const { onChange } = host.disk
  host.disk.onChange = (description) => {
    onChange?.(description)
    if (description.startsWith(`rename /var/lib/${workload.stateDirectory} `)) host.powerOff()
  }
  const bootAfterLease = async (): Promise<void> => {
    await waitForCurrentCopy(workload, 'Unreachable')
    host.powerOn()
  }
  await Promise.all([transfer(workload, { backupName }), bootAfterLease()])
  await expectRunning(workload, 'm1: old')
  await expectStored(workload, 'm1: old', 'm1: new')
}

/** A workload continues on the target of a move that the server's backup lacks. */
async function restoreServer(workload: Stateful): Promise<void> {
  const { fleet } = workload.operator
  const backup = await fleet.server.storage.read()
  await moveAndWrite(workload)
  fleet.restoreServer(backup)
  await eventually(
    'a current copy on m2',
    async () => findCurrent(await listRecords(workload))?.spec.machineName === 'm2',
  )
  await expectNoProblem(workload)
  await expectRunning(workload, 'm2: new')
  await expectStored(workload, 'm1: old', 'm2: new')
}

/** The controllers' cache still shows the pod as unscheduled when its claim is reset. */
async function resetBehindCache(operator: Operator): Promise<void> {
  const { stalledWatches } = operator.fleet.network
  const workload = new ClaimWorkload(operator)
  await startOnFirstMachine(workload)
  await stop(workload)
  await operator.cordon('m1')
  await workload.scale(1)
  await expectUnschedulable(workload)
  stalledWatches.add('controllers /api/v1/pods')
  await operator.uncordon('m1')
  await expectRunning(workload, 'm1: old')
  await transfer(workload, { empty: true, machineName: 'm2' })
  assert.deepEqual(describeProcesses(workload), [])
  stalledWatches.clear()
  await expectRunning(workload, 'm2: empty')
}

export const COPY_SCENARIOS: readonly Scenario[] = [
  ...forEachKind({ name: 'copies/drain' }, drain),
  { name: 'copies/deleted-in-use', play: deleteInUse },
  ...forEachKind({ name: 'copies/unload' }, unload),
  ...forEachKind({ name: 'copies/partition' }, partition),
  { name: 'copies/failover', play: failOver },
  ...forEachKind({ name: 'copies/lost-target' }, loseTarget),
  ...forEachKind({ name: 'copies/discard' }, discardCopies),
  ...forEachKind({ name: 'copies/discard-after-reset' }, discardAfterReset),
  ...forEachKind({ name: 'copies/expiry' }, expireSource),
  { name: 'copies/shared-state', play: restoreSharedState },
  { name: 'copies/interrupted-restore', play: interruptRestore },
  { name: 'copies/stale-cache', play: resetBehindCache },
  ...forEachKind({ name: 'copies/restored-server' }, restoreServer),
]
