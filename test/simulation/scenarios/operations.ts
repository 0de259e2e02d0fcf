/** The operations from which a random run draws. Each ends its own faults, and may be refused by the product. */

import { REPOSITORY_NAME } from '../../../crds/backup/backup-repository.ts'
import { completedBackups } from '../../../crds/backup/volume-backup.ts'
import { BackupRepository, Machine, PersistentVolumeClaim, VolumeBackup, VolumeTransfer } from '../../../crds/index.ts'
import { ignoreApiError } from '../../../lib/client/api-error.ts'
import { type Copy, isKept, isUnknownData } from '../../../lib/domain/data-copies/copies.ts'
import { findRevertObstacle } from '../../../lib/domain/data-copies/revert.ts'
import { MACHINE_NAMES } from '../fleet/fleet.ts'
import type { Application, Operator } from '../operator/operator.ts'
import { type ClaimWorkload, type Stateful, UnitWorkload } from '../operator/stateful.ts'
import { requestRestart, type UnitSet, type WebDeployment } from '../operator/stateless.ts'
import { specPatch } from '../operator/user.ts'
import {
  attemptTransfer,
  backUp,
  discard,
  expire,
  findDirectory,
  listRecords,
  startTransfer,
} from '../operator/volumes.ts'
import { eventually, poll } from '../operator/waits.ts'
import { elapse, kernel } from '../runtime/kernel.ts'
import { expectProblem } from './reports.ts'

/** The subjects that the seed has chosen for one step. */
export interface Step {
  readonly operator: Operator
  readonly machine: string
  readonly workload: Application
  readonly stateful: Stateful
  readonly database: ClaimWorkload
  readonly web: WebDeployment
  readonly set: UnitSet
}

export type Operations = Readonly<Record<string, (step: Step) => Promise<unknown>>>

const DRAIN_TIMEOUT_MS = 40_000
export const REJOIN_MS = 40_000

export function pause(limitMs: number): Promise<void> {
  return elapse(kernel.random.below(limitMs))
}

/** Creates a kept copy first, if there is none. */
async function withKeptCopy(stateful: Stateful, use: (copy: Copy) => Promise<unknown>): Promise<void> {
  const listKept = async (): Promise<Copy[]> => (await listRecords(stateful)).filter(isKept)
  if ((await listKept()).length === 0) await attemptTransfer(stateful, { machineName: pickTarget(stateful) })
  const kept = await listKept()
  if (kept.length > 0) await use(kernel.random.pick(kept)).catch(ignoreApiError(404))
}

/** Resolves with the name of its volume. */
async function deleteStoppedClaim(database: ClaimWorkload): Promise<string> {
  const { user, name, owner } = database
  const read = () => user.get(PersistentVolumeClaim, name, { namespace: owner.namespace }).catch(ignoreApiError(404))
  await database.scale(0)
  await eventually(`the end of ${name}`, () => database.tasks.length === 0)
  await pause(3_000)
  const claim = await read()
  await database.deleteClaim()
  await eventually(`the deletion of ${name}`, async () => (await read())?.metadata.uid !== claim?.metadata.uid)
  return claim?.spec.volumeName ?? 'none'
}

function pickTarget({ tasks }: Stateful): string {
  return kernel.random.pick(MACHINE_NAMES.filter((name) => name !== tasks[0]?.host.name))
}

export const WORKLOAD_OPERATIONS: Operations = {
  'roll out': ({ workload }) => workload.rollOut(),
  restart: ({ set }) => requestRestart(set).catch(ignoreApiError(409)),
  evict: ({ web }) => web.evictAll(),
  async 'delete and recreate'({ operator, workload }) {
    await workload.delete()
    await pause(3_000)
    // A Unit starts over if both it and the machine with its state were deleted. That state must still not be erased.
    const { data } = operator.fleet
    const isOnRemovedMachine = data
      .listCopies(workload.name)
      .some(({ host }) => operator.removedMachines.has(host.name))
    if (workload instanceof UnitWorkload && isOnRemovedMachine) data.historyOf(workload.name).allowedRewinds += 1
    await workload.apply()
  },
  async 'stop and start'({ stateful }) {
    await stateful.scale(0)
    await pause(3_000)
    await stateful.scale(1)
  },
  'recreate a claim in use': ({ database }) => database.recreateClaim(),
  async 'recreate a stopped claim'({ database }) {
    await deleteStoppedClaim(database)
    database.operator.fleet.data.historyOf(database.name).allowedRewinds += 1
    await database.scale(1)
  },
  async 'delete a stopped claim and revert'({ database }) {
    const volumeName = await deleteStoppedClaim(database)
    const isRevertible = (copy: Copy): boolean => copy.metadata.name === volumeName && !findRevertObstacle(copy)
    await poll(async () => (await listRecords(database)).some(isRevertible), DRAIN_TIMEOUT_MS)
    await pause(3_000)
    const { phase } = await attemptTransfer(database, { copyName: volumeName })
    if (phase === 'Failed') database.operator.fleet.data.historyOf(database.name).allowedRewinds += 1
    await database.scale(1)
  },
  move: ({ stateful }) => attemptTransfer(stateful, { machineName: pickTarget(stateful) }),
  async 'cancel a move'({ stateful }) {
    const name = await startTransfer(stateful, { machineName: pickTarget(stateful) })
    await pause(3_000)
    await stateful.user.delete(VolumeTransfer, name, { namespace: stateful.owner.namespace })
  },
  async 'back up and restore'({ stateful }) {
    await backUp(stateful)
    const { items } = await stateful.user.list(VolumeBackup, { namespace: stateful.owner.namespace })
    const backups = completedBackups(items, stateful.owner)
    if (backups.length > 0) await attemptTransfer(stateful, { backupName: kernel.random.pick(backups).metadata.name })
  },
  reset: ({ stateful }) => attemptTransfer(stateful, { empty: true }),
  revert: ({ stateful }) =>
    withKeptCopy(stateful, (copy) => attemptTransfer(stateful, { copyName: copy.metadata.name })),
  discard: ({ stateful }) => withKeptCopy(stateful, (copy) => discard(stateful, copy, 'IfSafe')),
  'expire a copy': ({ stateful }) =>
    withKeptCopy(stateful, (copy) => expire(stateful, copy).catch(ignoreApiError(403))),
}

export const MACHINE_OPERATIONS: Operations = {
  async drain({ operator, machine }) {
    await operator.drain(machine)
    await pause(10_000)
    await operator.uncordon(machine)
  },
  async 'drain with volumes'({ operator, machine }) {
    await operator.requestDrain(machine, { moveVolumes: true }, DRAIN_TIMEOUT_MS)
    await operator.uncordon(machine)
  },
  async 'power off'({ operator, machine }) {
    const host = operator.fleet.host(machine)
    host.powerOff()
    await pause(30_000)
    host.powerOn()
  },
  async partition({ operator, machine }) {
    operator.fleet.partition(machine)
    await pause(30_000)
    operator.fleet.reconnect(machine)
  },
  async 'remove and rejoin'({ operator, machine }) {
    operator.fleet.host(machine).powerOff()
    await pause(12_000)
    operator.removedMachines.add(machine)
    await operator.admin.delete(Machine, machine)
    await eventually(
      `the removal of ${machine}`,
      async () => !(await operator.admin.get(Machine, machine).catch(ignoreApiError(404))),
    )
    await pause(10_000)
    await operator.join(machine)
  },
}

/** After a restore of the server, the operator enables backups again and applies the current manifests. */
export async function recover(operator: Operator, database: ClaimWorkload): Promise<void> {
  await elapse(25_000)
  // The backup may have been taken while a machine was removed or drained.
  for (const name of MACHINE_NAMES) {
    await operator.join(name)
    await operator.uncordon(name)
  }
  // A machine can report its data only once it is back.
  await elapse(REJOIN_MS)
  const { name, owner, user } = database
  const claim = await user.get(PersistentVolumeClaim, name, { namespace: owner.namespace }).catch(ignoreApiError(404))
  if (claim?.metadata.deletionTimestamp) await database.recreateClaim()
  await operator.admin.patch(BackupRepository, REPOSITORY_NAME, specPatch({ readOnly: false }))
  for (const workload of operator.workloads) await workload.apply()
  await elapse(30_000)
  await resolveUnknownData(database)
}

/**
 * A machine can have data of which the server has no history, as after a restore of the server or the return of a removed
 * machine. That holds the claim at its next start, and must be a problem until then. Its advice must not rewind the claim.
 */
export async function resolveUnknownData(database: ClaimWorkload): Promise<void> {
  const unknown = (await listRecords(database)).filter(isUnknownData)
  if (unknown.length === 0) return
  await expectProblem(database)
  const [task] = database.tasks
  const wanted = task ? unknown.find((copy) => findDirectory(database, copy) === task.directory) : unknown[0]
  for (const copy of unknown) if (copy !== wanted) await discard(database, copy, 'Force')
  if (wanted) await startTransfer(database, { copyName: wanted.metadata.name })
}
