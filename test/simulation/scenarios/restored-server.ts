/** The disks outrank a server that is restored from an older backup. */

import { DataCopy, PersistentVolume, Pod, Unit, VolumeTransfer } from '../../../crds/index.ts'
import { hasInstalledState } from '../../../crds/machine/volume-transfer.ts'
import { awaitConvergence } from '../invariants/convergence.ts'
import { NAMESPACE } from '../operator/manifests.ts'
import type { Operator } from '../operator/operator.ts'
import { ClaimWorkload, UnitWorkload } from '../operator/stateful.ts'
import { specPatch } from '../operator/user.ts'
import { discard, revert, startTransfer, transfer, waitForKeptCopy } from '../operator/volumes.ts'
import { eventually } from '../operator/waits.ts'
import { elapse } from '../runtime/kernel.ts'
import { describeProcesses, expectRunning, moveAndWrite, startOnFirstMachine, stop, writeLabel } from './contents.ts'
import {
  expectNoProblem,
  expectProblem,
  expectUnknownData,
  expectUnschedulable,
  waitForCurrentCopy,
} from './reports.ts'
import type { Scenario } from './scenario.ts'

const RETENTION_MS = 10_000
const OBSERVATION_MS = 30_000

/** The backup shows a kept copy that has expired by the time of the restore, although it is in use again. */
async function keepRevertedClaim(operator: Operator): Promise<void> {
  const { fleet, tenant } = operator
  const database = new ClaimWorkload(operator)
  await startOnFirstMachine(database)
  await database.deleteClaim()
  await database.delete()
  const kept = await waitForKeptCopy(database)
  const keepUntil = new Date(Date.now() + RETENTION_MS).toISOString()
  await tenant.patch(DataCopy, kept.metadata.name, specPatch({ keepUntil }, NAMESPACE))
  await elapse(RETENTION_MS)
  const backup = await fleet.server.storage.read()

  await revert(database)
  await database.apply()
  await expectRunning(database, 'm1: old')
  await stop(database)
  await fleet.skipDays(8)
  fleet.restoreServer(backup)
  await expectUnknownData(database)
  await fleet.skipDays(8)
  await elapse(OBSERVATION_MS)
  await revert(database)
  await database.scale(1)
  await expectRunning(database, 'm1: old')
  await expectNoProblem(database)
}

/** The backup was taken after a deletion that the machine had missed, and before the copy was used again. */
async function keepRevertedAfterOutage(operator: Operator): Promise<void> {
  const { admin, fleet } = operator
  const database = new ClaimWorkload(operator)
  await startOnFirstMachine(database)
  await stop(database)
  const { agent } = fleet.host('m1')
  agent.stop()
  await database.deleteClaim()
  await admin.delete(PersistentVolume, (await waitForKeptCopy(database)).metadata.name)
  await elapse(OBSERVATION_MS)
  const backup = await fleet.server.storage.read()

  agent.start()
  await elapse(OBSERVATION_MS)
  await expectNoProblem(database)
  await revert(database)
  await database.scale(1)
  await expectRunning(database, 'm1: old')
  await stop(database)
  fleet.restoreServer(backup)
  await expectUnknownData(database)
  await revert(database)
}

/** The claim in the backup has been deleted since, and a later one of the same name has other data. */
async function followRecreatedClaim(operator: Operator): Promise<void> {
  const { fleet } = operator
  const database = new ClaimWorkload(operator)
  await startOnFirstMachine(database)
  const backup = await fleet.server.storage.read()
  await database.recreateClaim()
  await writeLabel(database, 'new')
  const running = describeProcesses(database)
  fleet.restoreServer(backup)
  await elapse(OBSERVATION_MS)
  await expectRunning(database, ...running)
  await expectNoProblem(database)
}

/** The backup was taken while the claim was being deleted. That deletion must not apply to its successor's data. */
async function keepSuccessorOfDeletedClaim(operator: Operator): Promise<void> {
  const { fleet } = operator
  const database = new ClaimWorkload(operator)
  await startOnFirstMachine(database)
  await database.deleteClaim()
  const backup = await fleet.server.storage.read()
  await database.recreateClaim()
  await writeLabel(database, 'new')
  const running = describeProcesses(database)
  fleet.restoreServer(backup)
  await elapse(OBSERVATION_MS)
  await database.delete()
  const unknown = await expectUnknownData(database)
  await database.apply()
  await elapse(OBSERVATION_MS)
  await expectRunning(database)
  await transfer(database, { copyName: unknown.metadata.name })
  await expectRunning(database, ...running)
}

/** The claim is newer than the backup, and is applied again. */
async function awaitNewerClaim(operator: Operator): Promise<void> {
  const { fleet } = operator
  const backup = await fleet.server.storage.read()
  const database = new ClaimWorkload(operator)
  await startOnFirstMachine(database)
  fleet.restoreServer(backup)
  await expectUnknownData(database)
  await database.apply()
  await elapse(OBSERVATION_MS)
  await expectRunning(database)
  await expectProblem(database)
  await revert(database)
  await expectRunning(database, 'm1: old')
  await expectNoProblem(database)
}

/** The claim is newer than the backup, and the controllers have done nothing for it since its pod started. */
async function revertUnrecordedClaim(operator: Operator): Promise<void> {
  const { fleet } = operator
  const backup = await fleet.server.storage.read()
  const database = new ClaimWorkload(operator)
  await operator.cordon('m2')
  await database.apply()
  await eventually('the start', () => database.tasks.length > 0, 1)
  fleet.controllers.stop()
  await writeLabel(database, 'old')
  fleet.restoreServer(backup)
  await expectUnknownData(database)
  await revert(database)
  await database.apply()
  await expectRunning(database, 'm1: old')
}

/** A script deploys the application again before the machine with its data has reconnected. */
async function applyBeforeReport(operator: Operator): Promise<void> {
  const { fleet } = operator
  const backup = await fleet.server.storage.read()
  const database = new ClaimWorkload(operator)
  await startOnFirstMachine(database)
  await stop(database)
  const { agent } = fleet.host('m1')
  agent.stop()
  fleet.restoreServer(backup)
  await database.apply()
  await database.scale(1)
  await elapse(12_000)
  agent.start()
  await expectUnknownData(database)
  await elapse(OBSERVATION_MS)
  await expectRunning(database)
  await revert(database)
  await expectRunning(database, 'm1: old')
}

async function discardNewerClaim(operator: Operator): Promise<void> {
  const { fleet } = operator
  const backup = await fleet.server.storage.read()
  const database = new ClaimWorkload(operator)
  await startOnFirstMachine(database)
  fleet.restoreServer(backup)
  await expectUnknownData(database)
  await operator.cordon('m1')
  await database.apply()
  await elapse(OBSERVATION_MS)
  // A pod that is placed now could be on the wrong machine for a revert.
  await operator.tenant.delete(Pod, 'db-0', { namespace: NAMESPACE })
  await expectUnschedulable(database)
  fleet.data.ignore(database.name)
  fleet.data.historyOf(database.name).allowedRewinds += 1
  await discard(database, await waitForKeptCopy(database), 'Force')
  await expectRunning(database, 'm2: empty')
  await expectNoProblem(database)
}

/** The machine of the volume in the backup was down while the claim got another one, so nothing links the two. */
async function holdUnawareVolume(operator: Operator): Promise<void> {
  const { fleet } = operator
  const database = new ClaimWorkload(operator)
  await startOnFirstMachine(database)
  const backup = await fleet.server.storage.read()
  fleet.host('m1').powerOff()
  await waitForCurrentCopy(database, 'Unreachable')
  await transfer(database, { empty: true, machineName: 'm2' })
  await expectRunning(database, 'm2: empty')
  await writeLabel(database, 'new')
  fleet.restoreServer(backup)
  await expectUnknownData(database)
  fleet.host('m1').powerOn()
  await elapse(OBSERVATION_MS)
  await expectRunning(database)
  await revert(database)
  await expectRunning(database, 'm2: new')
}

async function reportNewerUnit(operator: Operator): Promise<void> {
  const { fleet } = operator
  const backup = await fleet.server.storage.read()
  const ledger = new UnitWorkload(operator)
  await startOnFirstMachine(ledger)
  await waitForCurrentCopy(ledger, 'Present')
  await elapse(OBSERVATION_MS)
  fleet.restoreServer(backup)
  await expectUnknownData(ledger)
  await ledger.apply()
  await expectRunning(ledger, 'm1: old')
  await expectNoProblem(ledger)
}

/** After the backup, a claim has returned to the volume of its deleted predecessor. */
async function rebindToPredecessor(operator: Operator): Promise<void> {
  const { fleet } = operator
  const database = new ClaimWorkload(operator)
  await startOnFirstMachine(database)
  await database.recreateClaim()
  await awaitConvergence(operator)
  const backup = await fleet.server.storage.read()
  await revert(database)
  await awaitConvergence(operator)
  fleet.restoreServer(backup)
  await elapse(OBSERVATION_MS)
  await expectRunning(database, 'm1: old')
}

/** The Unit is bound elsewhere before the holder in the backup has seen it again. */
async function releaseFromUnawareHolder(operator: Operator): Promise<void> {
  const { fleet, admin } = operator
  const ledger = new UnitWorkload(operator)
  await startOnFirstMachine(ledger)
  const backup = await fleet.server.storage.read()
  await moveAndWrite(ledger)
  // The controllers make these two writes. Making them here decides their race against the agent's watch.
  const { name } = ledger.owner
  const { status } = await admin.get(Unit, name)
  const source = fleet.host('m1').agent
  source.stop()
  fleet.restoreServer(backup)
  fleet.controllers.stop()
  await expectRunning(ledger)
  await admin.patch(Unit, name, { type: 'merge', subresource: 'status', body: { status: { state: status?.state } } })
  await admin.patch(Unit, name, specPatch({ machineName: 'm2' }))
  source.start()
  fleet.controllers.start(5_000)
  await awaitConvergence(operator, OBSERVATION_MS)
}

/** The backup was taken during the switchover of a move, and the Unit has been reverted to its source since. */
async function repeatSwitchover(operator: Operator): Promise<void> {
  const { fleet, admin } = operator
  const ledger = new UnitWorkload(operator)
  await startOnFirstMachine(ledger)
  const name = await startTransfer(ledger, { machineName: 'm2' })
  await eventually('the state on m2', () => fleet.host('m2').disk.find(`/var/lib/${ledger.stateDirectory}`), 1)
  fleet.controllers.stop()
  const readMove = () => admin.get(VolumeTransfer, name, { namespace: ledger.owner.namespace })
  await eventually('the report of m2', async () => hasInstalledState(await readMove()))
  const backup = await fleet.server.storage.read()

  fleet.controllers.start()
  await awaitConvergence(operator)
  await revert(ledger)
  await writeLabel(ledger, 'reverted')
  fleet.restoreServer(backup)
  await elapse(OBSERVATION_MS)
  await expectRunning(ledger, 'm1: reverted')
  await expectNoProblem(ledger)
}

/** The backup was taken while the machine with the data was down. */
async function reviveMachine(operator: Operator): Promise<void> {
  const { fleet } = operator
  const database = new ClaimWorkload(operator)
  await startOnFirstMachine(database)
  fleet.host('m1').powerOff()
  await waitForCurrentCopy(database, 'Unreachable')
  const backup = await fleet.server.storage.read()
  fleet.host('m1').powerOn()
  await waitForCurrentCopy(database, 'Present')
  await elapse(OBSERVATION_MS)
  fleet.restoreServer(backup)
  await elapse(OBSERVATION_MS)
  await waitForCurrentCopy(database, 'Present')
}

export const RESTORED_SERVER_SCENARIOS: readonly Scenario[] = [
  { name: 'restored-server/reverted-claim', play: keepRevertedClaim },
  { name: 'restored-server/missed-deletion', play: keepRevertedAfterOutage },
  { name: 'restored-server/recreated-claim', play: followRecreatedClaim },
  { name: 'restored-server/terminating-claim', play: keepSuccessorOfDeletedClaim },
  { name: 'restored-server/newer-claim', play: awaitNewerClaim },
  { name: 'restored-server/unrecorded-claim', play: revertUnrecordedClaim },
  { name: 'restored-server/early-apply', play: applyBeforeReport },
  { name: 'restored-server/discarded-claim', play: discardNewerClaim },
  { name: 'restored-server/newer-unit', play: reportNewerUnit },
  { name: 'restored-server/unaware-volume', play: holdUnawareVolume },
  { name: 'restored-server/unready-machine', play: reviveMachine },
  { name: 'restored-server/predecessor', play: rebindToPredecessor },
  { name: 'restored-server/unaware-holder', play: releaseFromUnawareHolder },
  { name: 'restored-server/switchover', play: repeatSwitchover },
]
