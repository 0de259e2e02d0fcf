/** Fills a data directory with a large fleet, by creating one object of each kind and storing copies of its bytes. */
import { randomUUID } from 'node:crypto'
import pino from 'pino'
import { startApiServer } from '../../../api-server/main.ts'
import { storeKey } from '../../../api-server/registry/entry.ts'
import { Deployment, EndpointSlice, Machine, Namespace, Pod, ReplicaSet, Service, Unit } from '../../../crds/index.ts'
import type { Kind } from '../../../crds/kind/kind.ts'
import { connect } from '../../../lib/client/client.ts'
import { deployment, manifest, podSpec, service, serviceUnit } from '../../support/objects/workload-objects.ts'

export interface FleetSize {
  readonly machines: number
  readonly units: number
  readonly deployments: number
  readonly services: number
  /** The first Deployments crash. */
  readonly failing: number
}

export const NAMESPACES = 100
const BATCH = 100
const TIME = '2026-01-01T00:00:00Z'
/** Stands for the number of a copy, in names, labels and UIDs. */
const N = 'nnnn'
const [APP, TEAM, HOST] = [`app-${N}`, 'team-tttt', 'machine-mmmm']

const condition = (type: string, reason: string, status = 'True') => ({
  type,
  status,
  reason,
  message: reason,
  lastTransitionTime: TIME,
})
const owner = (kind: string) => [{ apiVersion: 'apps/v1', kind, name: APP, uid: `${kind}-${N}`, controller: true }]

function podStatus(isReady: boolean) {
  const state = isReady ? { running: { startedAt: TIME } } : { waiting: { reason: 'CrashLoopBackOff' } }
  const ids = { image: 'busybox:1', imageID: `sha256:${'a'.repeat(64)}`, containerID: `docker://${'b'.repeat(64)}` }
  const history = isReady ? { restartCount: 0 } : { restartCount: 5, lastState: { terminated: { exitCode: 1 } } }
  const conditions = ['PodScheduled', 'Initialized', 'ContainersReady', 'Ready'].map((type, at) => ({
    type,
    status: isReady || at < 2 ? 'True' : 'False',
    lastTransitionTime: TIME,
  }))
  const containerStatuses = [{ name: 'app', ready: isReady, started: isReady, state, ...ids, ...history }]
  return { phase: 'Running', conditions, containerStatuses, hostIP: '10.0.0.1', podIP: '10.1.0.2', startTime: TIME }
}

type Original = readonly [kind: Kind, draft: object, status: object | undefined, from: number, to: number]

function originals({ machines, units, deployments, services, failing }: FleetSize): Original[] {
  const labels = { app: APP }
  const counts = (ready: number) => ({
    observedGeneration: 1,
    replicas: 1,
    readyReplicas: ready,
    availableReplicas: ready,
  })
  const conditions = [
    condition('Available', 'MinimumReplicasAvailable'),
    condition('Progressing', 'NewReplicaSetAvailable'),
  ]
  const set = {
    ...deployment(APP),
    kind: 'ReplicaSet',
    metadata: { name: APP, labels, ownerReferences: owner('Deployment') },
  }
  const pod = {
    metadata: { name: APP, labels, ownerReferences: owner('ReplicaSet') },
    spec: podSpec(undefined, {}, { nodeName: HOST }),
  }
  const workloads = (ready: number, from: number, to: number): Original[] => [
    [
      Deployment,
      deployment(APP),
      { ...counts(ready), updatedReplicas: 1, unavailableReplicas: 1 - ready, conditions },
      from,
      to,
    ],
    [ReplicaSet, set, counts(ready), from, to],
    [Pod, pod, podStatus(ready === 1), from, to],
  ]
  const slice = {
    metadata: { name: APP, labels: { 'kubernetes.io/service-name': APP } },
    addressType: 'IPv4',
    endpoints: [{ addresses: ['10.1.0.2'], conditions: { ready: true } }],
    ports: [{ name: '', port: 80 }],
  }
  const unitStatus = {
    machineName: HOST,
    currentState: 'launched',
    observedGeneration: 1,
    systemd: { loadState: 'loaded', activeState: 'active', subState: 'running', mainPID: 100 },
    conditions: [condition('Scheduled', 'Bound'), condition('Active', 'Running')],
  }
  const headless = { ...service(APP), spec: { selector: labels, clusterIP: 'None', ports: [{ port: 80 }] } }
  return [
    [
      Machine,
      manifest(Machine.apiVersion, 'Machine', `machine-${N}`, {}),
      { conditions: [condition('Ready', 'AgentReady')], allocatable: { cpu: '16', memory: '64Gi', pods: '110' } },
      0,
      machines,
    ],
    [Unit, serviceUnit(`${APP}.service`, 'ExecStart=/bin/sleep infinity', { machineName: HOST }), unitStatus, 0, units],
    ...workloads(0, 0, failing),
    ...workloads(1, failing, deployments),
    // A few Services belong to failing Deployments, and have no endpoints.
    [Service, headless, undefined, failing - 3, failing - 3 + services],
    [EndpointSlice, slice, undefined, failing, failing - 3 + services],
  ]
}

export async function storeFleet(dataDir: string, size: FleetSize): Promise<void> {
  const server = await startApiServer({ dataDir, listen: '127.0.0.1:0', log: pino({ level: 'silent' }) })
  const client = connect({ kubeconfigPath: server.kubeconfigPath })
  const { store } = server.registry
  try {
    for (const name of [TEAM, ...Array.from({ length: NAMESPACES }, (_, at) => `team-${at}`)])
      await client.create(Namespace, { metadata: { name } })
    for (const [kind, draft, status, from, to] of originals(size)) {
      const scope = kind.scope === 'Namespaced' ? { namespace: TEAM } : {}
      const { name, uid = randomUUID() } = (await client.create(kind, draft as never, scope)).metadata
      if (status) await client.patch(kind, name, { ...scope, type: 'merge', subresource: 'status', body: { status } })
      const key = storeKey(kind, scope.namespace, name)
      const text = Buffer.from((await store.get(key)).kv?.value ?? [])
        .toString()
        .replace(uid, `${kind.kind}-${N}`)
      const fill = (template: string, at: number) =>
        template
          .replaceAll(N, String(at))
          .replaceAll(TEAM, `team-${at % NAMESPACES}`)
          .replaceAll(HOST, `machine-${at % size.machines}`)
      await store.txn({ compare: [], operations: [{ do: 'delete', key }] })
      for (let first = from; first < to; first += BATCH) {
        const numbers = Array.from({ length: Math.min(BATCH, to - first) }, (_, offset) => first + offset)
        const operations = numbers.map(
          (at) => ({ do: 'put', key: fill(key, at), value: Buffer.from(fill(text, at)) }) as const,
        )
        await store.txn({ compare: [], operations })
      }
    }
  } finally {
    await client.close()
    await server.close()
  }
}
