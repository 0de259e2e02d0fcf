/** The phases of the control plane benchmark. Each resolves when pods, statuses and endpoints have all converged. */
import { setTimeout as delay } from 'node:timers/promises'
import pino from 'pino'
import { Deployment, EndpointSlice, Endpoints, ReplicaSet, Service } from '../../../crds/kubernetes/index.ts'
import { forEachConcurrently } from '../../../lib/async/concurrently.ts'
import type { ApiClient } from '../../../lib/client/client.ts'
import { createInformer } from '../../../lib/client/informer.ts'
import { group } from '../../../lib/controller/runnable.ts'
import { type SimulatedNodes, WATCH_SILENCE_MS } from '../../support/fakes/simulated-nodes.ts'
import { appContainer, createApp, IN_DEFAULT } from '../../support/objects/sample-app.ts'

export const REPLICAS = 5
export const PHASES = ['create', 'roll', 'delete'] as const

/** Called periodically while a phase runs. If it rejects, the phase fails. */
type Report = (progress: string) => unknown

export type Phases = AsyncDisposable & Readonly<Record<(typeof PHASES)[number], (report: Report) => Promise<void>>>

const WRITERS = 16
const POLL_MS = 50
const REPORT_MS = 10_000
/** A phase fails if no Deployment or EndpointSlice changes for this long. */
const STALLED_MS = 300_000
const TIMEOUT_MS = 1_800_000
const LIST = { ...IN_DEFAULT, timeoutMs: STALLED_MS }

const serviceOf = ({ metadata }: Readonly<EndpointSlice>) => metadata.labels?.['kubernetes.io/service-name']

export async function preparePhases(
  client: ApiClient,
  nodes: SimulatedNodes,
  names: readonly string[],
): Promise<Phases> {
  const observer = await observe(client, nodes)
  const phase =
    (write: (name: string) => Promise<unknown>, isDone: (name: string) => boolean, isSettled: () => unknown) =>
    async (report: Report) => {
      const startMs = performance.now()
      const progress = () => `${names.filter(isDone).length} of ${names.length} done, ${nodes.pods().length} pods bound`
      await forEachConcurrently(names, WRITERS, async (name) => void (await write(name)))
      for (let reportedMs = startMs; !(names.every(isDone) && (await isSettled())); await delay(POLL_MS)) {
        const nowMs = performance.now()
        if (nowMs - Math.max(startMs, observer.changedMs()) > STALLED_MS) throw new Error(`stalled at ${progress()}`)
        if (nowMs - startMs > TIMEOUT_MS) throw new Error(`timed out at ${progress()}`)
        if (nowMs - reportedMs < REPORT_MS) continue
        reportedMs = nowMs
        await report(progress())
      }
    }
  const serve = (version: number, write: (name: string) => Promise<unknown>) =>
    phase(
      write,
      (name) => observer.isRolledOut(name, version),
      () => observer.isServing(names),
    )
  const body = { spec: { template: { spec: { containers: [appContainer(2)] } } } }
  const remove = async (name: string): Promise<void> => {
    for (const kind of [Deployment, Service]) await client.delete(kind, name, IN_DEFAULT)
  }
  return {
    create: serve(1, (name) => createApp(client, name, REPLICAS)),
    roll: serve(2, (name) => client.patch(Deployment, name, { ...IN_DEFAULT, type: 'merge', body })),
    delete: phase(remove, observer.hasNoSlices, observer.isEmpty),
    [Symbol.asyncDispose]: observer.stop,
  }
}

async function observe(client: ApiClient, nodes: SimulatedNodes) {
  let changedMs = 0
  const onChange = (): void => {
    changedMs = performance.now()
  }
  const shared = { client, ...IN_DEFAULT, onChange, silenceMs: WATCH_SILENCE_MS, log: pino({ level: 'silent' }) }
  const deployments = createInformer({ ...shared, kind: Deployment })
  const slices = createInformer({ ...shared, kind: EndpointSlice })
  const stop = new AbortController()
  const informers = group('benchmark', [deployments, slices])
  const running = informers.start(stop.signal)
  await informers.ready
  return {
    changedMs: () => changedMs,
    isRolledOut: (name: string, version: number): boolean => {
      const { metadata, spec, status = {} } = deployments.get(`default/${name}`) ?? {}
      return (
        spec?.template.spec?.containers[0]?.image === appContainer(version).image &&
        status.observedGeneration === metadata?.generation &&
        [status.replicas, status.updatedReplicas, status.availableReplicas].every((count) => count === REPLICAS)
      )
    },
    /** Whether the old pods are gone, and each Service has the current ones as its endpoints. */
    isServing: (names: readonly string[]): boolean => {
      const bound = nodes.pods()
      if (bound.length !== names.length * REPLICAS) return false
      const pods = new Set(bound.map(({ metadata }) => metadata.uid))
      return names.every((name) => {
        const endpoints = slices.inGroup(serviceOf, name).flatMap((slice) => slice.endpoints ?? [])
        return (
          endpoints.length === REPLICAS &&
          endpoints.every((each) => each.conditions?.ready && pods.has(each.targetRef?.uid))
        )
      })
    },
    hasNoSlices: (name: string): boolean => !slices.groups(serviceOf).has(name),
    isEmpty: async (): Promise<boolean> => {
      if (nodes.pods().length > 0) return false
      const lists = await Promise.all([client.list(ReplicaSet, LIST), client.list(Endpoints, LIST)])
      return lists.every(({ items }) => items.every(({ metadata }) => metadata.name === 'kubernetes'))
    },
    stop: async (): Promise<void> => {
      stop.abort()
      await running
    },
  }
}
