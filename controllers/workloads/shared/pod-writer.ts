/** Writes what a maker of pods has decided, and tells it in Kubernetes' words. */
import { Pod } from '../../../crds/core/index.ts'
import type { ApiObject } from '../../../crds/kind.ts'
import { unlessChanged } from '../../../lib/api-error.ts'
import type { ApiWriter, Draft } from '../../../lib/client.ts'
import type { EventRecorder } from '../../../lib/events.ts'
import type { MutationCache } from '../../mutation-cache.ts'
import { ownerReference } from '../../owner-references.ts'
import { asDeleted } from './pods.ts'

export interface PodWriterOptions {
  readonly client: Pick<ApiWriter, 'create' | 'delete' | 'patch'>
  readonly events: Pick<EventRecorder, 'record'>
  /** Learns of every write. */
  readonly newest: MutationCache<Pod>
  readonly owner: Readonly<ApiObject>
  readonly signal: AbortSignal
}

export interface PodWriter {
  create(draft: Draft<typeof Pod>): Promise<void>
  delete(pod: Readonly<Pod>): Promise<void>
  /** Makes it the owner's own, or nobody's. */
  adopt(pod: Readonly<Pod>): Promise<void>
  release(pod: Readonly<Pod>): Promise<void>
}

export function createPodWriter({ client, events, newest, owner, signal }: PodWriterOptions): PodWriter {
  const { namespace = '', uid: ownUid } = owner.metadata
  const say = (type: 'Normal' | 'Warning', reason: string, message: string) =>
    events.record(owner, { type, reason, message })
  const setOwners = async ({ metadata }: Readonly<Pod>, isOwn: boolean): Promise<void> => {
    const others = (metadata.ownerReferences ?? []).filter(({ uid }) => uid !== ownUid)
    const ownerReferences = isOwn ? [...others, ownerReference(owner)] : others
    const body = { metadata: { uid: metadata.uid, resourceVersion: metadata.resourceVersion, ownerReferences } }
    await unlessChanged(async () =>
      newest.learn(await client.patch(Pod, metadata.name, { namespace, type: 'merge', body, signal })),
    )
  }
  return {
    create: async (draft) => {
      try {
        const pod = await client.create(Pod, draft, { namespace, signal })
        newest.learn(pod)
        say('Normal', 'SuccessfulCreate', `Created pod: ${pod.metadata.name}`)
      } catch (error) {
        say('Warning', 'FailedCreate', `Error creating: ${error instanceof Error ? error.message : error}`)
        throw error
      }
    },
    delete: async (pod) => {
      const { name, uid = '' } = pod.metadata
      const isDone = await unlessChanged(() => client.delete(Pod, name, { namespace, uid, signal }))
      newest.learn(asDeleted(pod, new Date()))
      if (isDone) say('Normal', 'SuccessfulDelete', `Deleted pod: ${name}`)
    },
    adopt: (pod) => setOwners(pod, true),
    release: (pod) => setOwners(pod, false),
  }
}
