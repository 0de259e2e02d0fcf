/** Runs one workload controller against a real API server, in a namespace of its own and with watches that a test can delay. */
import pino from 'pino'
import * as assert from 'uvu/assert'
import { createGarbageCollector } from '../../../controllers/garbage-collector/index.ts'
import { createCronJobs } from '../../../controllers/workloads/cron-job/index.ts'
import { createDaemonSets } from '../../../controllers/workloads/daemon-set/index.ts'
import { createDeployments } from '../../../controllers/workloads/deployment/index.ts'
import { createJobs } from '../../../controllers/workloads/job/index.ts'
import { createReplicaSets } from '../../../controllers/workloads/replica-set/index.ts'
import type { WorkloadOptions } from '../../../controllers/workloads/shared/controller.ts'
import { createStatefulSets } from '../../../controllers/workloads/stateful-set/index.ts'
import type { ApiObject, Kind, ObjectOf } from '../../../crds/kind/kind.ts'
import {
  ControllerRevision,
  CronJob,
  DaemonSet,
  Deployment,
  Event,
  Job,
  Namespace,
  PersistentVolumeClaim,
  Pod,
  ReplicaSet,
  ReplicationController,
  StatefulSet,
} from '../../../crds/kubernetes/index.ts'
import { Machine } from '../../../crds/machine/machine.ts'
import { ApiError } from '../../../lib/client/api-error.ts'
import type { ApiClient, CascadeOptions } from '../../../lib/client/client.ts'
import { createInformer, type Informer } from '../../../lib/client/informer.ts'
import { createRecorder } from '../../../lib/controller/events.ts'
import { group, type Runnable } from '../../../lib/controller/runnable.ts'
import { systemClock } from '../../../lib/time/clock.ts'
import { until } from '../../support/until.ts'

type Observe = <K extends Kind>(kind: K) => Informer<ObjectOf<K>>

export interface Subject {
  readonly kind: Kind
  /** With this spec, the workload has exactly one dependent of each kind. It creates the first kind first. */
  readonly dependents: readonly [Kind, ...Kind[]]
  readonly spec: (podSpec?: object) => Record<string, unknown>
  readonly controller: (options: WorkloadOptions, observe: Observe) => Runnable
}

export const LABELS = { app: 'web' }
const selector = { matchLabels: LABELS }
export const template = (spec: object = {}) => ({
  metadata: { labels: LABELS },
  spec: { containers: [{ name: 'main', image: 'one:1' }], ...spec },
})
const selecting = (podSpec?: object) => ({ selector, template: template(podSpec) })

export const SUBJECTS = {
  Deployment: {
    kind: Deployment,
    dependents: [ReplicaSet],
    spec: selecting,
    controller: (options, observe) =>
      createDeployments({
        ...options,
        machines: observe(Machine),
        deployments: observe(Deployment),
        sets: observe(ReplicaSet),
        pods: observe(Pod),
      }),
  },
  ReplicaSet: {
    kind: ReplicaSet,
    dependents: [Pod],
    spec: selecting,
    controller: (options, observe) =>
      createReplicaSets({ ...options, kind: ReplicaSet, sets: observe(ReplicaSet), pods: observe(Pod) }),
  },
  ReplicationController: {
    kind: ReplicationController,
    dependents: [Pod],
    spec: (podSpec) => ({ selector: LABELS, template: template(podSpec) }),
    controller: (options, observe) =>
      createReplicaSets({
        ...options,
        kind: ReplicationController,
        sets: observe(ReplicationController),
        pods: observe(Pod),
      }),
  },
  StatefulSet: {
    kind: StatefulSet,
    dependents: [ControllerRevision, Pod],
    spec: selecting,
    controller: (options, observe) =>
      createStatefulSets({
        ...options,
        machines: observe(Machine),
        sets: observe(StatefulSet),
        revisions: observe(ControllerRevision),
        claims: observe(PersistentVolumeClaim),
        pods: observe(Pod),
      }),
  },
  DaemonSet: {
    kind: DaemonSet,
    dependents: [ControllerRevision, Pod],
    spec: selecting,
    controller: (options, observe) =>
      createDaemonSets({
        ...options,
        sets: observe(DaemonSet),
        revisions: observe(ControllerRevision),
        machines: observe(Machine),
        pods: observe(Pod),
      }),
  },
  Job: {
    kind: Job,
    dependents: [Pod],
    spec: (podSpec) => ({ ...selecting({ restartPolicy: 'Never', ...podSpec }), manualSelector: true }),
    controller: (options, observe) => createJobs({ ...options, jobs: observe(Job), pods: observe(Pod) }),
  },
  CronJob: {
    kind: CronJob,
    dependents: [Job],
    spec: () => ({ schedule: '@yearly', jobTemplate: { spec: { template: template({ restartPolicy: 'Never' }) } } }),
    controller: (options, observe) => {
      // A year from now, exactly one run is due.
      const clock = { ...(options.clock ?? systemClock), now: () => new Date(Date.now() + 366 * 86_400_000) }
      return createCronJobs({ ...options, clock, cronJobs: observe(CronJob), jobs: observe(Job) })
    },
  },
} satisfies Record<string, Subject>

const log = pino({ level: process.env.TEST_LOG ?? 'silent' })
let namespaces = 0

export type Harness = Awaited<ReturnType<typeof startHarness>>

type Caches = Map<Kind, Informer<ApiObject>>

/** Starts the garbage collector. It observes dependents through `caches`, so that a test can wait for it. */
export async function startCollector(admin: ApiClient) {
  const kinds: Kind[] = [ControllerRevision, Job, PersistentVolumeClaim, Pod, ReplicaSet]
  const caches: Caches = new Map(kinds.map((kind) => [kind, createInformer({ client: admin, kind, log }) as never]))
  const informers = new Map([...caches].map(([kind, informer]) => [`${kind.group}/${kind.plural}`, informer]))
  const collector = createGarbageCollector({ client: admin, informers, events: { record: () => undefined }, log })
  const stop = new AbortController()
  const watching = group('informers', [...caches.values()]).start(stop.signal)
  await Promise.all([...caches.values()].map(({ ready }) => ready))
  const collecting = collector.start(stop.signal)
  return {
    caches,
    stop: async () => {
      stop.abort()
      await Promise.all([watching, collecting])
    },
  }
}

export type Collector = Awaited<ReturnType<typeof startCollector>>

/** Watches of different kinds are not ordered: a controller may otherwise observe a later write before an earlier one. */
async function untilCurrent(admin: ApiClient, namespace: string, caches: Caches): Promise<void> {
  const versions = (objects: readonly ApiObject[]) =>
    objects
      .filter(({ metadata }) => (metadata.namespace ?? namespace) === namespace)
      .map(({ metadata }) => `${metadata.name} ${metadata.resourceVersion}`)
      .sort()
  for (const [kind, informer] of caches) {
    const isCurrent = async () => {
      await informer.ready
      const { items } = await admin.list(kind, kind.scope === 'Namespaced' ? { namespace } : {})
      assert.equal(versions(informer.list()), versions(items as ApiObject[]))
      return true
    }
    await until(isCurrent, { what: `the ${kind.kind} cache is current` })
  }
}

/** The workload is named `web`. */
export async function startHarness(admin: ApiClient, subject: Subject, collector: Collector) {
  const namespace = `test-${++namespaces}`
  await admin.create(Namespace, { metadata: { name: namespace } })
  const control = { skewMs: 0, createErrorCode: 0, loseResponses: false, creates: 0, ownerReads: 0 }
  const delayed = new Map<Kind, (() => void)[]>()
  const client: ApiClient = {
    ...admin,
    get: (kind, name, options) =>
      admin.get(kind, name, options).finally(() => {
        if (kind === subject.kind) control.ownerReads++
      }),
    create: (kind, draft, options) => {
      control.creates++
      return control.createErrorCode
        ? Promise.reject(new ApiError(control.createErrorCode, { message: 'injected error' }))
        : admin
            .create(kind, draft, options)
            .then((created) => (control.loseResponses ? Promise.reject(new Error('injected timeout')) : created))
    },
    watch: (kind, options) =>
      admin.watch(kind, {
        ...options,
        onEvent: (event) => void (delayed.get(kind)?.push(() => options.onEvent(event)) ?? options.onEvent(event)),
      }),
  }
  const caches: Caches = new Map()
  const observe: Observe = (kind) => {
    const informer = createInformer({ client, kind, log, ...(kind.scope === 'Namespaced' && { namespace }) })
    caches.set(kind, informer as never)
    return informer
  }
  const events = createRecorder({ client: admin, component: 'test', log })
  const clock = { ...systemClock, monotonicMs: () => systemClock.monotonicMs() + control.skewMs }
  const controller = subject.controller({ client, events, log, clock }, observe)
  const stop = new AbortController()
  const running = group('test', [...caches.values(), events, controller]).start(stop.signal)
  const objects = objectsIn(admin, namespace, subject)
  return {
    ...objects,
    control,
    /** Creates the workload once its controller has observed every earlier write. */
    apply: async (spec = subject.spec()) => {
      await untilCurrent(admin, namespace, caches)
      return objects.create(subject.kind, { metadata: { name: 'web' }, spec })
    },
    /** Deletes the workload as `kubectl delete --cascade=orphan` does, once the collector has observed its dependents. */
    orphan: async (): Promise<void> => {
      await untilCurrent(admin, namespace, collector.caches)
      await objects.remove(subject.kind, 'web', { propagationPolicy: 'Orphan' })
      await until(async () => (await objects.list(subject.kind)).length === 0, { what: 'the owner is deleted' })
    },
    /** Holds back the watch events of a kind until the returned function is called. */
    delayWatch: (kind: Kind) => {
      const queued: (() => void)[] = []
      delayed.set(kind, queued)
      return () => {
        delayed.delete(kind)
        for (const deliver of queued) deliver()
      }
    },
    [Symbol.asyncDispose]: async () => {
      stop.abort()
      await running
    },
  }
}

function objectsIn(admin: ApiClient, namespace: string, subject: Subject) {
  const list = async <K extends Kind>(kind: K) => (await admin.list(kind, { namespace })).items
  const create = (kind: Kind, draft: object) => admin.create(kind, draft as never, { namespace }) as Promise<ApiObject>
  const remove = async (kind: Kind, name: string, options: CascadeOptions = {}): Promise<void> => {
    await admin.metadata.delete({ ...kind, verbs: [] }, name, { namespace, ...options })
  }
  const controlledBy = async <K extends Kind>(owner: ApiObject, kind: K) =>
    (await list(kind)).filter((each) => {
      const { ownerReferences, deletionTimestamp } = (each as unknown as ApiObject).metadata
      return !deletionTimestamp && ownerReferences?.some(({ uid }) => uid === owner.metadata.uid)
    })
  return {
    list,
    create,
    remove,
    controlledBy,
    owner: async <K extends Kind>(kind: K) => admin.get(kind, 'web', { namespace }),
    patch: (kind: Kind, name: string, body: object) =>
      admin.patch(kind, name, { namespace, type: 'merge', body, ...('status' in body && { subresource: 'status' }) }),
    /** Waits until the owner controls exactly one object of this kind, other than `previous`. */
    dependent: (owner: ApiObject, kind: Kind, previous?: ApiObject) =>
      until(
        async () => {
          const [one, ...more] = (await controlledBy(owner, kind)) as ApiObject[]
          return more.length === 0 && one?.metadata.uid !== previous?.metadata.uid ? one : undefined
        },
        { what: `one ${kind.kind} of the ${subject.kind.kind}` },
      ),
    warning: (reason: string) =>
      until(async () => (await list(Event)).find((event) => event.type === 'Warning' && event.reason === reason), {
        what: `a ${reason} Warning Event`,
      }),
  }
}
