/** Warns of the data that a drain or a removal leaves on a machine. */
import { STATE_ROOT, stateDirectories } from '../../../crds/backup/state-directories.ts'
import { sourceKey } from '../../../crds/backup/volume-backup.ts'
import type { LoadedImage } from '../../../crds/image/loaded-image.ts'
import type { PersistentVolume, PersistentVolumeClaim, Pod } from '../../../crds/kubernetes/index.ts'
import { podSources } from '../../../crds/kubernetes/pod/sources.ts'
import { findDrainGroups } from '../../../crds/machine/drain.ts'
import { describeOnlyCopy, findLocalVolumes, type LocalVolume } from '../../../crds/machine/local-volumes.ts'
import type { Machine } from '../../../crds/machine/machine.ts'
import { formatRetainCommand, isErasedWithClaim } from '../../../crds/machine/volume-directories.ts'
import type { Unit } from '../../../crds/unit/unit.ts'
import { ignoreApiError, isApiError } from '../../../lib/client/api-error.ts'
import {
  CLAIMS,
  LOADED_IMAGES,
  MACHINES,
  PODS,
  type ResourceType,
  UNITS,
  VOLUMES,
} from '../../../lib/client/resources.ts'
import { fieldEquals } from '../../../lib/http/query.ts'
import { findSoleCopies } from '../../../lib/images/holders.ts'
import { claimsOn, selectStatefulUnits } from '../../../lib/workloads/machine-data.ts'
import { isTerminal } from '../../../lib/workloads/pod-state.ts'
import { listObjects } from '../client/objects.ts'
import type { Session } from '../client/session.ts'
import { printable } from '../terminal/output.ts'

interface UnitState {
  readonly unit: string
  readonly directories: readonly string[]
}

/** Part of the output of `drain -o json`. Empty lists are omitted. */
interface LocalData {
  readonly volumes?: readonly LocalVolume[]
  readonly unitState?: readonly UnitState[]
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
  const units = await select<Unit>(session, UNITS, fieldEquals('spec.machineName', machine))
  const stateful = selectStatefulUnits(machine, units, isRemoval)
  const groups = findDrainGroups(machine, units).map((group) => group.units.map(({ metadata }) => metadata.name))
  return {
    volumes: [...claims, ...stateful].map(sourceKey),
    units: groups.filter((names) => stateful.some(({ name }) => names.includes(name))).flat(),
  }
}

export async function warnOfLocalData(session: Session, machine: string, moving?: MovableData): Promise<LocalData> {
  const { out } = session
  const listOrWarn = async <T>(kind: string, listing: Promise<T[]>): Promise<T[]> => {
    const found = await listing.catch(ignoreApiError(403))
    if (!found) out.note(`warning: you may not list ${kind}; ${machine} may store the only copy of their data`)
    return found ?? []
  }
  const allVolumes = await listOrWarn('PersistentVolumes', findVolumes(session, machine))
  const allUnitState = await listOrWarn('Units', findUnitState(session, machine))
  const volumes = allVolumes.filter(({ claim }) => !moving?.volumes.includes(`pvc/${claim}`))
  const unitState = allUnitState.filter(({ unit }) => !moving?.units.includes(unit))

  if (volumes.length > 0)
    out.note(
      `warning: ${machine} stores ${describeOnlyCopy(volumes)} of these volumes. They do not move, and their pods cannot run elsewhere:`,
    )
  for (const { name, claim } of volumes)
    out.note(printable(`  persistentvolume/${name}${claim ? ` (claim ${claim})` : ''}`))
  if (unitState.length > 0)
    out.note(`warning: the state of these units stays behind on ${machine}. On another machine, they start without it:`)
  for (const { unit, directories } of unitState) out.note(printable(`  unit/${unit} (${directories.join(', ')})`))
  if (volumes.length > 0 || unitState.length > 0) {
    out.note(`copy their data before you erase ${machine} or run "apt purge flotilla" on it`)
    out.note('--move-volumes moves provisioned volumes, and the state of units that are not tied to the machine')
  }
  await warnOfSoleImageCopies(session, machine).catch(ignoreApiError(403, 404))
  return { ...(volumes.length > 0 && { volumes }), ...(unitState.length > 0 && { unitState }) }
}

/** Why a drain must be refused, if it would erase the data of a claim. */
export async function checkDeletedClaims(session: Session, machine: string): Promise<string | undefined> {
  try {
    return await describeErasedClaim(session, machine)
  } catch (error) {
    if (!isApiError(error, 403)) throw error
    session.out.note('warning: you may not list claims, pods or volumes; a deleted claim loses its data with its pod')
    return undefined
  }
}

/** A deleted claim remains, with its data, only while a pod uses it. */
async function describeErasedClaim(session: Session, machine: string): Promise<string | undefined> {
  const claims = await select<PersistentVolumeClaim>(session, CLAIMS)
  const deleted = claims.filter(({ metadata }) => metadata.deletionTimestamp)
  if (deleted.length === 0) return undefined
  const pods = await select<Pod>(session, PODS, fieldEquals('spec.nodeName', machine))
  const running = pods.filter((pod) => !pod.metadata.deletionTimestamp && !isTerminal(pod))
  const volumes = await select<PersistentVolume>(session, VOLUMES)
  for (const { metadata, spec } of deleted) {
    const { name, namespace } = metadata
    const user = running.find(
      (pod) => pod.metadata.namespace === namespace && podSources(pod.spec).claims.includes(name),
    )
    const volume = volumes.find((each) => each.metadata.name === spec.volumeName)
    if (user === undefined || volume === undefined || !isErasedWithClaim(volume)) continue
    return [
      `pvc/${namespace}/${name} is being deleted, so evicting pod/${user.metadata.name} would erase its data`,
      `to keep the data: ${formatRetainCommand(volume.metadata.name)}`,
      `to erase it: kubectl delete pod ${user.metadata.name} -n ${namespace}`,
    ].join('\n')
  }
  return undefined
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

async function findVolumes(session: Session, name: string): Promise<LocalVolume[]> {
  const [machine] = await select<Machine>(session, MACHINES, fieldEquals('metadata.name', name))
  const volumes = await select<PersistentVolume>(session, VOLUMES)
  const listPods = (): Promise<Pod[]> => select(session, PODS, fieldEquals('spec.nodeName', name))
  return findLocalVolumes(machine ?? ({ metadata: { name } } as Machine), volumes, listPods)
}

async function findUnitState(session: Session, machine: string): Promise<UnitState[]> {
  const units = await select<Unit>(session, UNITS, fieldEquals('spec.machineName', machine))
  return units.flatMap((unit) => {
    const directories = stateDirectories(unit).map((name) => `${STATE_ROOT}/${name}`)
    return directories.length > 0 ? [{ unit: unit.metadata.name, directories }] : []
  })
}

async function select<T>({ api, signal }: Session, type: ResourceType, fieldSelector?: string): Promise<T[]> {
  return (await listObjects(api, type, { fieldSelector, signal })).items as T[]
}
