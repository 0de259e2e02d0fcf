/** The state from which the copies of one claim or Unit are planned, and queries on it. Pure. */
import type { BackupSource } from '../../crds/backup/volume-backup.ts'
import type { Lease, PersistentVolume, PersistentVolumeClaim, Pod, StatefulSet } from '../../crds/kubernetes/index.ts'
import { DATA_COPY_REPORTS, hasAgentFeature, UNDO_PERIODS } from '../../crds/machine/agent-features.ts'
import type { Machine } from '../../crds/machine/machine.ts'
import { isFinished, type VolumeTransfer } from '../../crds/machine/volume-transfer.ts'
import type { Unit } from '../../crds/unit/unit.ts'
import type { Copy } from '../../lib/domain/data-copies/copies.ts'

export type Transfer = Readonly<VolumeTransfer>
export type Volume = Readonly<PersistentVolume>

export interface Observed {
  readonly owner: BackupSource
  /** The namespace in which the records belong. */
  readonly namespace: string
  /** Of the claim's namespace, unless that is missing. */
  readonly namespaceUID?: string | undefined
  /** Newest first. */
  readonly copies: readonly Copy[]
  /** The transfers that affect the owner. */
  readonly transfers: readonly Transfer[]
  readonly machines: readonly Readonly<Machine>[]
  readonly findLease?: (machineName: string) => Readonly<Lease> | undefined
  readonly listSets?: () => readonly Readonly<StatefulSet>[]
  readonly unit?: Readonly<Unit> | undefined
  readonly claim?: Readonly<PersistentVolumeClaim> | undefined
  /** The volumes whose claimRef names the claim. */
  readonly volumes: readonly Volume[]
  /** Whether a volume exists that does not name the claim. */
  readonly isForeignVolume?: (name: string) => boolean
  /** The pods that use the claim. */
  readonly pods: readonly Readonly<Pod>[]
  readonly now: Date
}

export function findMachine(name: string | undefined, { machines }: Observed): Readonly<Machine> | undefined {
  return machines.find(({ metadata }) => metadata.name === name)
}

/** False for a machine with an older agent, and for one that was removed. */
export function reportsCopies(machineName: string | undefined, observed: Observed): boolean {
  const machine = findMachine(machineName, observed)
  return machine !== undefined && hasAgentFeature(machine, DATA_COPY_REPORTS)
}

/**
 * Whether the copy's machine keeps deleted data for an undo period. An older agent erases it at once. A machine that
 * has just joined again may still have the data, so it is presumed to keep it until its agent has reported.
 */
export function hasUndoPeriod({ spec }: Copy, observed: Observed): boolean {
  const machine = findMachine(spec.machineName, observed)
  if (spec.inferred || machine === undefined) return false
  return machine.status?.agentVersion === undefined || hasAgentFeature(machine, UNDO_PERIODS)
}

export function findVolume({ spec }: Copy, { volumes }: Observed): Volume | undefined {
  return volumes.find(({ metadata }) => metadata.name === spec.volumeName)
}

export function findReplacingTransfer({ status }: Copy, { transfers }: Observed): Transfer | undefined {
  return transfers.find(({ metadata }) => metadata.name === status?.replacedBy)
}

export function isBeingTransferred({ transfers }: Observed): boolean {
  return transfers.some((transfer) => !isFinished(transfer))
}
