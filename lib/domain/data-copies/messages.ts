/** Describes copies and their problems, with the commands that resolve them. Pure. */
import type { VolumeBackup } from '../../../crds/backup/volume-backup.ts'
import {
  type Copy,
  type CopyProblem,
  formatDiscardCommand,
  formatRevertCommand,
  hasLateWrites,
  isDiskAbsent,
  isLost,
  ownerKey,
} from './copies.ts'

/** What happened at the copy's `lastUsedTime`. On an unreachable machine, its application may have continued. */
export function nameLastEvent(copy: Copy): string {
  return hasLateWrites(copy) ? 'replaced' : 'last used'
}

/** Offers a copy that `findNewerCopy` has found. */
export function describeNewerCopy(copy: Copy, backup: Readonly<VolumeBackup> | undefined): string {
  const { reason, lastUsedTime } = copy.status ?? {}
  const event = reason === 'Moved' ? 'from the move' : `that was ${nameLastEvent(copy)}`
  const age = lastUsedTime ? `${event} at ${lastUsedTime}` : 'of unknown age'
  const verb = lastUsedTime ? 'is' : 'may be'
  const comparison = backup ? `, which ${verb} newer than the backup of ${backup.status?.snapshotTime}` : ''
  const remedy = `to continue from that copy: ${formatRevertCommand(copy)}`
  return `${copy.spec.machineName} keeps a copy ${age}${comparison}; ${remedy}`
}

/** Names the remedies that need no backup. */
export function describeProblem({ kind, copy }: CopyProblem): string {
  const { machineName } = copy.spec
  const key = ownerKey(copy)
  if (copy.status?.state === 'Unreachable') return describeUnreadyMachine(machineName)
  if (isDiskAbsent(copy)) return `its disk on ${machineName} is not mounted; mount it and repeat this`
  if (kind === 'Lost') return `its data on ${machineName} is lost; to start empty: flotilla volume reset ${key}`
  if (kind === 'RolledBack')
    return `its disk on ${machineName} was rolled back; to continue with that data: flotilla volume accept ${key}`
  const discard = `to continue without it: ${formatDiscardCommand(copy)}`
  if (kind === 'Diverged')
    return `its replaced copy on ${machineName} has later writes; to use it: ${formatRevertCommand(copy)}; ${discard}`
  if (isLost(copy)) return `its earlier data on ${machineName} is lost; ${discard}`
  return `it has left its data on ${machineName}; to bring it back: ${formatRevertCommand(copy)}; ${discard}`
}

export function describeUnreadyMachine(name: string): string {
  return `machine ${name} is not ready; if it is lost, run "flotilla machine remove ${name} --force" and repeat this`
}
