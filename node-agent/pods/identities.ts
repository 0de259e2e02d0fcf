/**
 * The namespace UID and the owners of each pod on this machine, under which its logs and usage are filed. They are
 * stored on disk, because the pod may be gone from the API by the time that the machine is back from an outage.
 */
import { isDeepStrictEqual } from 'node:util'
import type { Logger } from 'pino'
import * as z from 'zod'
import { Namespace } from '../../crds/index.ts'
import type { ApiObject } from '../../crds/kind/kind.ts'
import { Pod } from '../../crds/kubernetes/index.ts'
import { ignoreApiError } from '../../lib/client/api-error.ts'
import type { ApiClient } from '../../lib/client/client.ts'
import { DONE, type Result } from '../../lib/controller/controller.ts'
import { createLoop } from '../../lib/controller/loop.ts'
import type { Runnable } from '../../lib/controller/runnable.ts'
import { ownerChain } from '../../lib/domain/workloads/owner-chain.ts'
import { isStaticUid, uidOf } from '../bound-objects.ts'
import { isInNamespace } from '../namespace-uids.ts'
import { openObjectCache } from '../object-cache.ts'
import { createWarnOnce } from '../warn-once.ts'

export const PodIdentity = z.object({
  namespace: z.string(),
  namespaceUid: z.string(),
  /** The pod itself comes first, and its top-level owner last. */
  owners: z.array(z.object({ kind: z.string(), name: z.string() })).min(1),
  labels: z.record(z.string(), z.string()),
})
export type PodIdentity = z.output<typeof PodIdentity>

export interface PodIdentities extends Runnable {
  /** Undefined until the API server has confirmed the namespace, and after the pod's containers have been removed. */
  get(podUid: string): PodIdentity | undefined
  count(): number
  /** Sets the machine's pods. `retainedUids` are the pods that may still have containers. */
  track(pods: readonly Readonly<Pod>[], retainedUids: ReadonlySet<string>): void
}

interface Options {
  readonly client: ApiClient
  readonly dataDir: string
  readonly log: Logger
}

interface IdentityFile extends ApiObject {
  readonly identity: PodIdentity
}

const KIND = 'PodIdentity'
const RETRY_MS = 5_000

export async function openPodIdentities({ client, dataDir, log }: Options): Promise<PodIdentities> {
  const files = openObjectCache<IdentityFile>(dataDir, KIND)
  const warn = createWarnOnce(log)
  const stored = await files.load(({ identity }) => PodIdentity.parse(identity))
  const known = new Map([...stored].map(([uid, { identity }]) => [uid, identity]))
  const saved = new Map(known)
  const loop = createLoop()
  let pods: readonly Readonly<Pod>[] = []
  let retained: ReadonlySet<string> = new Set(known.keys())

  const identify = async (signal: AbortSignal): Promise<void> => {
    const namespaces = new Map<string, Namespace | undefined>()
    for (const pod of pods) {
      const { namespace = '', labels = {} } = pod.metadata
      let namespaceUid = known.get(uidOf(pod))?.namespaceUid
      if (namespaceUid === undefined) {
        if (!namespaces.has(namespace))
          namespaces.set(namespace, await client.get(Namespace, namespace, { signal }).catch(ignoreApiError(404)))
        const current = namespaces.get(namespace)
        if (current && (isStaticUid(uidOf(pod)) || (await isInNamespace({ client, signal }, Pod, pod, current))))
          namespaceUid = current.metadata.uid
      }
      if (namespaceUid) known.set(uidOf(pod), { namespace, namespaceUid, owners: ownerChain(pod), labels })
    }
  }
  const save = async (): Promise<void> => {
    const current = new Set([...retained, ...pods.map(uidOf)])
    for (const uid of known.keys()) if (!current.has(uid)) known.delete(uid)
    const obsolete = [...saved.keys()].filter((uid) => !known.has(uid))
    await files.remove(obsolete)
    for (const uid of obsolete) saved.delete(uid)
    const changed = [...known].filter(([uid, identity]) => !isDeepStrictEqual(saved.get(uid), identity))
    await files.save(
      changed.map(([uid, identity]) => ({ apiVersion: 'v1', kind: KIND, metadata: { name: uid, uid }, identity })),
    )
    for (const [uid, identity] of changed) saved.set(uid, identity)
  }
  /** A failure costs only history, so it does not count against the agent's health. */
  const sync = async (signal: AbortSignal): Promise<Result> => {
    let result: Result = DONE
    const retryAfter = (message: string) => (error: unknown) => {
      if (!signal.aborted) warn(message, error)
      result = { requeueAfterMs: RETRY_MS }
    }
    await identify(signal).catch(retryAfter("failed to read the pods' namespaces, will retry"))
    await save().catch(retryAfter("failed to save the pods' identities, will retry"))
    return result
  }
  return {
    name: 'pod-identities',
    start: (signal) => loop.run({ sync: () => sync(signal), isLongRunning: true }, signal),
    get: (uid) => known.get(uid),
    count: () => known.size,
    track: (listed, retainedUids) => {
      pods = listed
      retained = retainedUids
      loop.wake()
    },
  }
}
