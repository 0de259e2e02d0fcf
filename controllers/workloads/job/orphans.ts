/** Removes the tracking finalizer from pods whose Job has been deleted or has released them. */
import { Job, Pod } from '../../../crds/core/index.ts'
import { isApiError } from '../../../lib/api-error.ts'
import { aborted, systemClock } from '../../../lib/clock.ts'
import { createController, DONE, type Reconcile } from '../../../lib/controller.ts'
import { type Informer, keyOf, namespaceOf } from '../../../lib/informer.ts'
import { group, type Runnable } from '../../../lib/runnable.ts'
import type { WorkloadOptions } from '../shared/controller.ts'
import { isTracked, removeTrackingFinalizer } from './tracking-finalizer.ts'

interface OrphanCleanerOptions extends WorkloadOptions {
  readonly jobs: Pick<Informer<Job>, 'get' | 'subscribe'>
  readonly pods: Pick<Informer<Pod>, 'get' | 'list' | 'inGroup' | 'subscribe'>
}

export function createOrphanCleaner(options: OrphanCleanerOptions): Runnable {
  const { client, events, jobs, pods, log, clock = systemClock } = options
  const ownerOf = ({ metadata }: Readonly<Pod>) => metadata.ownerReferences?.find(({ controller }) => controller)
  const isOrphan = (pod: Readonly<Pod> | undefined): pod is Readonly<Pod> => {
    if (pod === undefined || !isTracked(pod)) return false
    const owner = ownerOf(pod)
    return owner === undefined || jobs.get(`${pod.metadata.namespace}/${owner.name}`)?.metadata.uid !== owner.uid
  }
  const reconcile: Reconcile = async ({ name: key }, { signal }) => {
    const pod = pods.get(key)
    if (!isOrphan(pod)) return DONE
    // The Job cache may lag, and a pod that loses its finalizer too early is never counted.
    const owner = ownerOf(pod)
    const { name, namespace = '' } = pod.metadata
    const job = owner && (await find(owner.name, namespace, signal))
    if (owner === undefined || job?.metadata.uid !== owner.uid)
      await client.patch(Pod, name, { namespace, type: 'merge', body: removeTrackingFinalizer(pod), signal })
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
  const controller = createController({
    name: 'job-orphans',
    reconcile,
    log,
    clock,
    warnings: { events, objectOf: pods.get },
  })
  const enqueueIfOrphan = (pod: Readonly<Pod> | undefined): void => {
    if (isOrphan(pod)) controller.enqueue(keyOf(pod))
  }
  const watching: Runnable = {
    name: 'job-orphans watches',
    start: async (signal) => {
      const onJob = (key: string): void => {
        if (jobs.get(key) !== undefined) return
        for (const pod of pods.inGroup(namespaceOf, key.slice(0, key.indexOf('/')))) enqueueIfOrphan(pod)
      }
      const unsubscribes = [pods.subscribe((key) => enqueueIfOrphan(pods.get(key))), jobs.subscribe(onJob)]
      for (const pod of pods.list()) enqueueIfOrphan(pod)
      await aborted(signal)
      for (const unsubscribe of unsubscribes) unsubscribe()
    },
  }
  return group('job-orphans', [controller, watching])
}
