/** Sets aside the state of Units that have left this machine, and reports to their transfers whether it is still there. */
import { join } from 'node:path'
import { UNIT_BACKUP_NAMESPACE } from '../../crds/backup/volume-backup.ts'
import {
  hasInstalledState,
  isFinished,
  replacedStateMachine,
  replacedStateSuffix,
  VolumeTransfer,
} from '../../crds/machine/volume-transfer.ts'
import { forEachConcurrently } from '../../lib/async/concurrently.ts'
import { createInformer, type Informer } from '../../lib/client/informer.ts'
import { createController, createTrigger, DONE, type Reconcile } from '../../lib/controller/controller.ts'
import { group, type Runnable } from '../../lib/controller/runnable.ts'
import { STATE_ROOT, stateDirectories } from '../../lib/domain/backups/state-directories.ts'
import { ignoreErrno } from '../../lib/util/errors.ts'
import { statIfExists } from '../pods/volumes/host-path.ts'
import { findSetAside, listSetAside, type Rename, renameAll, resolveStatePath } from './state-paths.ts'
import { type ReceiverOptions, readUnits, reportProgress } from './work.ts'

type Transfer = Readonly<VolumeTransfer>

interface Context extends ReceiverOptions {
  readonly transfers: Informer<VolumeTransfer>
  readonly signal: AbortSignal
}

export function createReplacedState(options: ReceiverOptions): Runnable {
  const { client, machineName, stateCopies, log } = options
  const transfers = createInformer({ client, kind: VolumeTransfer, namespace: UNIT_BACKUP_NAMESPACE, log })
  const isKeptHere = (transfer: Transfer): boolean =>
    transfer.spec.unitName !== undefined && replacedStateMachine(transfer) === machineName
  const reconcile: Reconcile = async (_, { signal }) => {
    const context = { ...options, transfers, signal }
    await forEachConcurrently(transfers.list().filter(isKeptHere), 1, (transfer) => syncTransfer(transfer, context))
    return DONE
  }
  const controller = createController({ name: 'replaced state', reconcile, log })
  const trigger = createTrigger('unit transfer changes', [transfers, stateCopies], () => controller.enqueue('all'))
  return group('replaced state', [transfers, controller, trigger])
}

async function syncTransfer(transfer: Transfer, context: Context): Promise<void> {
  const { phase, progress, sourceMachine } = transfer.status ?? {}
  if (progress?.replacedState === 'Absent' || isBeingReverted(transfer, context)) return
  const isHandedOver = sourceMachine && hasInstalledState(transfer) && progress?.replacedState === undefined
  if (!isHandedOver && phase !== 'Succeeded') return

  const work = { ...context, transfer }
  // A transfer of release 0.3.0 does not list its directories.
  const names = transfer.status?.stateDirectories ?? (await readUnits(work)).flatMap(stateDirectories)
  const suffix = replacedStateSuffix(transfer)
  if (isHandedOver) await context.stateCopies.rename(await readUnits(work), () => setAside(names, suffix))
  const kept = await listSetAside(names, suffix)
  const replacedState = kept.length > 0 ? 'Kept' : 'Absent'
  if (replacedState !== progress?.replacedState) await reportProgress(work, { replacedState })
}

/** A revert that fails renames the state back. */
function isBeingReverted({ metadata, spec }: Transfer, { transfers }: Context): boolean {
  return transfers
    .list()
    .filter((other) => other.metadata.uid !== metadata.uid && !isFinished(other))
    .some(
      (other) =>
        other.spec.revertTransferName === metadata.name ||
        (other.spec.copyName && other.spec.unitName === spec.unitName),
    )
}

/** If one of the directories is a mount point, all of them stay in place. */
async function setAside(names: readonly string[], suffix: string): Promise<void> {
  const renames: Rename[] = []
  for (const name of names) {
    if (await findSetAside(name, suffix)) continue
    const path = await resolveStatePath(join(STATE_ROOT, name))
    if (await statIfExists(path)) renames.push({ from: path, to: path + suffix })
  }
  await renameAll(renames).catch(ignoreErrno('EBUSY'))
}
