/** Decides from the records of copies which volumes have lost their data, and where their backups go. Pure. */

import {
  type BackupSource,
  backupTimeMs,
  completedBackups,
  sourceFor,
  sourceKey,
  sourceOf,
  type VolumeBackup,
} from '../../../crds/backup/volume-backup.ts'
import { IMPORTED_SNAPSHOT } from '../../../crds/keys/backups.ts'
import type { Machine } from '../../../crds/machine/machine.ts'
import type { Unit } from '../../../crds/unit/unit.ts'
import { instanceName } from '../../../crds/unit/unit-name.ts'
import { isGlobal, parentName } from '../../../crds/unit/unit-set.ts'
import { isDiskNewer, isOfLineage, wasRestoredFrom } from '../../../lib/domain/backups/copy-backups.ts'
import {
  chooseDefaultBackup,
  describeRequiredChoice,
  findLoss,
  wasRequested,
} from '../../../lib/domain/backups/default-backup.ts'
import { isDump } from '../../../lib/domain/backups/empty-backups.ts'
import { stateDirectories } from '../../../lib/domain/backups/state-directories.ts'
import {
  type Copy,
  copiesOf,
  findCopyProblems,
  findCurrent,
  findNewerCopy,
  isAvailable,
  isDiskAbsent,
  isLost,
} from '../../../lib/domain/data-copies/copies.ts'
import { describeNewerCopy, describeProblem, describeUnreadyMachine } from '../../../lib/domain/data-copies/messages.ts'
import { isMachineReady } from '../../../lib/domain/machines/state.ts'
import { spareReplicas } from './lost-replicas.ts'
import type { Decision, Inventory } from './recovery-types.ts'

type Backup = Readonly<VolumeBackup>

/** What is known about one claim or Unit. */
interface Volume {
  readonly source: BackupSource
  readonly copies: readonly Copy[]
  readonly current: Copy | undefined
  /** Completed, newest first. */
  readonly backups: readonly Backup[]
  /** The one that a restore uses by default. */
  readonly backup: Backup | undefined
  /** Set if that backup is empty or has replaced data. Names it and the last good one. */
  readonly requiredChoice: string | undefined
}

const skip = (reason: string): Decision => ({ do: 'skip', reason })
const ask = (reason: string): Decision => ({ do: 'ask', reason })

/** By `sourceKey`, for every claim, and every source that has a backup or a current copy. */
export function planRecovery(inventory: Inventory): Map<string, Decision> {
  const { backups, claims, copies } = inventory
  const sources = [
    ...claims.map(({ metadata }) => sourceFor(metadata)),
    ...backups.filter(({ status }) => status?.phase === 'Completed').map(sourceOf),
    ...copies.filter(({ status }) => status?.role === 'Current').map(({ spec }) => spec.owner),
  ]
  const decisions = new Map<string, Decision>()
  for (const [key, source] of new Map(sources.map((one) => [sourceKey(one), one]))) {
    const volume = describeVolume(source, inventory)
    const planned = source.kind === 'Unit' ? planUnit(volume, inventory) : planClaim(volume, inventory)
    const decision = offerLastGood(planned, volume)
    const unconfirmed = ask('its data could not be checked; see "flotilla status", and repeat this')
    decisions.set(key, inventory.unconfirmed.has(key) ? unconfirmed : offerNewerCopy(decision, volume))
  }
  return refuseSharedTargets(spareReplicas(decisions, inventory))
}

function describeVolume(source: BackupSource, inventory: Inventory): Volume {
  const copies = copiesOf(inventory.copies, source)
  const backups = completedBackups(inventory.backups, source)
  const choice = chooseDefaultBackup(backups, copies)
  const requiredChoice = choice && describeRequiredChoice(choice)
  return { source, copies, current: findCurrent(copies), backups, backup: choice?.backup, requiredChoice }
}

/** The user chooses between a backup of replaced data and the last good one. */
function offerLastGood(decision: Decision, { source, requiredChoice }: Volume): Decision {
  if (decision.do !== 'restore' || requiredChoice === undefined) return decision
  return ask(`${requiredChoice}; to restore one: ${restoreCommand(source)} --snapshot ID`)
}

/** The user chooses between a backup and a newer copy. */
function offerNewerCopy(decision: Decision, { source, copies, backup }: Volume): Decision {
  const newer = findNewerCopy(copies, backup?.status?.snapshotTime)
  if (newer === undefined || decision.do === 'skip') return decision
  const offer = describeNewerCopy(newer, backup)
  if (decision.do === 'restore') return ask(`${offer}; to use the backup instead: ${restoreCommand(source)}`)
  const isOffered = findCopyProblems(copies).some(({ copy }) => copy === newer)
  return isOffered ? decision : ask(`${decision.reason}; ${offer}`)
}

/** Undefined if the records show no problem. */
function planProblems({ source, copies, backups, backup }: Volume): Decision | undefined {
  const problems = findCopyProblems(copies)
  if (problems.length === 0) return undefined
  const description = [...new Set(problems.map(describeProblem))].join('; ')
  const loss = findLoss(backups, copies)
  const problem = problems.find(({ copy }) => copy === loss?.copy)
  const mayReturn = problems.some(({ copy }) => copy.status?.state === 'Unreachable')
  const isDataGone = problem !== undefined && (problem.kind === 'RolledBack' || isLost(problem.copy))
  if (mayReturn || !isDataGone) return ask(description)
  if (backup === undefined || loss?.backups.length === 0) return ask(`it has no backup of its data; ${description}`)
  if (problems.some(({ copy }) => isDiskAbsent(copy)))
    return ask(`${description}; if the disk is lost: ${restoreCommand(source)}`)
  if (problem.kind === 'RolledBack' && isDiskNewer(problem.copy, backup))
    return ask(`${description}; to use the older backup: ${restoreCommand(source)}`)
  return restoreInto(source, backup)
}

function planClaim(volume: Volume, inventory: Inventory): Decision {
  const { source, current, backup } = volume
  const claim = inventory.claims.find(({ metadata }) => sourceKey(sourceFor(metadata)) === sourceKey(source))
  if (claim === undefined) return skip(`the claim does not exist; to recreate it: ${restoreCommand(source)}`)
  const decision = planProblems(volume) ?? askAboutEarlierFleet(claim, volume, inventory)
  if (decision) return decision
  if (current === undefined && claim.status?.phase !== 'Bound')
    return backup ? restoreInto(source, backup) : skip('it has no data yet')
  if (backup && isCreatedAfter(claim, backup) && isUnrelated(backup, current))
    return ask(`the claim is newer than its backup; to replace its data: ${restoreCommand(source)}`)
  if (current) return skip(`its volume is on ${current.spec.machineName}`)
  if (backup && findBackupMachine(backup, inventory) === undefined) return restoreInto(source, backup)
  return skip('its volume has no record, and was not checked')
}

function planUnit(volume: Volume, inventory: Inventory): Decision {
  const { source, current, backup } = volume
  const unit = inventory.units.find(({ metadata }) => metadata.name === source.name)
  if (unit === undefined) return backup ? planReplacedInstance(backup, inventory) : skip('the Unit does not exist')
  if (stateDirectories(unit).length === 0) return skip('it no longer has a StateDirectory=')
  if (unit.spec.disposableState) return skip('its state is disposable')
  const decision =
    planProblems(volume) ?? planUnrecordedLoss(unit, volume, inventory) ?? askAboutEarlierFleet(unit, volume, inventory)
  if (decision) return decision
  if (current === undefined) return skip('its state has no record, and was not checked')
  const caveat = current.status?.report ? '' : ', whose agent is too old to check it'
  return skip(`its state is on ${current.spec.machineName}${caveat}`)
}

/** A new server, or one that was restored from an older backup, has no record of the copy that was backed up. */
function planUnrecordedLoss(unit: Unit, volume: Volume, inventory: Inventory): Decision | undefined {
  const { source, current, backup } = volume
  if (backup === undefined || !isUnrelated(backup, current)) return undefined
  const machine = findBackupMachine(backup, inventory)
  const advice = `to use the backup: ${restoreCommand(source)}`
  // A backup without a record may be of this very state, which a move has taken from that machine.
  if (current?.status?.origin?.operation === 'Move' && !isCreatedAfter(unit, backup)) return undefined
  if (machine === undefined) return restoreInto(source, backup)
  const { name } = machine.metadata
  if (!isMachineReady(machine)) return ask(describeUnreadyMachine(name))
  if (current && current.spec.machineName !== name) return ask(`it has left ${name} without its state; ${advice}`)
  return isCreatedAfter(unit, backup) ? ask(`the Unit is newer than its backup; ${advice}`) : undefined
}

/** A new fleet may back up its empty volumes before the user has restored those of the lost fleet. */
function askAboutEarlierFleet(
  owner: Pick<Unit, 'metadata'>,
  volume: Volume,
  inventory: Inventory,
): Decision | undefined {
  const { source, current, backups, backup } = volume
  const earlier = backups.find((one) => isCreatedAfter(owner, one))
  if (!earlier?.metadata.annotations?.[IMPORTED_SNAPSHOT] || earlier === backup) return undefined
  if (!current || !isUnrelated(earlier, current) || findBackupMachine(earlier, inventory)) return undefined
  const command = `${restoreCommand(source)} --snapshot ${earlier.status?.snapshotID}`
  return ask(`it was recreated after the backup of ${earlier.status?.snapshotTime}; to use that backup: ${command}`)
}

/** The instances of a Global unit are named after their machines. */
function planReplacedInstance(backup: Backup, inventory: Inventory): Decision {
  const machine = findBackupMachine(backup, inventory)
  if (machine && !isMachineReady(machine)) return ask(describeUnreadyMachine(machine.metadata.name))
  if (machine) return skip('the Unit does not exist')

  const instances = findGlobalInstances(backup, inventory.units)
  const toVolume = ({ metadata }: Unit): Volume => describeVolume(sourceFor(metadata), inventory)
  const hasBackupData = ({ current }: Volume): boolean =>
    current !== undefined && isAvailable(current) && wasRestoredFrom(backup, current)
  if (instances.map(toVolume).some(hasBackupData)) return skip('it was restored to another instance')
  const successors = instances
    .filter((unit) => isCreatedAfter(unit, backup))
    .map(toVolume)
    .filter(({ current }) => !wasRequested(current))
  const [successor, other] = successors
  if (successor === undefined) return skip('the Unit does not exist')
  // An instance that has backed up files of its own may have been in use for a long time.
  const hasOwnData = ({ backups }: Volume): boolean => backups.some(({ status }) => status?.totalBytes !== 0)
  if (successors.every(hasOwnData))
    return skip(
      `the Unit does not exist; to give its state to another instance: ${restoreCommand(sourceOf(backup))} --to MACHINE`,
    )
  return other ? askForInstance(backup) : restoreInto(successor.source, backup)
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

function askForInstance(backup: Backup): Decision {
  return ask(`choose the machine that takes its place: ${restoreCommand(sourceOf(backup))} --to MACHINE`)
}

function restoreCommand(source: BackupSource): string {
  return `flotilla volume restore ${sourceKey(source)}`
}

function isCreatedAfter({ metadata }: Pick<Unit, 'metadata'>, backup: Backup): boolean {
  return Date.parse(metadata.creationTimestamp ?? '') > backupTimeMs(backup)
}

/** Whether the records show neither that the copy has the backup's data, nor what became of that data. */
function isUnrelated(backup: Backup, current: Copy | undefined): boolean {
  if (current === undefined) return true
  const isOfCopy = isOfLineage(backup, current) || backup.status?.copy?.name === current.metadata.name
  return current.status?.lineage?.operation === 'Creation' && !isOfCopy
}

/** A host that has joined under the same name since the backup is another machine. */
function findBackupMachine(backup: Backup, { machines }: Inventory): Machine | undefined {
  const machine = machines.find(({ metadata }) => metadata.name === backup.status?.machineName)
  return machine && !isCreatedAfter(machine, backup) ? machine : undefined
}
