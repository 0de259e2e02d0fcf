/** Decides how a PersistentVolumeClaim gets its volume, and what happens to a volume without a claim. Pure. */

import {
  BINDING_MODE,
  DELETED_IN_USE,
  DIRECTORY_MACHINE,
  DIRECTORY_PROVISIONER,
  DIRECTORY_STATE,
  KEEP_UNTIL,
  NEWER_COPY,
  PREVIOUS_RECLAIM_POLICY,
  RELEASE_TIME,
  REPLACED_BY,
  USED_BYTES,
} from '../../crds/keys/volumes.ts'
import type { PersistentVolume, PersistentVolumeClaim, Pod, StorageClass } from '../../crds/kubernetes/index.ts'
import type { Machine } from '../../crds/machine/machine.ts'
import {
  claimKeyOf,
  type DirectoryState,
  directoryMachine,
  directoryState,
  isErasedWithClaim,
  isToBeRemoved,
  mayContainData,
  PROVISIONER_ANNOTATION,
} from '../../crds/machine/volume-directories.ts'
import type { Draft } from '../../lib/client/client.ts'
import { keyOf } from '../../lib/client/informer.ts'
import type { EventDetails } from '../../lib/controller/events.ts'
import { type Copy, isUnknownData, mayBeUnknownData } from '../../lib/domain/data-copies/copies.ts'
import { isDeletedInUse, needsDeletionMark, UNDO_PERIOD_MS } from '../../lib/domain/data-copies/deleted-claims.ts'
import { isReachableFrom } from '../../lib/domain/data-copies/volume-affinity.ts'
import { isTerminal } from '../../lib/domain/workloads/pod-state.ts'
import {
  assignVolumes,
  candidatesFor,
  findVolumeMismatch,
  isDelayed,
  isProvisionable,
  isReservedFor,
  requestOf,
  sizeOf,
  WAIT_FOR_FIRST_CONSUMER,
  whyNotProvisionable,
} from './matching.ts'

type Claim = Readonly<PersistentVolumeClaim>
type Volume = Readonly<PersistentVolume>

/** An unbound claim whose first pod has been placed. */
export interface Consumer {
  readonly claim: Claim
  readonly machine: Readonly<Machine>
}

export interface ObservedClaim {
  readonly claim: Claim
  /** At least the volume that the claim names or, if it names none, those that it can get. */
  readonly volumes: readonly Volume[]
  readonly classes: readonly Readonly<StorageClass>[]
  /** The pods that use the claim. */
  readonly pods: readonly Readonly<Pod>[]
  /** All claims that compete for volumes with delayed binding, this one included, in a stable order. */
  readonly consumers: () => readonly Consumer[]
  /** The copies of the claim's data. They are read only while it is unbound. */
  readonly listCopies?: () => readonly Copy[]
  readonly now: Date
}

/** Sets the policy Retain, and changes the annotations that make a volume expire. */
export interface RetainStep {
  readonly do: 'retain'
  readonly volume: Volume
  readonly annotations: Readonly<Record<string, string | null>>
}

/** One step at a time: its write triggers the next. */
export type ClaimStep =
  | { readonly do: 'change'; readonly body: { readonly metadata: object; readonly spec?: object } }
  | {
      readonly do: 'report'
      readonly status: NonNullable<PersistentVolumeClaim['status']>
      readonly event?: EventDetails
    }
  | { readonly do: 'create'; readonly draft: Draft<typeof PersistentVolume> }
  /** Binds an existing volume. */
  | { readonly do: 'take'; readonly volume: Volume }
  /** Raises the volume's capacity to the claim's request. */
  | { readonly do: 'expand'; readonly volume: Volume }
  /** Records on the volume that its claim was deleted while in use. */
  | { readonly do: 'mark'; readonly volume: Volume }
  | RetainStep
  | { readonly do: 'wait'; readonly event: EventDetails }

/** Keeps a claim while pods use it. */
export const PROTECTION = 'kubernetes.io/pvc-protection'
/** Keeps a volume while it is bound. */
export const VOLUME_PROTECTION = 'kubernetes.io/pv-protection'
export const DEFAULT_CLASS = 'storageclass.kubernetes.io/is-default-class'
const BETA_CLASS = 'volume.beta.kubernetes.io/storage-class'

const warning = (reason: string, message: string): EventDetails => ({ type: 'Warning', reason, message })
const wait = (event: EventDetails): ClaimStep => ({ do: 'wait', event })
const without = (finalizers: readonly string[], one: string) => finalizers.filter((each) => each !== one)

export function planClaim(observed: ObservedClaim): ClaimStep | undefined {
  const { claim, volumes } = observed
  const { metadata, spec, status } = claim
  if (metadata.deletionTimestamp) return planDeletion(observed)
  const accepted = accept(observed)
  if (accepted) return accepted
  const marked = markNewerCopy(observed)
  if (marked) return marked
  if (!spec.volumeName) return find(observed)
  const volume = volumes.find(({ metadata: { name } }) => name === spec.volumeName)
  if (volume && volume.spec.claimRef?.uid === metadata.uid) return keepBound(claim, volume)
  const refusal = volume ? whyNotBindable(volume, claim) : 'it does not exist'
  if (volume && refusal === undefined) return { do: 'take', volume }
  const message = `cannot bind volume ${spec.volumeName}: ${refusal}. Create a matching volume of that name, or restore a backup: flotilla volume restore pvc/${keyOf(claim)}`
  if (status?.phase !== 'Bound') return wait(warning('FailedBinding', message))
  return { do: 'report', status: { ...status, phase: 'Lost' }, event: warning('ClaimLost', message) }
}

/**
 * Protects a claim that was deleted through a server of 0.4.0, which did not mark its volume. A claim with an owner is
 * erased as that owner's retention policy requests.
 */
function markEarlierDeletion(claim: ObservedClaim['claim'], volumes: readonly Volume[]): ClaimStep | undefined {
  if (claim.metadata.ownerReferences?.length) return undefined
  const volume = volumes.find((each) => needsDeletionMark(claim, each))
  return volume && { do: 'mark', volume }
}

function planDeletion({ claim, volumes, pods, now }: ObservedClaim): ClaimStep | undefined {
  const { finalizers = [] } = claim.metadata
  if (firstMachine(pods) !== undefined) return markEarlierDeletion(claim, volumes)
  if (!finalizers.includes(PROTECTION)) return undefined
  const bound = volumes.find(({ spec }) => spec.claimRef?.uid === claim.metadata.uid)
  const retention = bound && keepForUndo(bound, now)
  if (retention) return retention
  return { do: 'change', body: { metadata: { finalizers: without(finalizers, PROTECTION) } } }
}

/** Adds the finalizer, the default class, and the annotations that describe the class to the scheduler. */
function accept({ claim, classes }: ObservedClaim): ClaimStep | undefined {
  const { metadata, spec } = claim
  const { finalizers = [], annotations = {} } = metadata
  const fallback = classes.find((each) => each.metadata.annotations?.[DEFAULT_CLASS] === 'true')?.metadata.name
  const className = spec.storageClassName ?? (spec.volumeName ? undefined : (annotations[BETA_CLASS] ?? fallback))
  const { provisioner, volumeBindingMode } = classes.find((each) => each.metadata.name === className) ?? {}
  const wanted = {
    [PROVISIONER_ANNOTATION]: provisioner,
    [BINDING_MODE]: volumeBindingMode === WAIT_FOR_FIRST_CONSUMER ? WAIT_FOR_FIRST_CONSUMER : undefined,
  }
  const changed = spec.volumeName ? [] : Object.entries(wanted).filter(([key, value]) => annotations[key] !== value)
  if (finalizers.includes(PROTECTION) && spec.storageClassName === className && changed.length === 0) return undefined
  return {
    do: 'change',
    body: {
      metadata: {
        finalizers: [...without(finalizers, PROTECTION), PROTECTION],
        ...(changed.length > 0 && {
          annotations: Object.fromEntries(changed.map(([key, value]) => [key, value ?? null])),
        }),
      },
      ...(className !== undefined && { spec: { storageClassName: className } }),
    },
  }
}

/** Tells the scheduler and the diagnosis that the claim gets no empty volume. */
function markNewerCopy({ claim, listCopies }: ObservedClaim): ClaimStep | undefined {
  const name = claim.spec.volumeName ? undefined : listCopies?.().find(isUnknownData)?.metadata.name
  if (name === claim.metadata.annotations?.[NEWER_COPY]) return undefined
  return { do: 'change', body: { metadata: { annotations: { [NEWER_COPY]: name ?? null } } } }
}

/** For a volume that the claim names. */
function whyNotBindable(volume: Volume, claim: Claim): string | undefined {
  const { claimRef, storageClassName = '' } = volume.spec
  if (volume.metadata.deletionTimestamp) return 'it is being deleted'
  if (claimRef && (claimRef.uid || claimKeyOf(volume) !== keyOf(claim))) return 'it belongs to another claim'
  if (!claimRef && storageClassName !== (claim.spec.storageClassName ?? storageClassName))
    return `its storageClassName is "${storageClassName}"`
  return findVolumeMismatch(volume, claim)
}

function keepBound(claim: Claim, volume: Volume): ClaimStep | undefined {
  const { capacity, accessModes } = volume.spec
  const { phase, capacity: reported } = claim.status ?? {}
  if (phase !== 'Bound' || reported?.storage !== capacity?.storage)
    return {
      do: 'report',
      status: { phase: 'Bound', ...(capacity && { capacity }), ...(accessModes && { accessModes }) },
    }
  // The claim's users may not be allowed to read the volume.
  const used = volume.metadata.annotations?.[USED_BYTES]
  if (used !== claim.metadata.annotations?.[USED_BYTES])
    return { do: 'change', body: { metadata: { annotations: { [USED_BYTES]: used ?? null } } } }
  if (directoryState(volume) === 'Missing') return wait(warning('DirectoryMissing', missingMessage(volume)))
  if (requestOf(claim) <= sizeOf(volume)) return undefined
  // The size of a directory is not enforced, so only the number changes.
  if (directoryMachine(volume) !== undefined) return { do: 'expand', volume }
  const message = `volume ${volume.metadata.name} cannot be expanded automatically; enlarge its disk and raise its spec.capacity`
  return wait(warning('VolumeResizeFailed', message))
}

function missingMessage(volume: Volume): string {
  const { name } = volume.metadata
  const claim = volume.spec.claimRef
  const command = claim ? `flotilla why pvc/${claim.namespace}/${claim.name}` : `kubectl describe pv ${name}`
  return `the directory of volume ${name} is missing on machine ${directoryMachine(volume)}; for the next steps, run: ${command}`
}

/** A volume that is reserved for the claim, else the smallest that matches, else a new directory. */
function find(observed: ObservedClaim): ClaimStep | undefined {
  const { claim, volumes, pods } = observed
  const own = volumes.filter((volume) => claimKeyOf(volume) === keyOf(claim))
  const taken = own.find(({ spec }) => spec.claimRef?.uid === claim.metadata.uid)
  if (taken) return { do: 'change', body: { metadata: {}, spec: { volumeName: taken.metadata.name } } }
  const volume = own.find((each) => isReservedFor(each, claim)) ?? choose(observed)
  if (volume) return { do: 'take', volume }
  // A record without a role may turn out to be such a copy.
  if (observed.listCopies?.().some(mayBeUnknownData)) return undefined
  const machine = firstMachine(pods)
  const { storageClassName = '' } = claim.spec
  const storageClass = observed.classes.find(({ metadata }) => metadata.name === storageClassName)
  const isOurs = storageClass?.provisioner === DIRECTORY_PROVISIONER
  const obstacle = whyNotProvisionable(claim)
  const hasCandidates = candidatesFor(claim, volumes).length > 0
  if (obstacle && !hasCandidates)
    return wait(
      warning('ProvisioningFailed', `the claim ${obstacle}; recreate it without that field, or create a volume for it`),
    )
  if (machine === undefined && (isOurs || hasCandidates))
    return wait({
      type: 'Normal',
      reason: WAIT_FOR_FIRST_CONSUMER,
      message: 'waiting for first consumer to be created before binding',
    })
  if (isOurs && machine && !obstacle) {
    const directory = { name: `pvc-${claim.metadata.uid}`, machine, reclaimPolicy: storageClass.reclaimPolicy }
    return { do: 'create', draft: directoryFor(claim, { ...directory, state: 'Pending' }) }
  }
  const where = machine && isDelayed(claim) ? ` on machine ${machine}` : ''
  const message = `no available volume of class "${storageClassName}" matches${where}, and Flotilla provisions none for that class; create a PersistentVolume`
  return wait(warning('FailedBinding', message))
}

export function firstMachine(pods: readonly Readonly<Pod>[]): string | undefined {
  return pods.find((pod) => pod.spec.nodeName && !isTerminal(pod))?.spec.nodeName
}

/** With delayed binding, leaves a volume for every other claim that the scheduler has placed. */
function choose({ claim, volumes, consumers }: ObservedClaim): Volume | undefined {
  const candidates = candidatesFor(claim, volumes)
  if (!isDelayed(claim) || candidates.length === 0) return candidates[0]
  const usable = ({ claim: one, machine }: Consumer) =>
    candidatesFor(one, volumes)
      .filter((volume) => isReachableFrom(volume, machine))
      .map(({ metadata }) => metadata.name)
  // Claims that can fall back to a new directory choose last.
  const canFallBack = ({ claim: one }: Consumer) => Number(isProvisionable(one))
  const ordered = consumers().toSorted((one, other) => canFallBack(one) - canFallBack(other))
  const name = assignVolumes(new Map(ordered.map((one) => [keyOf(one.claim), usable(one)]))).get(keyOf(claim))
  return candidates.find(({ metadata }) => metadata.name === name)
}

export function claimReference({ metadata: { name, namespace, uid } }: Claim) {
  return { apiVersion: 'v1', kind: 'PersistentVolumeClaim', name, namespace, uid }
}

interface Directory {
  readonly name: string
  readonly machine: string
  readonly state: DirectoryState
  readonly reclaimPolicy: string | undefined
}

export function directoryFor(claim: Claim, { name, machine, state, reclaimPolicy }: Directory) {
  const matchFields = [{ key: 'metadata.name', operator: 'In', values: [machine] }]
  const annotations = {
    [DIRECTORY_MACHINE]: machine,
    [DIRECTORY_STATE]: state,
    'pv.kubernetes.io/provisioned-by': DIRECTORY_PROVISIONER,
  }
  return {
    metadata: { name, annotations, finalizers: [VOLUME_PROTECTION] },
    spec: {
      csi: { driver: DIRECTORY_PROVISIONER, volumeHandle: name },
      capacity: claim.spec.resources?.requests,
      accessModes: claim.spec.accessModes,
      claimRef: claimReference(claim),
      persistentVolumeReclaimPolicy: reclaimPolicy,
      storageClassName: claim.spec.storageClassName,
      volumeMode: 'Filesystem',
      nodeAffinity: { required: { nodeSelectorTerms: [{ matchFields }] } },
    },
  } as Draft<typeof PersistentVolume>
}

export interface ObservedVolume {
  readonly volume: Volume
  /** The claim that `claimRef` names. */
  readonly claim: Claim | undefined
  readonly hasMachine: (name: string) => boolean
  readonly now: Date
}

export type VolumeStep =
  | { readonly do: 'report'; readonly phase: string; readonly reason?: string; readonly message?: string }
  | { readonly do: 'finalize'; readonly finalizers: readonly string[] }
  | RetainStep
  /** The machine that would remove the directory no longer exists. */
  | { readonly do: 'delete' }

export function planVolume({ volume, claim, hasMachine, now }: ObservedVolume): VolumeStep | undefined {
  const { metadata, spec, status } = volume
  const { finalizers = [], deletionTimestamp } = metadata
  const isProtected = finalizers.includes(VOLUME_PROTECTION)
  if (!deletionTimestamp && !isProtected) return { do: 'finalize', finalizers: [...finalizers, VOLUME_PROTECTION] }
  const { uid } = spec.claimRef ?? {}
  const phase = !uid ? 'Available' : claim?.metadata.uid === uid ? 'Bound' : 'Released'
  // The claim's finalizer may have been removed by hand.
  const retention = phase === 'Released' ? keepForUndo(volume, now) : cancelExpiry(volume, claim)
  if (retention) return retention
  const machine = directoryMachine(volume)
  const isStranded = machine !== undefined && !hasMachine(machine)
  const problem = problemOf(volume, isStranded)
  if (phase !== status?.phase || problem?.reason !== status.reason) return { do: 'report', phase, ...problem }
  if (!deletionTimestamp) return isToBeRemoved(volume) && isStranded ? { do: 'delete' } : undefined
  // The agent removes a directory only while its volume exists.
  const awaitsAgent = isToBeRemoved(volume) && mayContainData(volume) && !isStranded
  if (!isProtected || phase === 'Bound' || awaitsAgent) return undefined
  return { do: 'finalize', finalizers: without(finalizers, VOLUME_PROTECTION) }
}

/** Precedes the phase Released, in which the agent would delete the volume. Deleting the volume too overrides it. */
function keepForUndo(volume: Volume, now: Date): RetainStep | undefined {
  const { metadata, status } = volume
  if (status?.phase === 'Released' || metadata.deletionTimestamp) return undefined
  if (!isDeletedInUse(volume) || !isErasedWithClaim(volume)) return undefined
  const expiry = new Date(now.getTime() + UNDO_PERIOD_MS).toISOString()
  const annotations = {
    [DELETED_IN_USE]: null,
    [RELEASE_TIME]: now.toISOString(),
    [KEEP_UNTIL]: expiry,
    [PREVIOUS_RECLAIM_POLICY]: 'Delete',
  }
  return { do: 'retain', volume, annotations }
}

/** For a kept volume that an administrator has given to a claim. The policy stays, because they may rely on it. */
function cancelExpiry(volume: Volume, claim: Claim | undefined): RetainStep | undefined {
  const { annotations = {} } = volume.metadata
  if (claim?.metadata.deletionTimestamp) return undefined
  if (annotations[KEEP_UNTIL] === undefined || annotations[REPLACED_BY] !== undefined) return undefined
  return { do: 'retain', volume, annotations: { [KEEP_UNTIL]: null, [PREVIOUS_RECLAIM_POLICY]: null } }
}

function problemOf(volume: Volume, isStranded: boolean): { reason: string; message: string } | undefined {
  if (isStranded) {
    const message = `machine ${directoryMachine(volume)} stored its data and was removed; join it again under that name, or restore a backup: flotilla volume restore pvc/${claimKeyOf(volume) ?? 'NAME'}`
    return { reason: 'MachineRemoved', message }
  }
  return directoryState(volume) === 'Missing'
    ? { reason: 'DirectoryMissing', message: missingMessage(volume) }
    : undefined
}
