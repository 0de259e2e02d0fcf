/** Creates the claim of each `ephemeral` volume. The pod owns the claim, so the garbage collector deletes it with the pod. */
import type { Logger } from 'pino'
import { PersistentVolumeClaim, type Pod } from '../../crds/kubernetes/index.ts'
import { isApiError } from '../../lib/client/api-error.ts'
import type { ApiWriter, Draft } from '../../lib/client/client.ts'
import type { Informer } from '../../lib/client/informer.ts'
import { createController, DONE, type Reconcile } from '../../lib/controller/controller.ts'
import type { EventRecorder } from '../../lib/controller/events.ts'
import { ephemeralClaimName, isOwnedByPod } from '../../lib/domain/workloads/pod-sources.ts'
import { isActive } from '../../lib/domain/workloads/pod-state.ts'

interface Options {
  readonly client: Pick<ApiWriter, 'create'>
  readonly claims: Pick<Informer<PersistentVolumeClaim>, 'get'>
  readonly pods: Pick<Informer<Pod>, 'get'>
  readonly events: Pick<EventRecorder, 'record'>
  readonly log: Logger
}

export function hasEphemeralVolume({ spec }: Readonly<Pod>): boolean {
  return spec.volumes?.some(({ ephemeral }) => ephemeral) ?? false
}

/** Reconciles pods by key. */
export function createEphemeralClaims({ client, claims, pods, events, log }: Options) {
  const reconcile: Reconcile = async ({ name: key }, { signal }) => {
    const pod = pods.get(key)
    if (pod === undefined || !isActive(pod)) return DONE
    const warn = (message: string) => events.record(pod, { type: 'Warning', reason: 'FailedBinding', message })
    for (const draft of ephemeralClaims(pod)) {
      const { name, namespace } = draft.metadata
      const existing = claims.get(`${namespace}/${name}`)
      if (existing && !isOwnedByPod(existing, pod))
        warn(`claim ${name} exists and was not created for this pod; delete it or rename the volume`)
      if (existing) continue
      await client.create(PersistentVolumeClaim, draft, { signal }).catch((error: Error) => {
        if (isApiError(error, 409)) return
        warn(`cannot create claim ${name}: ${error.message}`)
        throw error
      })
    }
    return DONE
  }
  return createController({ name: 'ephemeral-claims', reconcile, log, workers: 4 })
}

function ephemeralClaims({ metadata, spec }: Readonly<Pod>): Draft<typeof PersistentVolumeClaim>[] {
  const { name, namespace = '', uid = '' } = metadata
  const owner = { apiVersion: 'v1', kind: 'Pod', name, uid, controller: true, blockOwnerDeletion: true }
  return (spec.volumes ?? []).flatMap((volume) => {
    const template = volume.ephemeral?.volumeClaimTemplate
    if (template === undefined) return []
    const { labels, annotations } = template.metadata ?? {}
    const identity = { name: ephemeralClaimName(name, volume.name), namespace, ownerReferences: [owner] }
    return {
      metadata: { ...identity, ...(labels && { labels }), ...(annotations && { annotations }) },
      spec: template.spec ?? {},
    }
  })
}
