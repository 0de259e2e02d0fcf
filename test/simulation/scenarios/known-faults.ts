/**
 * Faults that the product still has. Each scenario passes only while its fault exists. With the fix, move the scenario
 * to `copies.ts` without `expected`, and remove any exemption from `exemptions.ts`.
 */
import { DataCopy, Unit } from '../../../crds/index.ts'
import { awaitConvergence } from '../invariants/convergence.ts'
import { NAMESPACE } from '../operator/manifests.ts'
import type { Operator } from '../operator/operator.ts'
import { ClaimWorkload, UnitWorkload } from '../operator/stateful.ts'
import { specPatch } from '../operator/user.ts'
import { revert, waitForKeptCopy } from '../operator/volumes.ts'
import { elapse } from '../runtime/kernel.ts'
import { expectRunning, moveAndWrite, startOnFirstMachine, writeLabel } from './contents.ts'
import type { Scenario } from './scenario.ts'

const RETENTION_MS = 10_000
const OBSERVATION_MS = 30_000

export const RECREATED_CLAIM = 'known-fault/restored-server-starts-deleted-claim'
export const UNLINKED_SUCCESSOR = 'known-fault/restored-server-does-not-rebind-claim'
export const UNAWARE_HOLDER = 'known-fault/restored-server-awaits-unaware-holder'

/** The backup shows a kept copy that has expired by the time of the restore, although it is in use again. */
async function eraseRevertedClaim(operator: Operator): Promise<void> {
  const { fleet, tenant } = operator
  const database = new ClaimWorkload(operator)
  await startOnFirstMachine(database)
  await database.deleteClaim()
  await database.delete()
  const kept = await waitForKeptCopy(database)
  const keepUntil = new Date(Date.now() + RETENTION_MS).toISOString()
  await tenant.patch(DataCopy, kept.metadata.name, specPatch({ keepUntil }, NAMESPACE))
  const backup = await fleet.server.storage.read()

  await revert(database)
  await database.apply()
  await expectRunning(database, 'm1: old')
  await elapse(RETENTION_MS)
  fleet.restoreServer(backup)
  database.replicas = 0
  await elapse(OBSERVATION_MS)
}

/** Nothing links the volume in the backup to that of a later claim with the same name. */
async function startDeletedClaim(operator: Operator): Promise<void> {
  const { fleet } = operator
  const database = new ClaimWorkload(operator)
  await startOnFirstMachine(database)
  const backup = await fleet.server.storage.read()
  await database.recreateClaim()
  await writeLabel(database, 'new')
  fleet.restoreServer(backup)
  await elapse(OBSERVATION_MS)
}

/** After the backup, a claim has returned to the volume of its deleted predecessor, which the binder does not accept. */
async function refuseRebinding(operator: Operator): Promise<void> {
  const { fleet } = operator
  const database = new ClaimWorkload(operator)
  await startOnFirstMachine(database)
  await database.recreateClaim()
  await awaitConvergence(operator)
  const backup = await fleet.server.storage.read()
  await revert(database)
  await awaitConvergence(operator)
  fleet.restoreServer(backup)
  await expectRunning(database)
  await awaitConvergence(operator, OBSERVATION_MS)
}

/** The Unit is bound elsewhere before the holder in the backup has seen it again, so that machine never releases it. */
async function awaitUnawareHolder(operator: Operator): Promise<void> {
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

export const KNOWN_FAULTS: readonly Scenario[] = [
  { name: 'known-fault/restored-server-erases-reverted-claim', expected: [/^erased: db /], play: eraseRevertedClaim },
  { name: RECREATED_CLAIM, expected: [/^stale: db .* starts at row/], play: startDeletedClaim },
  { name: UNLINKED_SUCCESSOR, expected: [/^convergence: db .* has none$/], play: refuseRebinding },
  { name: UNAWARE_HOLDER, expected: [/^convergence: ledger .* has none$/], play: awaitUnawareHolder },
]
