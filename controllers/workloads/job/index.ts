/**
 * The Job controller: runs a Job's pods, counts their results, and deletes the Job when its TTL expires. Each status is
 * written conditionally on the version that it was computed from, so no pod is counted twice.
 */

import { CRON_JOB_NAME } from '../../../crds/keys/workloads.ts'
import { type Selector, selects } from '../../../crds/kind/label-selector.ts'
import { controllerOf } from '../../../crds/kind/owners.ts'
import { Job, Pod } from '../../../crds/kubernetes/index.ts'
import { ignoreApiError } from '../../../lib/client/api-error.ts'
import type { Draft } from '../../../lib/client/client.ts'
import { type Informer, keyOf } from '../../../lib/client/informer.ts'
import { createController, DONE, type Reconcile } from '../../../lib/controller/controller.ts'
import type { EventDetails } from '../../../lib/controller/events.ts'
import { group, type Runnable } from '../../../lib/controller/runnable.ts'
import { systemClock } from '../../../lib/time/clock.ts'
import {
  type Context,
  createWorkloadController,
  type Owners,
  type WorkloadOptions,
  withWatches,
} from '../shared/controller.ts'
import { type Source, watch } from '../shared/dependents.ts'
import { ownPods, type PodTemplate, podFromTemplate } from '../shared/pods.ts'
import { INDEX } from './indexes.ts'
import { type Action, plan } from './plan.ts'
import { isTracked, removeTrackingFinalizer, TRACKING_FINALIZER, trackAdoptedPod } from './tracking-finalizer.ts'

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

interface OrphanCleanerOptions extends WorkloadOptions {
  readonly jobs: Pick<Informer<Job>, 'get' | 'subscribe'>
  readonly pods: Pick<Informer<Pod>, 'get' | 'list' | 'inGroup' | 'subscribe'>
}

const ownerOf = ({ metadata }: Readonly<Pod>) => controllerOf(metadata)

function trackingJobKey(pod: Readonly<Pod>): string | undefined {
  return isTracked(pod) ? `${pod.metadata.namespace}/${ownerOf(pod)?.name}` : undefined
}

/** Removes the tracking finalizer from pods whose Job has been deleted or has released them. */
function createOrphanCleaner(options: OrphanCleanerOptions): Runnable {
  const { client, events, jobs, pods, log, clock = systemClock } = options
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
    const job = owner && (await client.get(Job, owner.name, { namespace, signal }).catch(ignoreApiError(404)))
    if (owner === undefined || job?.metadata.uid !== owner.uid)
      await client.patch(Pod, name, { namespace, type: 'merge', body: removeTrackingFinalizer(pod), signal })
    return DONE
  }
  const orphanKeys = (all: readonly (Readonly<Pod> | undefined)[]): string[] => all.filter(isOrphan).map(keyOf)
  const watches = [
    watch(pods, (key) => orphanKeys([pods.get(key)])),
    watch(jobs, (key) => (jobs.get(key) ? [] : orphanKeys(pods.inGroup(trackingJobKey, key)))),
  ]
  const warnings = { events, objectOf: pods.get }
  const controller = createController({ name: 'job-orphans', reconcile, log, clock, warnings })
  return withWatches(controller, watches, () => orphanKeys(pods.list()))
}

const VARIABLE = 'JOB_COMPLETION_INDEX'

/** Builds a Job's pod. An Indexed Job's pod gets its index as a label, annotation, environment variable and hostname. */
function newPod(job: Readonly<Job>, index: number | undefined): Draft<typeof Pod> {
  const draft = podFromTemplate(job, job.spec.template as PodTemplate)
  const metadata = { ...draft.metadata, finalizers: [...(draft.metadata.finalizers ?? []), TRACKING_FINALIZER] }
  const cronJob = job.metadata.ownerReferences?.find(({ kind }) => kind === 'CronJob')
  if (cronJob) metadata.annotations = { ...metadata.annotations, [CRON_JOB_NAME]: cronJob.name }
  if (index === undefined) return { ...draft, metadata }
  const own = { [INDEX]: String(index) }
  const name = job.metadata.name
  return {
    metadata: {
      ...metadata,
      generateName: `${name.slice(0, 56 - String(index).length)}-${index}-`,
      labels: { ...metadata.labels, ...own },
      annotations: { ...metadata.annotations, ...own },
    },
    spec: withIndex({ hostname: `${name}-${index}`.slice(0, 63), ...draft.spec } as Pod['spec']),
  }
}

function withIndex(spec: Pod['spec']): Pod['spec'] {
  const variable = {
    name: VARIABLE,
    valueFrom: { fieldRef: { apiVersion: 'v1', fieldPath: `metadata.labels['${INDEX}']` } },
  }
  const withVariable = <C extends Pod['spec']['containers'][number]>(container: C): C =>
    container.env?.some(({ name }) => name === VARIABLE)
      ? container
      : { ...container, env: [...(container.env ?? []), variable] }
  const { initContainers } = spec
  return {
    ...spec,
    ...(initContainers && { initContainers: initContainers.map(withVariable) }),
    containers: spec.containers.map(withVariable),
  }
}
