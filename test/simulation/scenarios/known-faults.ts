/**
 * Faults that the product still has. Each scenario passes only while its fault exists. With the fix, move the scenario
 * to `copies.ts` without `expected`, and remove any exemption from `random.ts`.
 */
import { DataCopy } from '../../../crds/index.ts'
import { NAMESPACE } from '../operator/manifests.ts'
import type { Operator } from '../operator/operator.ts'
import { ClaimWorkload } from '../operator/stateful.ts'
import { specPatch } from '../operator/user.ts'
import { revert, waitForKeptCopy } from '../operator/volumes.ts'
import { elapse } from '../runtime/kernel.ts'
import { expectRunning, startOnFirstMachine, writeLabel } from './contents.ts'
import type { Scenario } from './scenario.ts'

const RETENTION_MS = 10_000
const OBSERVATION_MS = 30_000

export const RECREATED_CLAIM = 'known-fault/restored-server-starts-deleted-claim'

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

export const KNOWN_FAULTS: readonly Scenario[] = [
  { name: 'known-fault/restored-server-erases-reverted-claim', expected: [/^erased: db /], play: eraseRevertedClaim },
  { name: RECREATED_CLAIM, expected: [/^stale: db .* starts at row/], play: startDeletedClaim },
]
