/** Decides which volumes have lost their data, and where their backups go. Pure. */
import { isDump } from '../../../crds/backup/empty-backups.ts'
import {
  type BackupSource,
  backupTimeMs,
  completedBackups,
  sourceFor,
  sourceKey,
  sourceOf,
  type VolumeBackup,
} from '../../../crds/backup/volume-backup.ts'
import type { PersistentVolume, PersistentVolumeClaim } from '../../../crds/kubernetes/index.ts'
import type { Machine } from '../../../crds/machine/machine.ts'
import { directoryMachine, directoryState } from '../../../crds/machine/volume-directories.ts'
import type { VolumeTransfer } from '../../../crds/machine/volume-transfer.ts'
import type { Unit } from '../../../crds/unit/unit.ts'
import { instanceName } from '../../../crds/unit/unit-name.ts'
import { isGlobal, parentName } from '../../../crds/unit/unit-set.ts'
import { isReady } from '../../../lib/update/reboot-membership.ts'
import { chooseBackup } from './choose-backup.ts'

type Backup = Readonly<VolumeBackup>

export interface Inventory {
  readonly backups: readonly Backup[]
  readonly claims: readonly PersistentVolumeClaim[]
  readonly volumes: readonly PersistentVolume[]
  readonly units: readonly Unit[]
  readonly machines: readonly Machine[]
  readonly transfers: readonly VolumeTransfer[]
}

export type Decision =
  | { readonly do: 'restore'; readonly backup: Backup; readonly target: BackupSource }
  /** `ask` is for data that is or may be lost, and that only the user can deal with. */
  | { readonly do: 'skip' | 'ask'; readonly reason: string }

const skip = (reason: string): Decision => ({ do: 'skip', reason })
const ask = (reason: string): Decision => ({ do: 'ask', reason })

/** By `sourceKey`, for every claim and every source that has a backup. */
export function planRecovery(inventory: Inventory): Map<string, Decision> {
  const { backups, claims } = inventory
  const sources = [
    ...claims.map(({ metadata }) => sourceFor(metadata)),
    ...backups.filter(({ status }) => status?.phase === 'Completed').map(sourceOf),
  ]
  const decisions = new Map<string, Decision>()
  for (const [key, source] of new Map(sources.map((one) => [sourceKey(one), one]))) {
    const backup = completedBackups(backups, source).length > 0 ? chooseBackup(backups, source, {}).backup : undefined
    const isUnit = backup !== undefined && source.kind === 'Unit'
    decisions.set(key, isUnit ? planUnit(backup, inventory) : planClaim(source, backup, inventory))
  }
  return refuseSharedTargets(decisions)
}

function planClaim(source: BackupSource, backup: Backup | undefined, inventory: Inventory): Decision {
  const claim = inventory.claims.find(({ metadata }) => sourceKey(sourceFor(metadata)) === sourceKey(source))
  if (claim === undefined) return skip(`the claim does not exist; to recreate it: ${restoreCommand(source)}`)
  const volume = inventory.volumes.find(({ metadata }) => metadata.name === claim.spec.volumeName)
  if (volume === undefined) return backup ? restoreInto(source, backup) : skip('it has no data yet')

  const provisionedOn = directoryMachine(volume)
  // Only its backups show where a local or hostPath volume is.
  const machineName = provisionedOn ?? backup?.status?.machineName
  if (machineName === undefined) return skip('it has no backup')
  const machine = provisionedOn ? findMachine(provisionedOn, inventory) : findOriginalMachine(backup, inventory)
  if (machine === undefined || directoryState(volume) === 'Missing')
    return backup ? restoreInto(source, backup) : ask(`its data was on ${machineName}, and it has no backup`)
  if (!isReady(machine)) return askAboutMachine(machineName)
  const isRecreated =
    backup !== undefined && isCreatedAfter(claim, backup) && !hasReceivedData(source, backup, inventory)
  if (isRecreated) return ask(`the claim is newer than its backup; to replace its data: ${restoreCommand(source)}`)
  return skip(`its volume is on ${machineName}`)
}

function planUnit(backup: Backup, inventory: Inventory): Decision {
  const source = sourceOf(backup)
  const original = findOriginalMachine(backup, inventory)
  const unit = inventory.units.find(({ metadata }) => metadata.name === source.name)
  if (hasReceivedData(source, backup, inventory)) return skip('its state was restored or moved after the last backup')
  if (original && !isReady(original)) return askAboutMachine(original.metadata.name)
  if (unit === undefined) return original ? skip('the Unit does not exist') : planReplacedInstance(backup, inventory)
  if (original === undefined) return restoreInto(source, backup)
  const { name } = original.metadata
  if ((unit.status?.machineName ?? name) === name) return skip(`its machine ${name} was not lost`)
  return ask(`it has left ${name}, which has its state; to use the backup: ${restoreCommand(source)}`)
}

/** The instances of a Global unit are named after their machines. */
function planReplacedInstance(backup: Backup, inventory: Inventory): Decision {
  const isRestored = inventory.transfers.some(
    (transfer) => transfer.spec.backupName === backup.metadata.name && isInEffect(transfer, backup, inventory),
  )
  if (isRestored) return skip('it was restored to another instance')
  const instances = findGlobalInstances(backup, inventory.units).filter((unit) => isCreatedAfter(unit, backup))
  const [candidate, other] = instances
    .map(({ metadata }) => sourceFor(metadata))
    .filter((target) => !hasReceivedData(target, backup, inventory))
    .filter((target) => !completedBackups(inventory.backups, target).some(({ status }) => status?.totalBytes !== 0))
  if (candidate === undefined) return skip('the Unit does not exist')
  return other ? askForInstance(backup) : restoreInto(candidate, backup)
}

/** The current instances of the Global unit, if the backup is of one of its instances. */
export function findGlobalInstances(backup: Backup, units: readonly Unit[]): Unit[] {
  return units.filter((unit) => {
    const parent = parentName(unit)
    if (parent === undefined || !isGlobal(unit.spec)) return false
    return instanceName(parent, backup.status?.machineName ?? '') === backup.spec.source.name
  })
}

/** Several lost instances of a Global unit may have only one successor. */
function refuseSharedTargets(decisions: ReadonlyMap<string, Decision>): Map<string, Decision> {
  const targets = [...decisions.values()].flatMap((one) => (one.do === 'restore' ? sourceKey(one.target) : []))
  const result = new Map(decisions)
  for (const [key, decision] of decisions) {
    if (decision.do !== 'restore') continue
    const target = sourceKey(decision.target)
    if (target !== key && targets.indexOf(target) !== targets.lastIndexOf(target))
      result.set(key, askForInstance(decision.backup))
  }
  return result
}

function restoreInto(target: BackupSource, backup: Backup): Decision {
  if (!isDump(backup)) return { do: 'restore', backup, target }
  return ask(`its backup is a dump, which you must load; to get it: ${restoreCommand(sourceOf(backup))} --as NAME`)
}

function askAboutMachine(name: string): Decision {
  return ask(
    `machine ${name} is not ready; if it is lost, run "flotilla machine remove ${name} --force" and repeat this`,
  )
}

function askForInstance(backup: Backup): Decision {
  return ask(`choose the machine that takes its place: ${restoreCommand(sourceOf(backup))} --to MACHINE`)
}

function restoreCommand(source: BackupSource): string {
  return `flotilla volume restore ${sourceKey(source)}`
}

function findMachine(name: string | undefined, { machines }: Inventory): Machine | undefined {
  return machines.find(({ metadata }) => metadata.name === name)
}

/** The machine that took the backup. A host that has joined under its name since is another one. */
function findOriginalMachine(backup: Backup | undefined, inventory: Inventory): Machine | undefined {
  const machine = findMachine(backup?.status?.machineName, inventory)
  return backup && machine && !isCreatedAfter(machine, backup) ? machine : undefined
}

function isCreatedAfter({ metadata }: Pick<Unit, 'metadata'>, backup: Backup): boolean {
  return Date.parse(metadata.creationTimestamp ?? '') > backupTimeMs(backup)
}

function hasReceivedData({ kind, namespace, name }: BackupSource, backup: Backup, inventory: Inventory): boolean {
  return inventory.transfers.some((transfer) => {
    const { metadata, spec, status } = transfer
    const names = kind === 'Unit' ? [spec.unitName, ...(status?.units ?? [])] : [spec.claimName]
    return metadata.namespace === namespace && names.includes(name) && isInEffect(transfer, backup, inventory)
  })
}

/** Whether the transfer succeeded after the backup, on a machine that has not been lost since. */
function isInEffect({ status }: VolumeTransfer, backup: Backup, inventory: Inventory): boolean {
  const machine = findMachine(status?.machineName, inventory)
  if (status?.phase !== 'Succeeded' || machine === undefined || !isReady(machine)) return false
  const finishedMs = Date.parse(status.phaseTime ?? '')
  return finishedMs > backupTimeMs(backup) && finishedMs > Date.parse(machine.metadata.creationTimestamp ?? '')
}
