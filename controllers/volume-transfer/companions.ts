/** Decides which other claims a transfer must include, so that the application's data stays consistent. Pure. */

import { findReceiverName, isBackupOf } from '../../crds/backup/replica-backups.ts'
import { completedBackups, sourceKey } from '../../crds/backup/volume-backup.ts'
import { SEPARATION } from '../../crds/keys/volumes.ts'
import { directoryMachine } from '../../crds/machine/volume-directories.ts'
import { transferOperation, transferTarget } from '../../crds/machine/volume-transfer.ts'
import { findSetMember } from '../../lib/domain/backups/backup-set.ts'
import { findApplication } from './application.ts'
import { findContemporaries, findKeptVolume, findRevertedVolume } from './kept-volumes.ts'
import {
  boundVolume,
  type Companion,
  findTransfer,
  isGone,
  type Observed,
  type Transfer,
  type Volume,
} from './observed.ts'
import { addReplicas, replacesReplicas } from './replicas.ts'

export function listCompanions(transfer: Transfer, observed: Observed): Companion[] {
  const planners = { Move: planMoves, Restore: planRestores, Revert: planReverts, Reset: planResets, Import: () => [] }
  const request = transfer.spec.group && findTransfer(transfer.spec.group.name, observed)
  // The request alone decides which claims of the other replicas are emptied.
  if (transfer.spec.empty && request && replacesReplicas(request, observed)) return []
  const planned = planners[transferOperation(transfer)](transfer, observed)
  const companions = planned.filter(({ spec }) => spec.claimName !== transfer.spec.claimName)
  return replacesReplicas(transfer, observed) ? addReplicas(transfer, companions, observed) : companions
}

/** A volume that cannot move refuses the placement, unless its data is gone. */
function planMoves(move: Transfer, observed: Observed): Companion[] {
  const inherited = move.metadata.annotations?.[SEPARATION] ? { discardReplaced: move.spec.discardReplaced } : {}
  return listBoundClaims(move, observed)
    .filter(({ volume }) => directoryMachine(volume) !== undefined && !isGone(volume, observed))
    .map(({ claimName }) => ({ spec: { claimName, machineName: move.spec.machineName, ...inherited } }))
}

/** A restore into another claim leaves the application unchanged. */
function planRestores(restore: Transfer, observed: Observed): Companion[] {
  const { backupName, machineName, allowPartial } = restore.spec
  const backup = observed.getBackup(backupName)
  const target = transferTarget(restore)
  if (backup === undefined || !isBackupOf(backup, target)) return []
  return (backup.status?.setMembers ?? []).map((savedName) => {
    const claimName = findReceiverName(savedName, backup, target.name)
    const history = completedBackups(observed.listBackups(), { ...target, name: savedName })
    const member = findSetMember(history, backup)
    const missing = `the backup of pvc/${claimName} from the same instant is missing; choose another backup, or restore this one into a new claim`
    const spec = { claimName, backupName: member?.metadata.name, machineName, allowPartial }
    return { spec, obstacle: member ? undefined : missing }
  })
}

function planReverts(revert: Transfer, observed: Observed): Companion[] {
  const reverted = findRevertedVolume(revert, observed)
  if (reverted === undefined) return []
  return findContemporaries(reverted, observed)
    .filter(({ claimName, volumeName }) => boundVolume(claimName, observed)?.metadata.name !== volumeName)
    .map(({ claimName, volumeName }) => {
      const volume = findKeptVolume(volumeName, observed)
      // Naming the transfer also works for an NFS volume, which has no DataCopy, and with the agents of release 0.4.0.
      const replacer = findTransfer(volume?.spec.claimRef?.uid, observed)
      const canNameTransfer = replacer?.status?.hasReplacedData && observed.getClaim(claimName)
      const source = canNameTransfer ? { revertTransferName: replacer.metadata.name } : { copyName: volumeName }
      const discarded = `pvc/${claimName} was switched at the same time; its replaced data is no longer kept, so restore a backup instead`
      return { spec: { claimName, ...source }, obstacle: volume ? undefined : discarded }
    })
}

/** Only the user can decide whether a claim that still has its data is emptied too, or stays beside an empty one. */
function planResets(reset: Transfer, observed: Observed): Companion[] {
  const claims = listBoundClaims(reset, observed)
  const target = transferTarget(reset)
  const names = new Set([target.name, ...claims.map(({ claimName }) => claimName)])
  const all = [...names].map((name) => sourceKey({ ...target, name })).join(' ')
  const advice = `to empty all claims, run "flotilla volume reset ${all}"; to empty only this one, add --only`
  return claims.map(({ claimName, volume }) => ({
    spec: { claimName, empty: true, machineName: reset.spec.machineName },
    obstacle: isGone(volume, observed) ? undefined : `its pods also use pvc/${claimName}, which has data; ${advice}`,
  }))
}

function listBoundClaims({ spec }: Transfer, observed: Observed): { claimName: string; volume: Volume }[] {
  return findApplication([spec.claimName ?? ''], observed).claimNames.flatMap((claimName) => {
    const volume = boundVolume(claimName, observed)
    return volume ? { claimName, volume } : []
  })
}
