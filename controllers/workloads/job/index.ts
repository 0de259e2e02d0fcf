/**
 * The Job controller: runs a Job's pods, counts their results, and deletes the Job when its TTL expires. Each status is
 * written conditionally on the version that it was computed from, so no pod is counted twice.
 */

import { type Selector, selects } from '../../../crds/kind/label-selector.ts'
import { Job, type Pod } from '../../../crds/kubernetes/index.ts'
import type { Informer } from '../../../lib/client/informer.ts'
import type { EventDetails } from '../../../lib/controller/events.ts'
import { group, type Runnable } from '../../../lib/controller/runnable.ts'
import { type Context, createWorkloadController, type Owners, type WorkloadOptions } from '../shared/controller.ts'
import type { Source } from '../shared/dependents.ts'
import { ownPods } from '../shared/pods.ts'
import { createOrphanCleaner } from './orphans.ts'
import { type Action, plan } from './plan.ts'
import { newPod } from './pod.ts'
import { isTracked, removeTrackingFinalizer, trackAdoptedPod } from './tracking-finalizer.ts'

export interface JobOptions extends WorkloadOptions {
  readonly jobs: Owners<Job>
  readonly pods: Source<Pod> & Pick<Informer<Pod>, 'inGroup'>
}

const CONTROLLER_NAME = 'kubernetes.io/job-controller'

export function createJobs(options: JobOptions): Runnable {
  const apply = async (job: Readonly<Job>, action: Action, { pods, signal }: Context<Job, { pods: Pod }>) => {
    const { name, namespace = '', uid = '', resourceVersion = '' } = job.metadata
    // The version guards against a TTL that has just been extended.
    if (action.do === 'expire') return options.client.delete(Job, name, { namespace, uid, resourceVersion, signal })
    if (action.do === 'create') return pods.create(newPod(job, action.index))
    if (isTracked(action.pod)) await pods.patch(action.pod, removeTrackingFinalizer(action.pod))
    if (action.do === 'delete') await pods.delete(action.pod)
  }
  const controller = createWorkloadController<Job, { pods: Pod }>(options, {
    name: 'job',
    kind: Job,
    owners: options.jobs,
    manages: ({ spec }) => (spec.managedBy ?? CONTROLLER_NAME) === CONTROLLER_NAME,
    owns: { pods: { ...ownPods(options.pods, selectorOf), onAdopt: trackAdoptedPod } },
    plan: (job, context) => {
      const { actions, status, requeueAfterMs } = plan({ job, pods: context.pods.items, nowMs: context.nowMs })
      const writes = actions.map((action) => () => apply(job, action, context))
      return { writes, status, statusFirst: true, statusEvents: conditionEvents(job, status), requeueAfterMs }
    },
  })
  return group('job', [controller, createOrphanCleaner(options)])
}

/** A stored Job may have a manual selector that misses its own template. It then neither adopts nor releases pods. */
function selectorOf({ spec: { selector, template } }: Readonly<Job>): Selector | undefined {
  return selector && selects(selector, template.metadata?.labels ?? {}) ? selector : undefined
}

function conditionEvents(job: Readonly<Job>, next: Job['status']): EventDetails[] {
  return (next?.conditions ?? []).flatMap(({ type, status, reason = '', message = '' }): EventDetails[] => {
    if (job.status?.conditions?.some((before) => before.type === type && before.status === status)) return []
    if (type === 'Complete') return [{ type: 'Normal', reason: 'Completed', message: 'Job completed' }]
    if (type === 'Failed') return [{ type: 'Warning', reason, message }]
    return type === 'Suspended'
      ? [{ type: 'Normal', reason: status === 'True' ? 'Suspended' : 'Resumed', message }]
      : []
  })
}
