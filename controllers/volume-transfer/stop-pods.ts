/** Takes claims out of use: holds their volumes, records their pods, and stops them. Pure. */
import { controllerOf } from '../../crds/kind/owners.ts'
import { PersistentVolume, type Pod } from '../../crds/kubernetes/index.ts'
import { heldBy } from '../../crds/machine/volume-directories.ts'
import { type TransferStatus, transferOperation } from '../../crds/machine/volume-transfer.ts'
import { isTerminal } from '../../lib/domain/workloads/pod-state.ts'
import { firstResult } from '../../lib/util/first-result.ts'
import {
  boundVolume,
  hasFailedDisk,
  hasReadyMachine,
  type Members,
  type Observed,
  type Transfer,
  targetVolumeName,
} from './observed.ts'
import { hold, report, type Step, WAIT } from './steps.ts'

type StoppedPod = NonNullable<TransferStatus['pods']>[number]

/** The time for an agent to kill a pod and confirm it. */
const CONFIRMATION_MS = 10_000

/** The pods are listed after the holds are in effect, so no later pod can mount a volume. */
export function holdClaims(members: Members, observed: Observed): Step | undefined {
  const unswitched = members.filter(
    (member) => observed.getClaim(member.spec.claimName)?.spec.volumeName !== targetVolumeName(member),
  )
  return (
    firstResult(unswitched, (member) => holdVolume(member, observed)) ??
    firstResult(unswitched, (member) => recordPods(member, observed))
  )
}

function holdVolume(transfer: Transfer, observed: Observed): Step | undefined {
  const volume = boundVolume(transfer.spec.claimName, observed)
  return volume && heldBy(volume) !== transfer.metadata.uid ? hold(PersistentVolume, volume, transfer) : undefined
}

function recordPods(transfer: Transfer, observed: Observed): Step | undefined {
  const { spec, status } = transfer
  const sourceVolume = boundVolume(spec.claimName, observed)?.metadata.name ?? status?.sourceVolume
  if (status?.pods && sourceVolume === status.sourceVolume) return undefined
  const added = observed.listClaimPods(spec.claimName).filter((pod) => !isTerminal(pod) && !isRecorded(pod, transfer))
  return report(transfer, { sourceVolume, pods: [...(status?.pods ?? []), ...added.map(toStoppedPod)] })
}

function isRecorded({ metadata }: Readonly<Pod>, { status }: Transfer): boolean {
  return status?.pods?.some(({ uid }) => uid === metadata.uid) ?? false
}

function toStoppedPod({ metadata, spec }: Readonly<Pod>): StoppedPod {
  const { name, uid = '', labels, annotations, ownerReferences } = metadata
  if (controllerOf(metadata) || metadata.deletionTimestamp) return { name, uid }
  const { nodeName: _, ephemeralContainers: __, ...unbound } = spec
  const manifest = { metadata: { name, labels, annotations, ownerReferences }, spec: unbound }
  return { name, uid, manifest: JSON.stringify(manifest) }
}

/** Returns undefined once the recorded pods have left their machines. */
export function stopPods(members: Members, observed: Observed): Step | undefined {
  const recorded = members.flatMap((member) =>
    observed.listClaimPods(member.spec.claimName).filter((pod) => isRecorded(pod, member)),
  )
  const running = [...new Set(recorded)].filter(isOnMachine)
  if (running.length === 0) return undefined
  const pods = running.filter((pod) => !pod.metadata.deletionTimestamp || isAbandoned(pod, members[0], observed))
  return pods.length > 0 ? { do: 'stop', leader: members[0], pods } : WAIT
}

/** Whether the transfer does not wait for the pod's agent. On a failed disk, the agent gets the pod's grace period. */
export function isAbandoned({ metadata, spec }: Readonly<Pod>, leader: Transfer, observed: Observed): boolean {
  if (!hasFailedDisk(spec.nodeName, observed) || transferOperation(leader) === 'Move')
    return !hasReadyMachine(spec.nodeName, observed)
  return observed.now.getTime() > Date.parse(metadata.deletionTimestamp ?? '') + CONFIRMATION_MS
}

/** After its agent has confirmed the deletion, a pod remains only for its finalizers. */
export function isOnMachine(pod: Readonly<Pod>): boolean {
  return Boolean(pod.spec.nodeName) && !isTerminal(pod) && pod.metadata.deletionGracePeriodSeconds !== 0
}

export function recreatePods(transfer: Transfer): Step | undefined {
  return transfer.status?.pods?.some(({ manifest }) => manifest) ? { do: 'recreate pods', transfer } : undefined
}
