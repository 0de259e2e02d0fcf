/** Warns of the data that a drain or a removal leaves on a machine. */
import { STATE_ROOT, stateDirectories } from '../../../crds/backup/state-directories.ts'
import type { PersistentVolume, Pod } from '../../../crds/kubernetes/index.ts'
import { findLocalVolumes, type LocalVolume } from '../../../crds/machine/local-volumes.ts'
import type { Machine } from '../../../crds/machine/machine.ts'
import type { Unit } from '../../../crds/unit/unit.ts'
import { ignoreApiError } from '../../../lib/client/api-error.ts'
import { MACHINES, PODS, type ResourceType, UNITS, VOLUMES } from '../../../lib/client/resources.ts'
import { fieldEquals } from '../../../lib/http/query.ts'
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

export async function warnOfLocalData(session: Session, machine: string): Promise<LocalData> {
  const { out } = session
  const listOrWarn = async <T>(kind: string, listing: Promise<T[]>): Promise<T[]> => {
    const found = await listing.catch(ignoreApiError(403))
    if (!found) out.note(`warning: you may not list ${kind}; ${machine} may store the only copy of their data`)
    return found ?? []
  }
  const volumes = await listOrWarn('PersistentVolumes', findVolumes(session, machine))
  const unitState = await listOrWarn('Units', findUnitState(session, machine))

  if (volumes.length > 0)
    out.note(
      `warning: ${machine} stores the only copy of these volumes. They do not move, and their pods cannot run elsewhere:`,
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
  return { ...(volumes.length > 0 && { volumes }), ...(unitState.length > 0 && { unitState }) }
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
