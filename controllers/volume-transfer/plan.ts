/**
 * Decides the next step of a VolumeTransfer. Pure. Each step is one write, which triggers the next.
 *
 * The data goes into a new volume, so the old one stays intact until the claim has been rebound. The hold is an
 * annotation on the old volume: rebinding the claim also ends it.
 */

import type { ApiObject, Kind } from '../../crds/kind/kind.ts'
import { controllerOf } from '../../crds/kind/owners.ts'
import { PersistentVolume, PersistentVolumeClaim, type Pod } from '../../crds/kubernetes/index.ts'
import {
  directoryMachine,
  HELD_BY,
  heldBy,
  REPLACED_BY,
  REPLACED_VOLUME,
} from '../../crds/machine/volume-directories.ts'
import { isFinished, newVolumeName, type TransferStatus, VolumeTransfer } from '../../crds/machine/volume-transfer.ts'
import { isTerminal } from '../../lib/workloads/pod-state.ts'
import { admit, boundVolume, isMachineReady, type Observed, siblingTransfers } from './admit.ts'

type Volume = Readonly<PersistentVolume>

export type Step =
  /** A merge patch, conditional on the version of `object`. */
  | { readonly do: 'patch'; readonly kind: Kind; readonly object: ApiObject; readonly patch: Patch }
  | { readonly do: 'report'; readonly status: TransferStatus }
  | { readonly do: 'stop'; readonly pods: readonly Readonly<Pod>[] }
  | { readonly do: 'create claim' | 'create volume' | 'recreate pods' | 'delete' }

interface Patch {
  readonly metadata?: object
  readonly spec?: object
}

export const FINALIZER = 'flotilla.dev/volume-transfer'
const AGENT_TIMEOUT_MS = 30_000
/** How long a disruption budget may delay the eviction of a pod. */
const EVICTION_TIMEOUT_MS = 300_000
const RETENTION_MS = 86_400_000

const patch = (kind: Kind, object: ApiObject, change: Patch): Step => ({ do: 'patch', kind, object, patch: change })
const hold = (volume: Volume, uid: string | undefined | null) =>
  patch(PersistentVolume, volume, { metadata: { annotations: { [HELD_BY]: uid } } })
const report = (status: TransferStatus): Step => ({ do: 'report', status })
const fail = (message: string): Step => report({ phase: 'Failed', message })
const phaseAgeMs = ({ transfer, now }: Observed) => now.getTime() - Date.parse(transfer.status?.phaseTime ?? '')

/** Returns undefined while the transfer waits for a change or a deadline. */
export function plan(observed: Observed): Step | undefined {
  const { transfer } = observed
  const { finalizers = [], deletionTimestamp } = transfer.metadata
  const { phase } = transfer.status ?? {}
  if (isFinished(transfer)) return cleanUp(observed)
  if (phase === 'Switching') return switchOver(observed)
  // A Unit's agent has no step at which it could be rolled back.
  if (deletionTimestamp && !(transfer.spec.unitName && phase === 'Finishing')) return fail('it was canceled')
  if (!finalizers.includes(FINALIZER))
    return patch(VolumeTransfer, transfer, { metadata: { finalizers: [...finalizers, FINALIZER] } })
  if (phase === undefined) {
    const admitted = admit(observed)
    return typeof admitted === 'string' ? fail(admitted) : report(admitted)
  }
  const failure = findFailure(observed)
  if (failure) return fail(failure)
  return transfer.spec.unitName ? planUnit(observed) : planClaim(observed)
}

function findFailure(observed: Observed): string | undefined {
  const { transfer, unit, machines } = observed
  const { claimName, unitName } = transfer.spec
  const { phase, machineName, sourceMachine, sourceVolume, progress } = transfer.status ?? {}
  if (progress?.error) return `${machineName}: ${progress.error}`
  if (unitName && phase === 'Finishing')
    return machines.some(({ metadata }) => metadata.name === machineName) ? undefined : `${machineName} was removed`
  const lost = [machineName, sourceMachine].find((name) => name && !isMachineReady(name, observed))
  if (lost) return `machine ${lost} is not ready`
  if (progress === undefined && phaseAgeMs(observed) > AGENT_TIMEOUT_MS)
    return `the agent on ${machineName} has not started to copy; upgrade it if it is older than the server`
  if (unitName && unit?.status?.machineName !== machineName) return `unit/${unitName} has left ${machineName}`
  if (observed.claimOf(claimName)?.metadata.deletionTimestamp) return 'the claim is being deleted'
  if (sourceMachine && boundVolume(claimName, observed)?.metadata.name !== sourceVolume)
    return 'the claim has lost its volume'
  return undefined
}

/** The agent stops and starts a Unit itself, so that the Unit keeps its machine. */
function planUnit({ transfer }: Observed): Step | undefined {
  const { phase, progress } = transfer.status ?? {}
  if (progress?.completed !== phase) return undefined
  return report(phase === 'Copying' ? { phase: 'Finishing' } : { phase: 'Succeeded', message: progress?.note })
}

function planClaim(observed: Observed): Step | undefined {
  const { transfer, users } = observed
  const { phase, progress, sourceMachine } = transfer.status ?? {}
  if (phase === 'Copying') return progress?.completed && beginStopping(observed)
  if (isBoundElsewhere(observed)) return report({ phase: 'Copying' })
  if (phase === 'Stopping') {
    const running = unstoppedPods(observed)
    const pods = running.filter(
      (pod) => !pod.metadata.deletionTimestamp || !isMachineReady(pod.spec.nodeName, observed),
    )
    if (pods.length > 0 && phaseAgeMs(observed) > EVICTION_TIMEOUT_MS)
      return fail(transfer.status?.message ?? 'its pods could not be stopped')
    if (running.length > 0) return pods.length > 0 ? { do: 'stop', pods } : undefined
    return observed.claimOf(transfer.spec.claimName) ? report({ phase: 'Finishing' }) : { do: 'create claim' }
  }
  const writer = sourceMachine && users.find((pod) => isOnMachine(pod) && pod.status?.phase === 'Running')
  if (writer) return fail(`pod ${writer.metadata.name} started during the final copy`)
  return progress?.completed === 'Finishing' ? report({ phase: 'Switching' }) : undefined
}

/** The pods are listed after the hold is in effect, so no later pod can mount the volume. */
function beginStopping(observed: Observed): Step | undefined {
  const { transfer, users } = observed
  // A pod with several claims is stopped once, when all of them have been copied.
  if (siblingTransfers(observed).some(({ status }) => !status?.progress?.completed)) return undefined
  const volume = boundVolume(transfer.spec.claimName, observed)
  const holder = volume && heldBy(volume)
  if (volume && holder !== transfer.metadata.uid) {
    const isTaken = observed.others.some((other) => other.metadata.uid === holder && !isFinished(other))
    return isTaken ? fail('another transfer of the claim is in progress') : hold(volume, transfer.metadata.uid)
  }
  const recorded = transfer.status?.pods ?? []
  const added = users.filter((pod) => !isTerminal(pod) && !recorded.some(({ uid }) => uid === pod.metadata.uid))
  const pods = [...recorded, ...added.map(toStoppedPod)]
  return report({ phase: 'Stopping', sourceVolume: volume?.metadata.name, pods })
}

function toStoppedPod({ metadata, spec }: Readonly<Pod>): NonNullable<TransferStatus['pods']>[number] {
  const { name, uid = '', labels, annotations, ownerReferences } = metadata
  if (controllerOf(metadata) || metadata.deletionTimestamp) return { name, uid }
  const { nodeName: _, ephemeralContainers: __, ...unbound } = spec
  const manifest = { metadata: { name, labels, annotations, ownerReferences }, spec: unbound }
  return { name, uid, manifest: JSON.stringify(manifest) }
}

/** A claim that had no volume can get an empty one at any time during a restore. */
function isBoundElsewhere(observed: Observed): boolean {
  const { transfer } = observed
  const name = boundVolume(transfer.spec.claimName, observed)?.metadata.name
  return name !== undefined && name !== transfer.status?.sourceVolume && name !== newVolumeName(transfer)
}

/** After its agent has confirmed the deletion, a pod remains only for its finalizers. */
function isOnMachine(pod: Readonly<Pod>): boolean {
  return Boolean(pod.spec.nodeName) && !isTerminal(pod) && pod.metadata.deletionGracePeriodSeconds !== 0
}

function unstoppedPods({ transfer, users }: Observed): Readonly<Pod>[] {
  return users.filter((pod) => isOnMachine(pod) && transfer.status?.pods?.some(({ uid }) => uid === pod.metadata.uid))
}

function switchOver(observed: Observed): Step | undefined {
  const { transfer, claimOf, volumeOf } = observed
  const { machineName, sourceMachine, sourceVolume } = transfer.status ?? {}
  const [claim, old, volumeName] = [claimOf(transfer.spec.claimName), volumeOf(sourceVolume), newVolumeName(transfer)]
  if (claim === undefined) return fail('the claim was deleted')
  if (isBoundElsewhere(observed)) return report({ phase: 'Copying' })
  if (volumeOf(volumeName) === undefined) return { do: 'create volume' }
  if (claim.spec.volumeName !== volumeName) {
    const metadata = { annotations: { [REPLACED_VOLUME]: claim.spec.volumeName } }
    return patch(PersistentVolumeClaim, claim, { metadata, spec: { volumeName } })
  }
  // With another uid in its claimRef, the binder releases the volume, and the reclaim policy decides what follows.
  if (old && old.spec.claimRef?.uid === claim.metadata.uid) {
    const persistentVolumeReclaimPolicy = sourceMachine ? 'Delete' : 'Retain'
    const spec = { claimRef: { uid: transfer.metadata.uid }, persistentVolumeReclaimPolicy }
    // A retained volume can be bound again.
    const annotations = { [REPLACED_BY]: volumeName, ...(!sourceMachine && { [HELD_BY]: null }) }
    return patch(PersistentVolume, old, { metadata: { annotations }, spec })
  }
  if (hasPodsToRecreate(observed)) return { do: 'recreate pods' }
  if (old && isMachineReady(sourceMachine, observed)) return undefined
  const source = old ? `; the copy on ${sourceMachine} is deleted when that machine is ready` : ''
  const replaced = old ? `; the replaced data is kept in persistentvolume/${sourceVolume}` : ''
  return report({ phase: 'Succeeded', message: `the data is on ${machineName}${sourceMachine ? source : replaced}` })
}

function hasPodsToRecreate({ transfer }: Observed): boolean {
  return transfer.status?.pods?.some(({ manifest }) => manifest) ?? false
}

function cleanUp(observed: Observed): Step | undefined {
  const { transfer, volumeOf } = observed
  const { uid, finalizers = [], deletionTimestamp } = transfer.metadata
  const current = boundVolume(transfer.spec.claimName, observed)
  if (current && heldBy(current) === uid) return hold(current, null)
  if (hasPodsToRecreate(observed)) return { do: 'recreate pods' }
  const old = volumeOf(transfer.status?.sourceVolume)
  const replaced = old && directoryMachine(old) && old.spec.claimRef?.uid === uid ? old : undefined
  if (replaced?.spec.persistentVolumeReclaimPolicy === 'Retain' && transfer.spec.discardReplaced)
    return patch(PersistentVolume, replaced, { spec: { persistentVolumeReclaimPolicy: 'Delete' } })
  // The finalizer stays while replaced data exists, so that a request to discard it cannot be lost.
  if (finalizers.includes(FINALIZER) && (!replaced || deletionTimestamp))
    return patch(VolumeTransfer, transfer, { metadata: { finalizers: finalizers.filter((one) => one !== FINALIZER) } })
  return !replaced && !deletionTimestamp && phaseAgeMs(observed) > RETENTION_MS ? { do: 'delete' } : undefined
}
