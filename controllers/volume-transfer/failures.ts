/** The reasons to refuse or fail a transfer that claims and Units have in common. Pure. */
import type { VolumeBackup } from '../../crds/backup/volume-backup.ts'
import { isFinished, REQUIRED_VERSIONS, transferOperation } from '../../crds/machine/volume-transfer.ts'
import {
  describeUnusable,
  findMemberUids,
  findReverted,
  hasReadyMachine,
  type Members,
  type Observed,
  phaseAgeMs,
  type Transfer,
} from './observed.ts'

const AGENT_TIMEOUT_MS = 30_000
const ABILITIES: Readonly<Record<string, string>> = { Import: 'import files', Reset: 'reset data' }
export const CANCELED = 'it was canceled'

/** Why a new transfer cannot succeed. */
export function findRefusal(transfer: Transfer, observed: Observed): string | undefined {
  const { backupName, revertTransferName } = transfer.spec
  if (transfer.metadata.deletionTimestamp) return CANCELED
  const rival = observed.transfers.find(
    (other) => !isFinished(other) && hasSameTarget(transfer, other) && findMemberUids(other, observed),
  )
  if (rival) return describeRival(rival)
  if (backupName) return findBackupRefusal(transfer, observed.getBackup(backupName), observed)
  return revertTransferName ? findRevertRefusal(transfer, findReverted(transfer, observed)) : undefined
}

export function describeRival({ metadata }: Transfer): string {
  return `volumetransfer/${metadata.name} is in progress; wait for it, or delete it to cancel it`
}

function hasSameTarget({ spec }: Transfer, other: Transfer): boolean {
  if (spec.unitName === undefined) return other.spec.claimName === spec.claimName
  return (other.status?.units ?? [other.spec.unitName]).includes(spec.unitName)
}

function findBackupRefusal(
  { spec: { backupName, claimName, unitName } }: Transfer,
  backup: Readonly<VolumeBackup> | undefined,
  observed: Observed,
): string | undefined {
  if (backup?.status?.phase !== 'Completed') return `there is no completed backup ${backupName} in this namespace`
  const { kind, name, namespace } = backup.spec.source
  if (namespace)
    return `${backupName} belongs to a deleted namespace; run: flotilla volume restore pvc/${name} -n ${namespace}`
  if (backup.status.method === 'Dump') {
    const isOriginal = kind === 'PersistentVolumeClaim' && name === claimName
    if (!unitName && !isOriginal && !observed.getClaim(claimName)) return undefined
    return `${backupName} is a dump, which cannot replace the files; restore it into a new claim with --as`
  }
  const expectedKind = unitName ? 'Unit' : 'PersistentVolumeClaim'
  return kind === expectedKind ? undefined : `${backupName} is a backup of the ${kind} ${name}`
}

function findRevertRefusal(transfer: Transfer, reverted: Transfer | undefined): string | undefined {
  const label = `volumetransfer/${transfer.spec.revertTransferName}`
  if (reverted === undefined) return `${label} does not exist in this namespace`
  if (!hasSameTarget(transfer, reverted)) return `${label} is a transfer of another volume`
  if (reverted.status?.hasReplacedData && !reverted.spec.discardReplaced) return undefined
  return `${label} keeps no replaced data; restore a backup instead`
}

/** Why the machines cannot complete a transfer that has been admitted. */
export function findMachineFailure(transfer: Transfer, observed: Observed): string | undefined {
  const { machineName, sourceMachine, progress } = transfer.status ?? {}
  const operation = transferOperation(transfer)
  // An agent that does not know copyName takes the transfer for a move. That field is as old as resets.
  const requiredVersion = REQUIRED_VERSIONS[transfer.spec.copyName ? 'Reset' : operation]
  if (progress && (progress.version ?? 0) < requiredVersion) {
    const ability = ABILITIES[operation] ?? 'check the data'
    return `the agent on ${machineName} is too old to ${ability}; upgrade Flotilla there, then try again`
  }
  if (progress?.error) return `${machineName}: ${progress.error}`
  const lost = [machineName, sourceMachine].find((name) => name && !hasReadyMachine(name, observed))
  if (lost) return `machine ${lost} ${describeUnusable(lost, observed)}`
  if (progress === undefined && phaseAgeMs(transfer, observed) > AGENT_TIMEOUT_MS)
    return `the agent on ${machineName} has not started to copy; upgrade it if it is older than the server`
  if (operation === 'Move' && progress?.completed === 'Finishing' && !progress.compared)
    return `the agent on ${machineName} has not compared the copy; upgrade Flotilla there, then try again`
  return undefined
}

/** The first failure among the members. In a group, it names the claim, because all members report it. */
export function findMemberFailure(
  members: Members,
  findFailure: (member: Transfer) => string | undefined,
): string | undefined {
  for (const member of members) {
    const failure = findFailure(member)
    if (failure) return members.length > 1 ? `pvc/${member.spec.claimName}: ${failure}` : failure
  }
  return undefined
}
