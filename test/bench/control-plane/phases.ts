/** The phases of the control plane benchmark. Each resolves when pods, statuses and endpoints have all converged. */
import pino from 'pino'
import { Deployment, EndpointSlice, Endpoints, ReplicaSet, Service } from '../../../crds/kubernetes/index.ts'
import type { ApiClient } from '../../../lib/client/client.ts'
import { createInformer } from '../../../lib/client/informer.ts'
import { forEachConcurrently } from '../../../lib/controller/controller.ts'
import { group } from '../../../lib/controller/runnable.ts'
import type { SimulatedNodes } from '../../support/fakes/simulated-nodes.ts'
import { appContainer, createApp, IN_DEFAULT } from '../../support/sample-app.ts'
import { until } from '../../support/until.ts'

export const REPLICAS = 5
export const PHASES = ['create', 'roll', 'delete'] as const

export type Phases = AsyncDisposable & Readonly<Record<(typeof PHASES)[number], () => Promise<void>>>

const WRITERS = 16
const TIMEOUT_MS = 1_800_000

const serviceOf = ({ metadata }: Readonly<EndpointSlice>) => metadata.labels?.['kubernetes.io/service-name']

export async function preparePhases(
  client: ApiClient,
  nodes: SimulatedNodes,
  names: readonly string[],
): Promise<Phases> {
  const shared = { client, ...IN_DEFAULT, log: pino({ level: 'silent' }) }
  const deployments = createInformer({ ...shared, kind: Deployment })
  const slices = createInformer({ ...shared, kind: EndpointSlice })
  const stop = new AbortController()
  const informers = group('benchmark', [deployments, slices])
  const running = informers.start(stop.signal)
  await informers.ready

  const isRolledOut = (name: string, version: number): boolean => {
    const { metadata, spec, status = {} } = deployments.get(`default/${name}`) ?? {}
    return (
      spec?.template.spec?.containers[0]?.image === appContainer(version).image &&
      status.observedGeneration === metadata?.generation &&
      [status.replicas, status.updatedReplicas, status.availableReplicas].every((count) => count === REPLICAS)
    )
  }
  const isServing = (version: number): boolean => {
    if (!names.every((name) => isRolledOut(name, version))) return false
    const pods = new Set(nodes.pods().map(({ metadata }) => metadata.uid))
    const hasEndpoints = (name: string): boolean => {
      const endpoints = slices.inGroup(serviceOf, name).flatMap((slice) => slice.endpoints ?? [])
      return (
        endpoints.length === REPLICAS &&
        endpoints.every((each) => each.conditions?.ready && pods.has(each.targetRef?.uid))
      )
    }
    return pods.size === names.length * REPLICAS && names.every(hasEndpoints)
  }
  const isEmpty = async (): Promise<boolean> => {
    if (names.some((name) => slices.groups(serviceOf).has(name)) || nodes.pods().length > 0) return false
    const lists = await Promise.all([client.list(ReplicaSet, IN_DEFAULT), client.list(Endpoints, IN_DEFAULT)])
    return lists.every(({ items }) => items.every(({ metadata }) => metadata.name === 'kubernetes'))
  }
  const phase = (what: string, write: (name: string) => Promise<unknown>, isDone: () => unknown) => async () => {
    await forEachConcurrently(names, WRITERS, async (name) => void (await write(name)))
    await until(isDone, { what, timeoutMs: TIMEOUT_MS })
  }
  const body = { spec: { template: { spec: { containers: [appContainer(2)] } } } }
  const roll = (name: string) => client.patch(Deployment, name, { ...IN_DEFAULT, type: 'merge', body })
  const remove = async (name: string): Promise<void> => {
    for (const kind of [Deployment, Service]) await client.delete(kind, name, IN_DEFAULT)
  }
  return {
    create: phase(
      'all Deployments are available',
      (name) => createApp(client, name, REPLICAS),
      () => isServing(1),
    ),
    roll: phase('all Deployments are rolled out', roll, () => isServing(2)),
    delete: phase('all dependents are deleted', remove, isEmpty),
    [Symbol.asyncDispose]: async () => {
      stop.abort()
      await running
    },
  }
}
