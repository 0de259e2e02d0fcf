/** Warns every client of the data that a drain, a removal or a deletion leaves on a machine. */

import { CONTROLLERS_USER } from '../../crds/access/identity.ts'
import { completedBackups } from '../../crds/backup/volume-backup.ts'
import { LoadedImage } from '../../crds/image/loaded-image.ts'
import { DataCopy, Machine, PersistentVolume, Pod, StatefulSet, Unit, VolumeBackup } from '../../crds/index.ts'
import type { Kind } from '../../crds/kind/kind.ts'
import { isDraining } from '../../crds/machine/drain.ts'
import { offerNewerCopy } from '../../lib/domain/backups/restore-risks.ts'
import { copiesOf, isKept } from '../../lib/domain/data-copies/copies.ts'
import { findMovableData, type MovableData } from '../../lib/domain/data-copies/movable.ts'
import {
  describeMachineData,
  describePinnedData,
  describePinnedPods,
  describeSoleCopies,
  MAX_NAMED,
  type SoleCopy,
} from '../../lib/domain/data-copies/on-machine.ts'
import { findPeers, hasHealthyReplica, type RedundancySources } from '../../lib/domain/data-copies/redundancy.ts'
import { describeStayingState, findStayingCopies, findStayingState } from '../../lib/domain/data-copies/staying.ts'
import { findSoleCopies } from '../../lib/domain/images/holders.ts'
import { activeRequest } from '../../lib/domain/machines/drain-request.ts'
import { isKnownUnreadable } from '../../lib/domain/machines/state.ts'
import { mayLeaveState } from '../../lib/domain/workloads/unit-failover.ts'
import { abbreviateList } from '../../lib/util/text.ts'
import type { AdmissionPlugin } from '../registry/admission.ts'
import { objectOf } from '../registry/entry.ts'
import type { Registry } from '../registry/registry.ts'
import { describeContainerFiles } from './container-files.ts'
import type { PluginContext } from './dynamic/context.ts'
import { type ListVisible, listStored, visibleTo } from './visible-objects.ts'

export function machineDataWarnings(context: PluginContext): AdmissionPlugin {
  const { registry } = context
  return {
    handles: (kind, { options }) => kind.key === Machine.key && options.author?.user !== CONTROLLERS_USER,
    validate: (object, request) => {
      const machine = object as Machine
      const previous = request.previous as Machine | undefined
      if (previous === undefined) return
      const listVisible = visibleTo(request, context)
      const isDrain = startsLeavingData(machine, previous)
      const isCordon = machine.spec?.unschedulable && !previous.spec?.unschedulable
      if (!isDrain && !isCordon) return
      const warnings = (isDrain ? describeDrain : describeCordon)(machine, listVisible, registry)
      for (const warning of [...warnings, ...describeContainerFiles(machine, listVisible)]) request.warn(warning)
    },
    validateDelete: (object, request) =>
      describeDeletion(object as Machine, visibleTo(request, context), registry).forEach(request.warn),
  }
}

function startsLeavingData(machine: Readonly<Machine>, previous: Readonly<Machine>): boolean {
  const request = activeRequest(machine)
  const before = activeRequest(previous)
  const startsRequest = request !== undefined && request.id !== before?.id
  const startsRemoval = request?.remove === true && !before?.remove
  return startsRequest || startsRemoval || (isDraining(machine) && !isDraining(previous))
}

function describeDrain(machine: Readonly<Machine>, listVisible: ListVisible, registry: Registry): string[] {
  const { name } = machine.metadata
  const { moveVolumes, remove = false } = activeRequest(machine) ?? {}
  const moving = moveVolumes
    ? findMovableData(name, listStored(registry, PersistentVolume), listStored(registry, Unit), remove)
    : undefined
  const { warnings: data, staying } = describeStayingData(name, listVisible, registry, moving)
  const pinsPods = staying.some(({ copy, isCurrent }) => isCurrent && copy.spec.owner.kind !== 'Unit')
  if (pinsPods && !remove) data.push(describePinnedPods(name))
  if (data.length > 0 && !moveVolumes) data.push(...suggestMove(machine))
  const images = describeSoleImages(machine, listVisible, registry)
  if (images === undefined) return data
  return [...data, `${images}; other machines copy them while it is drained and running, see "flotilla image list"`]
}

function describeDeletion(machine: Readonly<Machine>, listVisible: ListVisible, registry: Registry): string[] {
  const { name } = machine.metadata
  const { warnings: data, isAtRisk } = describeStayingData(name, listVisible, registry)
  if (isAtRisk)
    data.push(
      `the fleet loses that data with ${name}, unless it is replicated; to use its backups, run "flotilla volume restore --all"`,
    )
  const images = describeSoleImages(machine, listVisible, registry)
  if (images) data.push(`${images}; see "flotilla image list", and load them again`)
  return [...data, ...describeContainerFiles(machine, listVisible), ...offerRemainingCopies(name, listVisible)]
}

/** "kubectl drain" begins with a plain cordon. */
function describeCordon(machine: Readonly<Machine>, listVisible: ListVisible, registry: Registry): string[] {
  const { name } = machine.metadata
  const copies = listVisible<DataCopy>(DataCopy) ?? []
  const atRisk = copies.filter((copy) => copy.spec.machineName === name && mayBeLeftBehind(copy, registry))
  const ofSameUnits = atRisk.flatMap(({ spec }) => copiesOf(copies, spec.owner))
  const others = copies.filter((copy) => !ofSameUnits.includes(copy))
  const sources = createRedundancySources(listVisible, registry)
  const warnings = [...describeMachineData(name, ofSameUnits, sources), ...describePinnedData(name, others)]
  return warnings.length > 0 ? [...warnings, ...suggestMove(machine)] : []
}

function mayBeLeftBehind({ spec, status }: DataCopy, registry: Registry): boolean {
  if (spec.owner.kind !== 'Unit' || status?.role !== 'Current') return false
  const entry = registry.find({ kind: Unit, namespace: undefined, name: spec.owner.name })
  return entry !== undefined && mayLeaveState(objectOf(entry) as Unit)
}

function suggestMove(machine: Readonly<Machine>): string[] {
  const command = `flotilla drain ${machine.metadata.name} --move-volumes`
  return isKnownUnreadable(machine) ? [] : [`to move volumes and unit state with their workloads, use "${command}"`]
}

interface StayingData {
  readonly warnings: string[]
  readonly staying: readonly SoleCopy[]
  /** False if all of it has a healthy replica. */
  readonly isAtRisk: boolean
}

function describeStayingData(
  name: string,
  listVisible: ListVisible,
  registry: Registry,
  moving?: MovableData,
): StayingData {
  const copies = listVisible<DataCopy>(DataCopy)
  const sources = createRedundancySources(listVisible, registry)
  const staying = copies && findStayingCopies(name, copies, moving)
  const ofCopies = staying ? describeSoleCopies(name, staying, sources) : describeMachineData(name, undefined, sources)
  const units = findStayingState(name, listVisible<Unit>(Unit) ?? [], moving)
  const warnings = [...ofCopies, ...describeStayingState(name, units)]
  const isReplicated = staying?.every(({ copy, isCurrent }) => isCurrent && hasHealthyReplica(findPeers(copy, sources)))
  if (isReplicated && units.length === 0) return { warnings, staying: staying ?? [], isAtRisk: false }
  const advice = `copy that data before you erase ${name} or run "apt purge flotilla" on it; "flotilla volume list" shows all of it`
  return { warnings: [...warnings, advice], staying: staying ?? [], isAtRisk: true }
}

/** A user who may list a StatefulSet may know which of its members are healthy. */
function createRedundancySources(listVisible: ListVisible, registry: Registry): RedundancySources {
  const find = <T>(kind: Kind, namespace: string | undefined, name: string): T | undefined => {
    const entry = registry.find({ kind, namespace, name })
    return entry && (objectOf(entry) as T)
  }
  return {
    listSets: (namespace) => listVisible<StatefulSet>(StatefulSet, namespace) ?? [],
    listBackups: (namespace) => listVisible<VolumeBackup>(VolumeBackup, namespace) ?? [],
    findPod: (namespace, name) => find<Pod>(Pod, namespace, name),
    findMachine: (name) => find<Machine>(Machine, undefined, name),
  }
}

function describeSoleImages(
  machine: Readonly<Machine>,
  listVisible: ListVisible,
  registry: Registry,
): string | undefined {
  if (machine.status?.loadedImages === undefined) return undefined
  const visible = listVisible<LoadedImage>(LoadedImage)
  const sole = findSoleCopies(machine, visible ?? listStored(registry, LoadedImage), listStored(registry, Machine))
  if (sole.length === 0) return undefined
  const references = sole.map(({ spec }) => spec.reference)
  const images = visible
    ? `these loaded images: ${abbreviateList(references, MAX_NAMED)}`
    : 'loaded images that you may not list'
  return `${machine.metadata.name} stores the only available copy of ${images}`
}

/** For the claims and Units that lose their data, names the copies elsewhere that are newer than the backup. */
function offerRemainingCopies(name: string, listVisible: ListVisible): string[] {
  const copies = listVisible<DataCopy>(DataCopy) ?? []
  const remaining = copies.filter(({ spec }) => spec.machineName !== name)
  const lost = copies
    .filter(({ spec }) => spec.machineName === name)
    .filter(({ status }) => status?.role === 'Current' || status?.reason === 'LeftBehind')
  return lost.flatMap(({ spec: { owner } }) => {
    const own = copiesOf(remaining, owner)
    if (!own.some(isKept)) return []
    const backups = listVisible<VolumeBackup>(VolumeBackup, owner.namespace) ?? []
    return offerNewerCopy(completedBackups(backups, owner), own) ?? []
  })
}
