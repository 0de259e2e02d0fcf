/**
 * Manages the Unit state that transfers have replaced on this machine: sets the source of a move aside, deletes state
 * that is discarded or has expired, and reports whether it is still there.
 */
import { rm } from 'node:fs/promises'
import { join } from 'node:path'
import { STATE_ROOT, stateDirectories } from '../../crds/backup/state-directories.ts'
import { UNIT_BACKUP_NAMESPACE } from '../../crds/backup/volume-backup.ts'
import { Machine } from '../../crds/machine/machine.ts'
import {
  isFinished,
  replacedStateMachine,
  replacedStateSuffix,
  SOURCE_RETENTION_MS,
  transferOperation,
  VolumeTransfer,
} from '../../crds/machine/volume-transfer.ts'
import { Unit } from '../../crds/unit/unit.ts'
import { ignoreApiError } from '../../lib/client/api-error.ts'
import { createInformer, type Informer, keyOf } from '../../lib/client/informer.ts'
import { createController, createTrigger, type Reconcile } from '../../lib/controller/controller.ts'
import { group, type Runnable } from '../../lib/controller/runnable.ts'
import { ignoreErrno } from '../../lib/util/errors.ts'
import { isMachineReady } from '../../lib/workloads/machine-state.ts'
import { type ObjectCache, openObjectCache } from '../object-cache.ts'
import { statIfExists } from '../pods/volumes/host-path.ts'
import { findSetAside, listSetAside, type Rename, renameAll, resolveStatePath } from './state-paths.ts'
import { REMOVAL_TIMEOUT_MS, type ReceiverOptions, reportProgress } from './work.ts'

type Transfer = Readonly<VolumeTransfer>

interface Context extends ReceiverOptions {
  readonly transfers: Informer<VolumeTransfer>
  /** The moves whose source is kept here, so that it also expires if the object is deleted. */
  readonly moves: ObjectCache<VolumeTransfer>
  readonly signal: AbortSignal
}

const CHECK_MS = 600_000
/** A directory is renamed before it is deleted, so that a revert never finds a part of it. */
const DISCARDED = '.discarded'

export function createReplacedState(options: ReceiverOptions): Runnable {
  const { client, dataDir, machineName, log } = options
  const transfers = createInformer({ client, kind: VolumeTransfer, namespace: UNIT_BACKUP_NAMESPACE, log })
  const moves = openObjectCache<VolumeTransfer>(dataDir, VolumeTransfer.kind)
  const isKeptHere = (transfer: Transfer): boolean =>
    transfer.spec.unitName !== undefined && replacedStateMachine(transfer) === machineName
  const reconcile: Reconcile = async (_, { signal }) => {
    const context = { ...options, transfers, moves, signal }
    await expireSources(context)
    for (const key of transfers.list().filter(isKeptHere).map(keyOf)) {
      // Deleting state takes time, so each transfer is read when its turn comes.
      const transfer = transfers.get(key)
      if (transfer) await syncTransfer(transfer, context)
    }
    return { requeueAfterMs: CHECK_MS }
  }
  const controller = createController({ name: 'replaced state', reconcile, timeoutMs: REMOVAL_TIMEOUT_MS, log })
  const trigger = createTrigger('unit transfer changes', [transfers], () => controller.enqueue('all'))
  return group('replaced state', [transfers, controller, trigger])
}

async function syncTransfer(transfer: Transfer, context: Context): Promise<void> {
  const { phase, progress } = transfer.status ?? {}
  if (progress?.replacedState === 'Absent' || isBeingReverted(transfer, context)) return
  const isHandedOver = phase === 'Switching' && progress?.completed === phase && progress.replacedState === undefined
  if (!isHandedOver && phase !== 'Succeeded') return

  const names = await listDirectories(transfer, context)
  const suffix = replacedStateSuffix(transfer)
  if (isHandedOver) {
    if (transferOperation(transfer) === 'Move') await context.moves.save([transfer])
    await setAside(names, suffix)
  } else if (transfer.spec.discardReplaced) {
    await discard(names, suffix)
  }
  const kept = await listSetAside(names, suffix)
  const replacedState = kept.length > 0 ? 'Kept' : 'Absent'
  if (replacedState !== progress?.replacedState) await reportProgress({ ...context, transfer }, { replacedState })
}

function isBeingReverted({ metadata }: Transfer, { transfers }: Context): boolean {
  return transfers.list().some((other) => other.spec.revertTransferName === metadata.name && !isFinished(other))
}

/** A transfer of release 0.3.0 does not list its directories. */
async function listDirectories({ spec, status }: Transfer, { client, signal }: Context): Promise<string[]> {
  if (status?.stateDirectories) return status.stateDirectories
  const unit = await client.get(Unit, spec.unitName ?? '', { signal }).catch(ignoreApiError(404))
  return unit ? stateDirectories(unit) : []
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

async function discard(names: readonly string[], suffix: string): Promise<void> {
  const kept = await listSetAside(names, suffix)
  await renameAll(kept.map((path) => ({ from: path, to: path + DISCARDED })))
  for (const path of await listSetAside(names, suffix + DISCARDED)) await rm(path, { recursive: true, force: true })
}

/** While the target of a move is not ready or has been removed, the source may be the only copy. */
async function expireSources(context: Context): Promise<void> {
  const { client, moves, log, signal } = context
  const stored = await moves.load((file, err) => log.error({ file, err }, 'skipping unreadable cached object'))
  for (const [uid, move] of stored) {
    const { phaseTime = '', machineName = '', stateDirectories: names = [] } = move.status ?? {}
    const isDue = Date.now() - Date.parse(phaseTime) > SOURCE_RETENTION_MS
    if (!isDue) continue
    const target = await client.get(Machine, machineName, { signal }).catch(ignoreApiError(404))
    if (target === undefined || !isMachineReady(target) || isBeingReverted(move, context)) continue
    await discard(names, replacedStateSuffix(move))
    await moves.remove([uid])
  }
}
