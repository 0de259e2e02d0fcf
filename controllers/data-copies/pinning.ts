/** Pins a `local` or `hostPath` volume to the machine of its current copy, if its node affinity does not. Pure. */
import { controllerOf } from '../../crds/kind/owners.ts'
import { PersistentVolume } from '../../crds/kubernetes/index.ts'
import { isDeclaredShared, isReachableFrom, PINNED_TO, pinnedMachine } from '../../crds/machine/volume-affinity.ts'
import { type Copy, findCurrent } from '../../lib/data-copies/copies.ts'
import { isTerminal } from '../../lib/workloads/pod-state.ts'
import { findVolume, type Observed, type Volume } from './observed.ts'
import type { Step } from './steps.ts'

export function pinVolume(observed: Observed): Step | undefined {
  const copy = findCurrent(observed.copies)
  const volume = copy && findVolume(copy, observed)
  if (copy === undefined || volume === undefined) return undefined
  const machineName = chooseMachine(copy, volume, observed)
  if (machineName === volume.metadata.annotations?.[PINNED_TO]) return undefined
  const metadata = { annotations: { [PINNED_TO]: machineName ?? null } }
  return { do: 'patch', kind: PersistentVolume, object: volume, patch: { metadata } }
}

function chooseMachine({ spec, status }: Copy, volume: Volume, observed: Observed): string | undefined {
  const isLocal = status?.report?.isLocal
  if (isLocal === false || isDeclaredShared(volume) || isMeantForManyMachines(observed)) return undefined
  const pinned = pinnedMachine(volume)
  if (pinned !== undefined || isLocal === undefined) return pinned

  const eligible = observed.machines.filter((machine) => isReachableFrom(volume, machine))
  const isAmbiguous = volume.spec.nodeAffinity?.required === undefined || eligible.length > 1
  const placed = observed.pods.filter((pod) => pod.spec.nodeName && !isTerminal(pod))
  const isUsedElsewhere = placed.some((pod) => pod.spec.nodeName !== spec.machineName)
  return isAmbiguous && !isUsedElsewhere ? spec.machineName : undefined
}

function isMeantForManyMachines({ claim, pods }: Observed): boolean {
  const allowsMany = claim?.spec.accessModes?.some((mode) => mode === 'ReadWriteMany' || mode === 'ReadOnlyMany')
  return allowsMany || pods.some(({ metadata }) => controllerOf(metadata)?.kind === 'DaemonSet')
}
