/** Pins a `local` or `hostPath` volume to the machine of its current copy, if its node affinity does not. Pure. */

import { PINNED_TO, USED_ON_SEVERAL } from '../../crds/keys/volumes.ts'
import { controllerOf } from '../../crds/kind/owners.ts'
import { PersistentVolume } from '../../crds/kubernetes/index.ts'
import { type Copy, findCurrent } from '../../lib/domain/data-copies/copies.ts'
import { isDeclaredShared, namedMachine, pinnedMachine } from '../../lib/domain/data-copies/volume-affinity.ts'
import { isTerminal } from '../../lib/domain/workloads/pod-state.ts'
import { findVolume, type Observed, type Volume } from './observed.ts'
import type { Step } from './steps.ts'

export function pinVolume(observed: Observed): Step | undefined {
  const copy = findCurrent(observed.copies)
  const volume = copy && findVolume(copy, observed)
  if (copy === undefined || volume === undefined) return undefined
  if (isNewlySpread(copy, volume, observed)) return annotate(volume, USED_ON_SEVERAL, 'true')
  const machineName = chooseMachine(copy, volume, observed)
  if (machineName === volume.metadata.annotations?.[PINNED_TO]) return undefined
  return annotate(volume, PINNED_TO, machineName ?? null)
}

function annotate(volume: Volume, key: string, value: string | null): Step {
  const metadata = { annotations: { [key]: value } }
  return { do: 'patch', kind: PersistentVolume, object: volume, patch: { metadata } }
}

/** Whether the pods of an unpinned ReadWriteMany claim are on several machines, and the volume does not record that. */
function isNewlySpread({ status }: Copy, volume: Volume, observed: Observed): boolean {
  if (!status?.report?.isLocal || pinnedMachine(volume) !== undefined || wasSpread(volume)) return false
  const hasManyWriters = observed.claim?.spec.accessModes?.includes('ReadWriteMany') === true
  return hasManyWriters && new Set(listPodMachines(observed)).size > 1
}

function wasSpread({ metadata }: Volume): boolean {
  return metadata.annotations?.[USED_ON_SEVERAL] === 'true'
}

function listPodMachines({ pods }: Observed): string[] {
  return pods.filter((pod) => !isTerminal(pod)).flatMap(({ spec }) => spec.nodeName || [])
}

function chooseMachine({ spec, status }: Copy, volume: Volume, observed: Observed): string | undefined {
  const isLocal = status?.report?.isLocal
  if (isLocal === false || isDeclaredShared(volume) || wasSpread(volume) || isMeantForManyMachines(observed))
    return undefined
  const pinned = pinnedMachine(volume)
  if (pinned !== undefined || isLocal === undefined) return pinned

  const isUsedElsewhere = listPodMachines(observed).some((name) => name !== spec.machineName)
  return namedMachine(volume) !== undefined || isUsedElsewhere ? undefined : spec.machineName
}

function isMeantForManyMachines({ claim, pods }: Observed): boolean {
  const hasManyReaders = claim?.spec.accessModes?.includes('ReadOnlyMany')
  return hasManyReaders || pods.some(({ metadata }) => controllerOf(metadata)?.kind === 'DaemonSet')
}
