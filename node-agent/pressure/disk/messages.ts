/** Tells the owner of a stopped writer what it wrote to, and how to free space. Pure. */
import { adviseFreeingSpace } from '../../../crds/machine/offenders.ts'
import { formatAmount } from '../../pods/pressure/thresholds.ts'
import type { Subject } from '../subjects.ts'
import type { Target } from './locations.ts'
import { type Level, recoveryLevel } from './policy.ts'

export function formatDiskAmount({ resource }: Level, amount: number): string {
  return formatAmount(resource === 'disk' ? 'nodefs.available' : 'nodefs.inodesFree', Math.ceil(amount))
}

export function describeHold(subject: Subject, location: Target, level: Level, machineName: string): string {
  const { claim, path } = location
  const needed = `${formatDiskAmount(level, recoveryLevel(level))}${level.resource === 'inodes' ? ' inodes' : ''}`
  const cause = `stopped, because it was filling the disk through ${claim ? `the claim ${claim}` : path}`
  const remedy = adviseFreeingSpace(formatCommands(subject, location, machineName))
  return `${cause}; it starts again when ${needed} are free; ${remedy}`
}

function formatCommands(subject: Subject, { type, path, claim }: Target, machineName: string): string {
  const onMachine = `flotilla exec ${machineName} --`
  if (type === 'journal') return `"${onMachine} journalctl --rotate --vacuum-size=100M"`
  // A single file may be a database, so the suggested command does not name it.
  if (type === 'file') return `"${onMachine} rm FILE"`
  const asAdministrator = `"${onMachine} rm -r ${path}/FILE"`
  if ('unit' in subject || claim === undefined) return asAdministrator
  const target = `pvc/${claim} -n ${subject.pod.metadata.namespace}`
  const inClaim = `"flotilla volume files ${target}" and "flotilla volume delete-files ${target} FILE"`
  return `${inClaim}, or as an administrator ${asAdministrator}`
}
