/** Recognizes the known faults in a random run, in the step that has restored the server, by their causes. */
import { PersistentVolume, Unit } from '../../../crds/index.ts'
import { REPLACED_BY, supersededBy } from '../../../crds/machine/volume-directories.ts'
import type { Fleet } from '../fleet/fleet.ts'
import type { Operator } from '../operator/operator.ts'
import { RECREATED_CLAIM, UNAWARE_HOLDER, UNLINKED_SUCCESSOR } from './known-faults.ts'

/** Whether the Unit waits for its release by a machine that has no record of it. */
function hasUnawareHolder({ metadata, spec, status }: Unit, fleet: Fleet): boolean {
  if (!status?.machineName || status.machineName === spec.machineName) return false
  const { disk, dataDir } = fleet.host(status.machineName)
  return disk.find(`${dataDir}/agent/objects/Unit/${metadata.uid}.json`) === undefined
}

/** Whether the volume's successor belongs to a deleted claim, and was not replaced by a transfer. */
function hasUnlinkedSuccessor(volume: PersistentVolume, all: readonly PersistentVolume[]): boolean {
  const successor = all.find(({ metadata }) => metadata.name === supersededBy(volume)?.name)
  return successor?.status?.phase === 'Released' && successor.metadata.annotations?.[REPLACED_BY] === undefined
}

/** `isClaimNewer` is whether the claim was recreated after the backup. */
export async function markKnownFaults({ fleet, admin }: Operator, isClaimNewer: boolean): Promise<void> {
  function mark(knownFault: string, pattern: RegExp): void {
    for (const [index, violation] of fleet.violations.entries()) {
      const isExplained = pattern.test(`${violation.invariant}: ${violation.message}`)
      if (isExplained) fleet.violations[index] = { ...violation, knownFault }
    }
  }
  if (fleet.violations.length === 0) return
  if (isClaimNewer) mark(RECREATED_CLAIM, /^stale: db .* starts at row/)

  const { items: volumes } = await admin.list(PersistentVolume)
  if (volumes.some((volume) => hasUnlinkedSuccessor(volume, volumes)))
    mark(UNLINKED_SUCCESSOR, /^convergence: db .* has none$/)

  const { items: units } = await admin.list(Unit)
  for (const { metadata } of units.filter((unit) => hasUnawareHolder(unit, fleet))) {
    const [workload] = metadata.name.split(/[@.]/)
    mark(UNAWARE_HOLDER, new RegExp(`^convergence: ${workload} .* has none$`))
  }
}
