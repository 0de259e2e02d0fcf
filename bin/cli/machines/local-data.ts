/** Warns of the data that a drain or a removal leaves on a machine. */
import { hasDurableState, STATE_ROOT, stateDirectories } from '../../../crds/backup/state-directories.ts'
import { sourceKey } from '../../../crds/backup/volume-backup.ts'
import type { LoadedImage } from '../../../crds/image/loaded-image.ts'
import type { PersistentVolume } from '../../../crds/kubernetes/index.ts'
import { DataCopy } from '../../../crds/machine/data-copy.ts'
import type { Machine } from '../../../crds/machine/machine.ts'
import type { Unit } from '../../../crds/unit/unit.ts'
import { ignoreApiError, isApiError } from '../../../lib/client/api-error.ts'
import { LOADED_IMAGES, MACHINES, type ResourceType, UNITS, VOLUMES } from '../../../lib/client/resources.ts'
import { typedClient } from '../../../lib/client/typed-client.ts'
import { ownerKey } from '../../../lib/data-copies/copies.ts'
import { claimsOn, findStatefulGroups, homeOfUnit } from '../../../lib/data-copies/movable.ts'
import { describeOnlyCopy, findSoleDataCopies, type SoleCopy } from '../../../lib/data-copies/on-machine.ts'
import { findSoleCopies } from '../../../lib/images/holders.ts'
import { mayLeaveState } from '../../../lib/workloads/unit-failover.ts'
import { listObjects } from '../client/objects.ts'
import type { Session } from '../client/session.ts'
import { printable } from '../terminal/output.ts'

interface LocalVolume {
  readonly name: string
  /** `NAMESPACE/NAME` */
  readonly claim: string
  /** Set if another machine keeps a copy of the claim. */
  readonly hasOlderCopy?: true
}

interface KeptCopy {
  /** Name of the DataCopy. */
  readonly name: string
  readonly owner: string
  readonly reason: string | undefined
}

interface UnitState {
  readonly unit: string
  readonly directories: readonly string[]
}

/** Part of the output of `drain -o json`. Empty lists are omitted. */
interface LocalData {
  readonly volumes?: readonly LocalVolume[]
  readonly unitState?: readonly UnitState[]
  readonly keptCopies?: readonly KeptCopy[]
}

export interface MovableData {
  /** The subjects of the transfers, by `sourceKey`. */
  readonly volumes: readonly string[]
  /** The names of the units that move, including those that `MachineOf` ties to a subject. */
  readonly units: readonly string[]
}

/** The data that `--move-volumes` takes off the machine. */
export async function findMovableData(session: Session, machine: string, isRemoval: boolean): Promise<MovableData> {
  const claims = claimsOn(machine, await select<PersistentVolume>(session, VOLUMES))
  const groups = findStatefulGroups(machine, await select<Unit>(session, UNITS), isRemoval)
  return {
    volumes: [...claims, ...groups.map(({ subject }) => subject)].map(sourceKey),
    units: groups.flatMap(({ unitNames }) => unitNames),
  }
}

export async function warnOfLocalData(session: Session, machine: string, moving?: MovableData): Promise<LocalData> {
  const copies = await readSoleCopies(session, machine)
  const staying = copies.filter(({ copy, isCurrent }) => !isCurrent || !moving?.volumes.includes(ownerKey(copy)))
  const volumes = warnOfVolumes(session, machine, staying.filter(isInVolumeList))
  const unitState = await warnOfUnitState(session, machine, moving)
  const keptCopies = warnOfKeptCopies(
    session,
    machine,
    staying.filter((each) => !each.isCurrent && !isInVolumeList(each)),
  )
  if (volumes.length + unitState.length + keptCopies.length > 0)
    session.out.note(`copy their data before you erase ${machine} or run "apt purge flotilla" on it`)
  if (volumes.length + unitState.length > 0)
    session.out.note(
      '--move-volumes moves provisioned volumes, and the state of units that are not tied to the machine',
    )
  await warnOfSoleImageCopies(session, machine).catch(ignoreApiError(403, 404))
  return {
    ...(volumes.length > 0 && { volumes }),
    ...(unitState.length > 0 && { unitState }),
    ...(keptCopies.length > 0 && { keptCopies }),
  }
}

/** Warns, and returns none, if the records cannot be read. */
async function readSoleCopies({ api, out, signal }: Session, machine: string): Promise<SoleCopy[]> {
  try {
    const { items } = await typedClient(api).list(DataCopy, { signal })
    return findSoleDataCopies(machine, items)
  } catch (error) {
    if (!isApiError(error, 403, 404)) throw error
    const isOldServer = error.code === 404
    const cause = isOldServer ? 'the server is too old to list copies of data' : 'you may not list DataCopies'
    out.note(`warning: ${cause}; ${machine} may store the only copy of a volume`)
    return []
  }
}

/** The volume of a claim, or the retained volume of a deleted one. */
function isInVolumeList({ copy, isCurrent }: SoleCopy): boolean {
  return copy.spec.volumeName !== undefined && (isCurrent || copy.status?.reason === 'OwnerDeleted')
}

function warnOfVolumes({ out }: Session, machine: string, copies: readonly SoleCopy[]): LocalVolume[] {
  if (copies.length > 0)
    out.note(
      `warning: ${machine} stores ${describeOnlyCopy(copies)} of these volumes. They do not move, and their pods cannot run elsewhere:`,
    )
  const volumes = copies.map(({ copy, hasOlderCopy }): LocalVolume => {
    const { volumeName = '', owner } = copy.spec
    return { name: volumeName, claim: `${owner.namespace}/${owner.name}`, ...(hasOlderCopy && { hasOlderCopy }) }
  })
  for (const { name, claim } of volumes) out.note(printable(`  persistentvolume/${name} (claim ${claim})`))
  return volumes
}

async function warnOfUnitState(session: Session, machine: string, moving?: MovableData): Promise<UnitState[]> {
  const { out } = session
  const units = await select<Unit>(session, UNITS).catch(ignoreApiError(403))
  if (!units) out.note(`warning: you may not list Units; ${machine} may store the only copy of their data`)
  const staying = (units ?? []).filter(
    (unit) => homeOfUnit(unit) === machine && hasDurableState(unit) && !moving?.units.includes(unit.metadata.name),
  )
  if (staying.length > 0) out.note(`warning: the state of these units stays behind on ${machine}:`)
  const states: UnitState[] = []
  for (const unit of staying) {
    const directories = stateDirectories(unit).map((name) => `${STATE_ROOT}/${name}`)
    const effect = mayLeaveState(unit) ? 'starts without it on another machine' : 'cannot run elsewhere'
    out.note(printable(`  unit/${unit.metadata.name} (${directories.join(', ')}) ${effect}`))
    states.push({ unit: unit.metadata.name, directories })
  }
  return states
}

function warnOfKeptCopies({ out }: Session, machine: string, copies: readonly SoleCopy[]): KeptCopy[] {
  const kept = copies.map(({ copy }) => ({
    name: copy.metadata.name,
    owner: ownerKey(copy),
    reason: copy.status?.reason,
  }))
  if (kept.length > 0) out.note(`warning: these kept copies stay on ${machine}, and their data may exist nowhere else:`)
  for (const { name, owner, reason } of kept) out.note(printable(`  ${owner} (copy ${name}, ${reason})`))
  return kept
}

async function warnOfSoleImageCopies(session: Session, name: string): Promise<void> {
  const machines = await select<Machine>(session, MACHINES)
  const machine = machines.find(({ metadata }) => metadata.name === name)
  if (machine?.status?.loadedImages === undefined) return
  const images = findSoleCopies(machine, await select<LoadedImage>(session, LOADED_IMAGES), machines)
  if (images.length === 0) return
  const names = images.map(({ spec }) => spec.reference).join(', ')
  session.out.note(`warning: ${name} stores the only available copy of these loaded images: ${names}`)
  session.out.note('other machines copy them while it is drained and running; check with "flotilla image list"')
}

async function select<T>({ api, signal }: Session, type: ResourceType): Promise<T[]> {
  return (await listObjects(api, type, { signal })).items as T[]
}
