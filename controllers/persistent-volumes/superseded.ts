/**
 * Rebinds a claim whose volume was replaced after the backup from which the server was restored. The volume's machine
 * reports the successor. If that one was replaced too, its machine reports the next.
 */

import { KEEP_UNTIL, REPLACED_BY, REPLACED_VOLUME, RESTORED_FROM, SUPERSEDED_BY } from '../../crds/keys/volumes.ts'
import { controllerOf } from '../../crds/kind/owners.ts'
import { PersistentVolume, PersistentVolumeClaim, type Pod } from '../../crds/kubernetes/index.ts'
import {
  claimKeyOf,
  directoryMachine,
  directoryState,
  heldBy,
  isDirectoryName,
  type Successor,
  supersededBy,
} from '../../crds/machine/volume-directories.ts'
import { ignoreApiError, writeUnlessChanged } from '../../lib/client/api-error.ts'
import type { ApiWriter, Draft } from '../../lib/client/client.ts'
import { type Informer, keyOf } from '../../lib/client/informer.ts'
import { DONE, type Reconcile } from '../../lib/controller/controller.ts'
import type { EventRecorder } from '../../lib/controller/events.ts'
import type { Disruption } from '../../lib/domain/workloads/disruption-target.ts'
import { isActive } from '../../lib/domain/workloads/pod-state.ts'
import { deleteDisruptedPod } from '../disruption/delete-pod.ts'
import { claimKeysOf } from '../scheduler/volume-claims.ts'
import { directoryFor } from './plan.ts'

type Claim = Readonly<PersistentVolumeClaim>
type Volume = Readonly<PersistentVolume>

interface Options {
  readonly client: Pick<ApiWriter, 'create' | 'delete' | 'patch'>
  readonly claims: Informer<PersistentVolumeClaim>
  readonly volumes: Informer<PersistentVolume>
  readonly pods: Informer<Pod>
  readonly events: Pick<EventRecorder, 'record'>
}

interface Observed {
  readonly volume: Volume
  readonly successor: Successor
  readonly claim: Claim
  readonly findVolume: (name: string) => Volume | undefined
}

interface Change {
  readonly annotations?: Readonly<Record<string, string | null>>
  readonly spec?: object
}

type Step =
  | { readonly do: 'create volume'; readonly draft: Draft<typeof PersistentVolume> }
  | { readonly do: 'change volume'; readonly volume: Volume; readonly change: Change }
  | { readonly do: 'rebind claim' | 'release' }

const POLL_MS = 1_000

/** Returns undefined while it waits, and if the successor is not one that the claim may get. */
export function planRebinding(observed: Observed): Step | undefined {
  const { volume, successor, claim, findVolume } = observed
  const { name } = volume.metadata
  if (!belongsTo(volume, claim) || successor.name === name)
    return { do: 'change volume', volume, change: { annotations: { [SUPERSEDED_BY]: null } } }
  if (heldBy(volume)) return undefined
  const previousName = claim.metadata.annotations?.[REPLACED_VOLUME] ?? ''
  if (claim.spec.volumeName !== name) return previousName === name ? { do: 'release' } : undefined
  // The deletion would also release the successor, which may hold the data of a later claim with the same name.
  if (claim.metadata.deletionTimestamp) return undefined
  const previous = findVolume(previousName)
  if (previous && supersededBy(previous) && belongsTo(previous, claim)) return undefined
  const next = findVolume(successor.name)
  return next ? planBinding(next, observed) : planCreation(observed)
}

function planCreation({ volume, successor: { name, machine }, claim }: Observed): Step | undefined {
  if (machine === undefined || !isDirectoryName(name)) return undefined
  const reclaimPolicy = volume.spec.persistentVolumeReclaimPolicy
  const draft = directoryFor(claim, { name, machine, reclaimPolicy, state: 'Created' })
  const annotations = {
    ...draft.metadata.annotations,
    [RESTORED_FROM]: volume.metadata.annotations?.[RESTORED_FROM] ?? '',
  }
  return { do: 'create volume', draft: { ...draft, metadata: { ...draft.metadata, annotations } } }
}

function planBinding(next: Volume, { volume, claim }: Observed): Step | undefined {
  if (!belongsTo(next, claim)) {
    // A volume that its machine is about to delete is created again afterward.
    if (claimKeyOf(next) !== keyOf(claim) || next.status?.phase !== 'Released' || directoryState(next) === 'Removed')
      return undefined
    // Its phase is still Released, so its machine would act on a policy of Delete.
    const spec = { claimRef: { uid: claim.metadata.uid }, persistentVolumeReclaimPolicy: 'Retain' }
    return {
      do: 'change volume',
      volume: next,
      change: { annotations: { [REPLACED_BY]: null, [KEEP_UNTIL]: null }, spec },
    }
  }
  if (next.status?.phase !== 'Bound') return undefined
  const { persistentVolumeReclaimPolicy } = volume.spec
  if (directoryMachine(next) && next.spec.persistentVolumeReclaimPolicy !== persistentVolumeReclaimPolicy)
    return { do: 'change volume', volume: next, change: { spec: { persistentVolumeReclaimPolicy } } }
  return { do: 'rebind claim' }
}

function belongsTo(volume: Volume, claim: Claim): boolean {
  return volume.spec.claimRef?.uid === claim.metadata.uid
}

export function reconcileSuperseded(options: Options): Reconcile {
  const { claims, volumes } = options
  return async ({ name }, { signal }) => {
    const volume = volumes.get(name)
    if (volume === undefined) return DONE
    const successor = supersededBy(volume)
    const claim = claims.get(claimKeyOf(volume) ?? '')
    if (successor === undefined || claim === undefined) return DONE
    const observed = { volume, successor, claim, findVolume: volumes.get }
    const step = planRebinding(observed)
    if (step) await writeUnlessChanged(async () => void (await apply(step, observed, options, signal)))
    return { requeueAfterMs: POLL_MS }
  }
}

async function apply(step: Step, observed: Observed, options: Options, signal: AbortSignal): Promise<unknown> {
  const { client, events } = options
  const { volume, successor, claim } = observed
  const { name, uid } = volume.metadata
  const patch = ({ metadata }: Volume | Claim, { annotations, spec }: Change) =>
    ({
      type: 'merge',
      body: { metadata: { resourceVersion: metadata.resourceVersion, annotations }, spec },
      signal,
    }) as const
  switch (step.do) {
    case 'create volume':
      return client.create(PersistentVolume, step.draft, { signal })
    case 'change volume':
      return client.patch(PersistentVolume, step.volume.metadata.name, patch(step.volume, step.change))
    case 'rebind claim': {
      const change = { annotations: { [REPLACED_VOLUME]: name }, spec: { volumeName: successor.name } }
      const { namespace = '' } = claim.metadata
      return client.patch(PersistentVolumeClaim, claim.metadata.name, { ...patch(claim, change), namespace })
    }
    case 'release': {
      await replacePods(claim, options, signal)
      const annotations = { [SUPERSEDED_BY]: null, [REPLACED_BY]: successor.name }
      const spec = { claimRef: { uid }, persistentVolumeReclaimPolicy: 'Retain' }
      await client.patch(PersistentVolume, name, patch(volume, { annotations, spec }))
      const message = `bound to volume ${successor.name}, which replaced ${name} after the server's backup was taken`
      const subject = { apiVersion: 'v1', kind: 'PersistentVolumeClaim', metadata: claim.metadata }
      return events.record(subject, { type: 'Normal', reason: 'Rebound', message })
    }
  }
}

/** The pods were placed for the replaced volume. Those without a controller stay, since nothing would recreate them. */
async function replacePods(claim: Claim, { client, pods }: Options, signal: AbortSignal): Promise<void> {
  const message = `the volume of claim ${claim.metadata.name} was replaced`
  const disruption: Disruption = { reason: 'DeletionByVolumeReplacement', message }
  for (const pod of pods.inGroup(claimKeysOf, keyOf(claim))) {
    if (!pod.spec.nodeName || !isActive(pod) || !controllerOf(pod.metadata)) continue
    await deleteDisruptedPod(client, pod, disruption, { signal }).catch(ignoreApiError(404))
  }
}
