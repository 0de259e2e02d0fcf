/**
 * job: owns the pods of Jobs, their counts, and in the end the Jobs themselves where they say so. Reads Pods. Every status is
 * written for the version that it was worked out from, so nothing is counted twice.
 */
import type { Logger } from 'pino'
import { Job, type Pod } from '../../../crds/core/index.ts'
import { unlessChanged } from '../../../lib/api-error.ts'
import type { ApiReader, ApiWriter } from '../../../lib/client.ts'
import { type Clock, systemClock } from '../../../lib/clock.ts'
import { createController, DONE, forEachConcurrently, type Reconcile } from '../../../lib/controller.ts'
import type { EventRecorder } from '../../../lib/events.ts'
import type { Informer } from '../../../lib/informer.ts'
import { group, type Runnable } from '../../../lib/runnable.ts'
import { createMutationCache, type MutationCache } from '../../mutation-cache.ts'
import { controllerUid } from '../../owner-references.ts'
import { followOwned } from '../shared/follow-owned.ts'
import { createPodWriter } from '../shared/pod-writer.ts'
import { createOrphans } from './orphans.ts'
import { type Action, plan } from './plan.ts'
import { podFor } from './pod.ts'
import { letGo } from './tracking-finalizer.ts'

export interface JobOptions {
  readonly client: Pick<ApiReader, 'get'> & Pick<ApiWriter, 'create' | 'delete' | 'patch' | 'update'>
  readonly jobs: Pick<Informer<Job>, 'get' | 'list' | 'subscribe'>
  readonly pods: Pick<Informer<Pod>, 'get' | 'list' | 'inGroup' | 'subscribe'>
  readonly events: Pick<EventRecorder, 'record'>
  readonly log: Logger
  readonly clock?: Clock
}

const WORKERS = 4
const AT_ONCE = 16
/** A run; the rest comes with the next. */
const MAX_WRITES = 256
const OURS = 'kubernetes.io/job-controller'

export function createJobs(options: JobOptions): Runnable {
  const { jobs, pods, log, clock = systemClock } = options
  const newestPods = createMutationCache(pods, controllerUid, clock)
  const newestJobs = createMutationCache(jobs, () => undefined, clock)
  const reconcile: Reconcile = async ({ name }, { signal }) => {
    const job = jobs.get(name) && newestJobs.get(name)
    if (job === undefined || (job.spec.managedBy ?? OURS) !== OURS) return DONE
    const own = newestPods.childrenOf(job.metadata.uid ?? '')
    const { actions, againAfterMs } = plan({ job, pods: own, nowMs: clock.now().getTime() })
    // What is counted is written down first; what follows from it comes with the next run.
    const [first] = actions
    if (first?.do === 'report') newestJobs.learn(await report(options, job, first.status, signal))
    const writes = actions.filter((action) => action.do !== 'report').slice(0, MAX_WRITES)
    await forEachConcurrently(writes, AT_ONCE, (action) => apply(options, job, action, newestPods, signal))
    if (actions.length > 0) return { requeueAfterMs: 0 }
    return againAfterMs === undefined ? DONE : { requeueAfterMs: againAfterMs }
  }
  const controller = createController({ name: 'job', reconcile, log, clock, workers: WORKERS })
  const { enqueue } = controller
  const following = followOwned({ owners: jobs, owned: pods, newest: newestPods, enqueue })
  return group('job', [controller, following, createOrphans(options)])
}

type Status = NonNullable<Job['status']>

async function report(
  { client, events }: JobOptions,
  job: Readonly<Job>,
  status: Status,
  signal: AbortSignal,
): Promise<Job> {
  const written = await client.update(Job, { ...job, status }, { subresource: 'status', signal })
  for (const { type, status: holds, reason = '', message = '' } of status.conditions ?? []) {
    const before = job.status?.conditions?.find((one) => one.type === type)?.status
    if (before === holds || ['FailureTarget', 'SuccessCriteriaMet'].includes(type)) continue
    if (type === 'Complete') events.record(job, { type: 'Normal', reason: 'Completed', message: 'Job completed' })
    else if (type === 'Failed') events.record(job, { type: 'Warning', reason, message })
    else events.record(job, { type: 'Normal', reason: holds === 'True' ? 'Suspended' : 'Resumed', message })
  }
  return written
}

async function apply(
  options: JobOptions,
  job: Readonly<Job>,
  action: Exclude<Action, { do: 'report' }>,
  newest: MutationCache<Pod>,
  signal: AbortSignal,
): Promise<void> {
  const { client } = options
  const { name, namespace = '', uid = '' } = job.metadata
  if (action.do === 'remove')
    return void (await unlessChanged(() => client.delete(Job, name, { namespace, uid, signal })))
  const writer = createPodWriter({ ...options, newest, owner: job, signal })
  if (action.do === 'create') return writer.create(podFor(job, action.index))
  const freed = await letGo(client, action.pod, signal)
  if (freed === undefined) return
  newest.learn(freed)
  if (action.do === 'delete') await writer.delete(freed)
}
