/** Decides which volumes have lost their data, and where their backups go. Pure. */
import { isDump } from '../../../crds/backup/empty-backups.ts'
import { stateDirectories } from '../../../crds/backup/state-directories.ts'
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
import {
  backupLocation,
  type DataLocation,
  findOriginalMachine,
  findTransferLocation,
  transferLocation,
} from '../../../lib/workloads/data-location.ts'
import { describeKeptCopy, findKeptCopy, suggestKeptCopy } from '../../../lib/workloads/kept-copies.ts'
import { isMachineReady } from '../../../lib/workloads/machine-state.ts'
import { chooseBackup } from './choose-backup.ts'

type Backup = Readonly<VolumeBackup>

export interface Inventory {
  readonly backups: readonly Backup[]
  readonly claims: readonly PersistentVolumeClaim[]
  readonly volumes: readonly PersistentVolume[]
  readonly units: readonly Unit[]
  readonly machines: readonly Machine[]
  readonly transfers: readonly VolumeTransfer[]
  /** By Unit: when its oldest state directory was created. Infinite if it has none, and absent if that is unknown. */
  readonly stateCreatedMs: ReadonlyMap<string, number>
}

export type Decision =
  | { readonly do: 'restore'; readonly backup: Backup; readonly target: BackupSource }
  /** `ask` is for data that is or may be lost, and that only the user can deal with. */
  | { readonly do: 'skip' | 'ask'; readonly reason: string }

/** A transfer's time is the controller's, while a directory's is its machine's. */
const CLOCK_SKEW_MS = 30_000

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
    const decision = isUnit ? planUnit(backup, inventory) : planClaim(source, backup, inventory)
    decisions.set(key, offerKeptCopy(decision, source, backup, inventory))
  }
  return refuseSharedTargets(decisions)
}

/** The user chooses between a backup and a newer copy. */
function offerKeptCopy(
  decision: Decision,
  source: BackupSource,
  backup: Backup | undefined,
  inventory: Inventory,
): Decision {
  const move = findKeptCopy(source, backup, inventory)
  if (move === undefined || decision.do === 'skip') return decision
  const offer = `${describeKeptCopy(move, backup)}; ${suggestKeptCopy(source, move)}`
  if (decision.do === 'restore') return ask(`${offer}; to use the backup instead: ${restoreCommand(source)}`)
  return ask(`${decision.reason}; ${offer}`)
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
  const machine = provisionedOn
    ? findMachine(provisionedOn, inventory)
    : backup && findOriginalMachine(backupLocation(backup), inventory.machines)
  if (machine === undefined || directoryState(volume) === 'Missing')
    return backup ? restoreInto(source, backup) : ask(`its data was on ${machineName}, and it has no backup`)
  if (!isMachineReady(machine)) return askAboutMachine(machineName)
  const isRecreated =
    backup !== undefined && isCreatedAfter(claim, backup) && !hasReceivedData(source, backup, inventory)
  if (isRecreated) return ask(`the claim is newer than its backup; to replace its data: ${restoreCommand(source)}`)
  return skip(`its volume is on ${machineName}`)
}

function planUnit(backup: Backup, inventory: Inventory): Decision {
  const source = sourceOf(backup)
  const transferred = findTransferLocation(source, backup, inventory.transfers)
  const location = transferred ?? backupLocation(backup)
  const machine = findOriginalMachine(location, inventory.machines)
  const unit = inventory.units.find(({ metadata }) => metadata.name === source.name)
  if (machine && !isMachineReady(machine)) return askAboutMachine(machine.metadata.name)
  if (unit === undefined) return machine ? skip('the Unit does not exist') : planReplacedInstance(backup, inventory)
  if (machine === undefined) return restoreInto(source, backup)

  const { name } = machine.metadata
  const advice = `to use the backup: ${restoreCommand(source)}`
  if (!unit.status?.machineName) return skip('it is not on any machine, so its state was not checked')
  if (stateDirectories(unit).length === 0) return skip('it no longer has a StateDirectory=')
  if (unit.status.machineName !== name) return ask(`it has left ${name} without its state; ${advice}`)
  const createdMs = inventory.stateCreatedMs.get(source.name)
  if (createdMs === undefined) return ask(`its state on ${name} could not be checked; ${advice}`)
  const isRecreated = createdMs > location.timeMs + (transferred ? CLOCK_SKEW_MS : 0)
  return isRecreated ? restoreInto(source, backup) : skip(`its state is on ${name}`)
}

/** The instances of a Global unit are named after their machines. */
function planReplacedInstance(backup: Backup, inventory: Inventory): Decision {
  const isRestored = inventory.transfers.some(
    (transfer) =>
      transfer.spec.backupName === backup.metadata.name && isAvailable(transferLocation(transfer), inventory),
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

function isCreatedAfter({ metadata }: Pick<Unit, 'metadata'>, backup: Backup): boolean {
  return Date.parse(metadata.creationTimestamp ?? '') > backupTimeMs(backup)
}

function hasReceivedData(target: BackupSource, backup: Backup, inventory: Inventory): boolean {
  return isAvailable(findTransferLocation(target, backup, inventory.transfers), inventory)
}

function isAvailable(location: DataLocation | undefined, inventory: Inventory): boolean {
  const machine = location && findOriginalMachine(location, inventory.machines)
  return isMachineReady(machine)
}
