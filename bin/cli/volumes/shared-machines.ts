/** The warnings for a restore that had to put several replicas on one machine. Pure. */
import { claimOrdinal } from '../../../crds/backup/replica-backups.ts'
import { sourceKey } from '../../../crds/backup/source-key.ts'
import { transferTarget, type VolumeTransfer } from '../../../crds/machine/volume-transfer.ts'
import { groupBy } from '../../../lib/util/group-by.ts'

/** The lowest ordinal on each machine stays, because its pod is normally scheduled first. */
export function describeSharedMachines(transfers: readonly VolumeTransfer[]): string[] {
  const areReplicas = transfers.some(({ status }) => status?.memberMachines !== undefined)
  if (!areReplicas) return []
  const sorted = transfers.toSorted((a, b) => ordinalOf(a) - ordinalOf(b))
  // A move takes the member's other claims along, so one claim stands for all.
  const members = [...groupBy(sorted, ordinalOf).values()].flatMap(([first]) => first ?? [])
  return [...groupBy(members, ({ status }) => status?.machineName)].flatMap(([machineName, sharing]) => {
    const [staying, ...surplus] = sharing.map(transferTarget).map(sourceKey)
    return surplus.map(
      (key) =>
        `${staying} and ${key} are both on ${machineName}; once a machine without a member is ready, ` +
        `a Pending member moves there automatically; if both are running, run "flotilla volume move ${key}"`,
    )
  })
}

function ordinalOf({ spec }: VolumeTransfer): number {
  return claimOrdinal(spec.claimName ?? '') ?? 0
}
