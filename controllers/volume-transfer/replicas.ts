/**
 * Extends a restore, revert or import to all members of a StatefulSet that declares replicas. They form one group over
 * several machines, so no member can start with its previous data and undo the change. Pure.
 */
import {
  claimOrdinal,
  haveSameTemplate,
  isBackupOf,
  isReplicaBackup,
  replicaOrdinals,
  withOrdinal,
} from '../../crds/backup/replica-backups.ts'
import { declaresReplicas, findMembership } from '../../crds/kubernetes/replicated-claims.ts'
import { directoryMachine } from '../../crds/machine/volume-directories.ts'
import { transferOperation, transferTarget } from '../../crds/machine/volume-transfer.ts'
import { groupBy } from '../../lib/util/group-by.ts'
import type { Refusal } from './choose-machine.ts'
import { findRevertedVolume } from './kept-volumes.ts'
import { boundVolume, type Companion, isLost, type Members, type Observed, type Transfer } from './observed.ts'
import { placeClaims } from './place-claims.ts'

export interface GroupPlacement {
  /** The leader's machine. */
  readonly machineName: string
  /** By claim, if the group has several machines. */
  readonly memberMachines?: Record<string, string>
}

/** The backup decides if the StatefulSet does not exist, as in a new fleet. */
export function replacesReplicas(transfer: Transfer, observed: Observed): boolean {
  if (!['Restore', 'Revert', 'Import'].includes(transferOperation(transfer))) return false
  const target = transferTarget(transfer)
  const membership = findMembership(target, observed.getClaimScope().workloads)
  if (membership) return declaresReplicas(membership.set)
  const backup = observed.getBackup(transfer.spec.backupName)
  return backup !== undefined && isReplicaBackup(backup) && isBackupOf(backup, target)
}

/** Adds the claims of the other members to the `companions` that the transfer has anyway. */
export function addReplicas(transfer: Transfer, companions: readonly Companion[], observed: Observed): Companion[] {
  const { claimName = '', backupName, allowPartial } = transfer.spec
  if (backupName === undefined) return emptyMembersWithoutData(transfer, companions, observed)
  const backup = observed.getBackup(backupName)
  const existing = listTemplateClaims(claimName, observed).flatMap((name) => claimOrdinal(name) ?? [])
  const recorded = backup && isBackupOf(backup, transferTarget(transfer)) ? replicaOrdinals(backup) : []
  const ordinals = [...new Set([...existing, ...recorded])].filter((ordinal) => ordinal !== claimOrdinal(claimName))
  const own: Companion[] = [{ spec: { claimName, backupName } }, ...companions]
  const replicas = ordinals.flatMap((ordinal) =>
    own.map(({ spec, obstacle }) => ({
      spec: { claimName: withOrdinal(spec.claimName, ordinal), backupName: spec.backupName, allowPartial },
      obstacle,
    })),
  )
  return [...companions, ...replicas]
}

/** An emptied member gets the data through replication. */
function emptyMembersWithoutData(transfer: Transfer, reverts: readonly Companion[], observed: Observed): Companion[] {
  const { claimName = '' } = transfer.spec
  const isOfOwnMember = (name: string): boolean => withOrdinal(name, claimOrdinal(claimName) ?? 0) === name
  const kept = reverts.filter(({ spec }) => {
    const volume = findRevertedVolume({ ...transfer, spec }, observed)
    return isOfOwnMember(spec.claimName) || (volume !== undefined && !isLost(volume, observed))
  })
  const withData = [claimName, ...kept.map(({ spec }) => spec.claimName)]
  const emptied = withData
    .filter(isOfOwnMember)
    .flatMap((name) => listTemplateClaims(name, observed))
    .filter((name) => !withData.includes(name))
  return [...kept, ...emptied.map((name) => ({ spec: { claimName: name, empty: true } }))]
}

function listTemplateClaims(claimName: string, { listClaims }: Observed): string[] {
  return listClaims()
    .map(({ metadata }) => metadata.name)
    .filter((name) => haveSameTemplate(name, claimName))
}

/** Places each replica by itself, if possible on a machine that has no other. Any other group goes to one machine. */
export function placeGroup(members: Members, observed: Observed): GroupPlacement | Refusal {
  const byMember = groupBy(members, ({ spec }) => claimOrdinal(spec.claimName ?? ''))
  const isSpread = byMember.size > 1 && !byMember.has(undefined)
  if (!isSpread || !members.some((member) => replacesReplicas(member, observed))) return placeClaims(members, observed)

  // The pods are about to stop, and must not repel each other's data.
  const stopping = members.flatMap(({ spec }) => observed.listClaimPods(spec.claimName)).map((pod) => pod.metadata.uid)
  const remaining = observed.listScheduled().filter(({ metadata }) => !stopping.includes(metadata.uid))
  const stopped: Observed = { ...observed, listScheduled: () => remaining }
  const memberMachines: Record<string, string> = {}
  const locate = ({ spec: { claimName = '' } }: Transfer): string | undefined => {
    const volume = boundVolume(claimName, observed)
    return memberMachines[claimName] ?? (volume && directoryMachine(volume))
  }
  for (const [first, ...others] of byMember.values()) {
    if (first === undefined) continue
    const own: Members = [first, ...others]
    const taken = members.filter((member) => !own.includes(member)).flatMap((member) => locate(member) ?? [])
    const placement = placeClaims(own, stopped, taken)
    if ('refusal' in placement) return { ...placement, refusal: `pvc/${first.spec.claimName}: ${placement.refusal}` }
    for (const { spec } of own) memberMachines[spec.claimName ?? ''] = placement.machineName
  }
  return { machineName: memberMachines[members[0].spec.claimName ?? ''] ?? '', memberMachines }
}
