/** Pods that still wait for a Job to count them, though it is gone: nothing else would let them go. */
import type { Logger } from 'pino'
import { Job, type Pod } from '../../../crds/core/index.ts'
import { isApiError } from '../../../lib/api-error.ts'
import type { ApiReader, ApiWriter } from '../../../lib/client.ts'
import { aborted, type Clock, systemClock } from '../../../lib/clock.ts'
import { createController, DONE, type Reconcile } from '../../../lib/controller.ts'
import { type Informer, keyOf, namespaceOf } from '../../../lib/informer.ts'
import { group, type Runnable } from '../../../lib/runnable.ts'
import { isTracked } from './counts.ts'
import { letGo } from './tracking-finalizer.ts'

interface OrphansOptions {
  readonly client: Pick<ApiReader, 'get'> & Pick<ApiWriter, 'patch'>
  readonly jobs: Pick<Informer<Job>, 'get' | 'subscribe'>
  readonly pods: Pick<Informer<Pod>, 'get' | 'list' | 'inGroup' | 'subscribe'>
  readonly log: Logger
  readonly clock?: Clock
}

export function createOrphans({ client, jobs, pods, log, clock = systemClock }: OrphansOptions): Runnable {
  const ownerOf = ({ metadata }: Readonly<Pod>) => metadata.ownerReferences?.find(({ controller }) => controller)
  const isOrphan = (pod: Readonly<Pod> | undefined): pod is Readonly<Pod> => {
    if (pod === undefined || !isTracked(pod)) return false
    const owner = ownerOf(pod)
    return owner === undefined || jobs.get(`${pod.metadata.namespace}/${owner.name}`)?.metadata.uid !== owner.uid
  }
  const reconcile: Reconcile = async ({ name: key }, { signal }) => {
    const pod = pods.get(key)
    if (!isOrphan(pod)) return DONE
    // What we see of Jobs may be behind: a pod that is let go too early is not counted.
    const owner = ownerOf(pod)
    const job = owner && (await find(owner.name, pod.metadata.namespace ?? '', signal))
    if (owner === undefined || job?.metadata.uid !== owner.uid) await letGo(client, pod, signal)
    return DONE
  }
  const find = async (name: string, namespace: string, signal: AbortSignal): Promise<Job | undefined> => {
    try {
      return await client.get(Job, name, { namespace, signal })
    } catch (error) {
      if (isApiError(error, 404)) return undefined
      throw error
    }
  }
  const controller = createController({ name: 'pods without their Job', reconcile, log, clock })
  const look = (pod: Readonly<Pod> | undefined): void => {
    if (isOrphan(pod)) controller.enqueue(keyOf(pod))
  }
  const following: Runnable = {
    name: 'Jobs that go',
    start: async (signal) => {
      const onJob = (key: string): void => {
        if (jobs.get(key) !== undefined) return
        for (const pod of pods.inGroup(namespaceOf, key.slice(0, key.indexOf('/')))) look(pod)
      }
      const unsubscribes = [pods.subscribe((key) => look(pods.get(key))), jobs.subscribe(onJob)]
      for (const pod of pods.list()) look(pod)
      await aborted(signal)
      for (const unsubscribe of unsubscribes) unsubscribe()
    },
  }
  return group('pods without their Job', [controller, following])
}
