/**
 * Simulated nodes that make the same requests to Flotilla and to Kubernetes. Each renews a Lease and watches its own pods.
 * It reports a new pod as ready with one write, and confirms a deletion with another.
 */
import { setMaxListeners } from 'node:events'
import pino from 'pino'
import { MACHINE_LEASES } from '../../../crds/group.ts'
import { Lease, Node, Pod } from '../../../crds/kubernetes/index.ts'
import { Machine } from '../../../crds/machine/machine.ts'
import { addressText, parseAddress } from '../../../crds/subnet/ipv4-range.ts'
import { isApiError } from '../../../lib/client/api-error.ts'
import type { ApiClient } from '../../../lib/client/client.ts'
import { createInformer, type Informer } from '../../../lib/client/informer.ts'
import { createController, DONE, type Reconcile } from '../../../lib/controller/controller.ts'
import { group, type Runnable } from '../../../lib/controller/runnable.ts'
import { sleep, systemClock } from '../../../lib/time/clock.ts'

export interface NodeOptions {
  readonly names: readonly string[]
  /** Flotilla's nodes register as Machines. */
  readonly kind: 'Machine' | 'Node'
}

export interface SimulatedNodes extends AsyncDisposable {
  /** The pods that are bound to the nodes, including terminating ones. */
  pods(): Readonly<Pod>[]
}

/** The kubelet's lease duration and renewal interval. */
export const NODE_LEASE_SECONDS = 40
const RENEW_MS = 10_000
/** kube-apiserver sends bookmarks only once a minute, and an idle watch must not be reopened in between. */
export const WATCH_SILENCE_MS = 300_000
const CAPACITY = { cpu: '64', memory: '256Gi', pods: '250' }
const FIRST_ADDRESS = parseAddress('10.128.0.1') ?? 0
const WORKERS = 16
const log = pino({ level: process.env.TEST_LOG ?? 'silent' })

const timestamp = () => new Date().toISOString().replace(/\.\d+Z$/, 'Z')
const renewTime = () => new Date().toISOString().replace('Z', '000Z')

export function podConditions(isReady: boolean) {
  const lastTransitionTime = timestamp()
  return [
    ...['PodScheduled', 'Initialized'].map((type) => ({ type, status: 'True', lastTransitionTime })),
    ...['ContainersReady', 'Ready'].map((type) => ({ type, status: isReady ? 'True' : 'False', lastTransitionTime })),
  ]
}

/** Resolves when all nodes are registered and watching. */
export async function simulateNodes(client: ApiClient, { names, kind }: NodeOptions): Promise<SimulatedNodes> {
  const namespace = kind === 'Machine' ? MACHINE_LEASES : 'kube-node-lease'
  for (const name of names) await register(client, kind, name, namespace)
  const informers = new Map<string, Informer<Pod>>()
  const kubelets = createController({
    name: 'nodes',
    reconcile: runPods(client, informers),
    log,
    workers: WORKERS,
    timeoutMs: 120_000,
  })
  for (const name of names) {
    const onChange = (key: string) => kubelets.enqueue(`${name} ${key}`)
    const watch = { fieldSelector: `spec.nodeName=${name}`, silenceMs: WATCH_SILENCE_MS }
    informers.set(name, createInformer({ client, kind: Pod, ...watch, onChange, log }))
  }
  const all = group('nodes', [renewLeases(client, names, namespace), kubelets, ...informers.values()])
  const stop = new AbortController()
  setMaxListeners(0, stop.signal)
  const running = all.start(stop.signal)
  await all.ready
  return {
    pods: () => [...informers.values()].flatMap((informer) => informer.list()),
    [Symbol.asyncDispose]: async () => {
      stop.abort()
      await running
    },
  }
}

async function register(client: ApiClient, kind: NodeOptions['kind'], name: string, namespace: string): Promise<void> {
  const spec = { holderIdentity: name, leaseDurationSeconds: NODE_LEASE_SECONDS, renewTime: renewTime() }
  await client.create(Lease, { metadata: { name, namespace }, spec })
  const resource = kind === 'Machine' ? Machine : Node
  await client.create(resource, { metadata: { name, labels: { 'kubernetes.io/hostname': name } } })
  const ready = { type: 'Ready', status: 'True', reason: 'Simulated', message: '', lastTransitionTime: timestamp() }
  const body = { status: { capacity: CAPACITY, allocatable: CAPACITY, conditions: [ready] } }
  await client.patch(resource, name, { type: 'merge', subresource: 'status', body })
}

/** Renewals are spread over the interval, and a slow one does not delay the next. */
function renewLeases(client: ApiClient, names: readonly string[], namespace: string): Runnable {
  const start = async (signal: AbortSignal): Promise<void> => {
    for (let at = 0; await sleep(systemClock, RENEW_MS / names.length, signal); at++) {
      const body = { spec: { renewTime: renewTime() } }
      client
        .patch(Lease, names[at % names.length] ?? '', { namespace, type: 'merge', body })
        .catch((error: unknown) => log.warn({ err: error }, 'failed to renew a lease'))
    }
  }
  return { name: 'node leases', start }
}

/** A key is the node's name and the pod's key. */
function runPods(client: ApiClient, informers: ReadonlyMap<string, Informer<Pod>>): Reconcile {
  /** The last write for each key, which is not repeated while the watch lags. */
  const written = new Map<string, string>()
  let addresses = 0
  const write = async (pod: Readonly<Pod>): Promise<void> => {
    const { name, namespace = '', uid = '', deletionTimestamp } = pod.metadata
    if (deletionTimestamp) return client.delete(Pod, name, { namespace, uid, graceSeconds: 0 })
    const body = { status: runningStatus(pod, addressText(FIRST_ADDRESS + addresses++)) }
    await client.patch(Pod, name, { namespace, type: 'merge', subresource: 'status', body })
  }
  return async ({ name: key }) => {
    const [node = '', podKey = ''] = key.split(' ')
    const pod = informers.get(node)?.get(podKey)
    if (pod === undefined) written.delete(key)
    if (pod === undefined || (!pod.metadata.deletionTimestamp && pod.status?.phase !== 'Pending')) return DONE
    const step = `${pod.metadata.uid} ${pod.metadata.deletionTimestamp ? 'deleted' : 'started'}`
    if (written.get(key) === step) return DONE
    await write(pod).catch((error: unknown) => {
      if (!isApiError(error, 404)) throw error
    })
    written.set(key, step)
    return DONE
  }
}

function runningStatus({ spec }: Readonly<Pod>, ip: string) {
  const startTime = timestamp()
  const containerStatuses = spec.containers.map(({ name, image }) => ({
    name,
    image,
    imageID: image,
    ready: true,
    started: true,
    restartCount: 0,
    state: { running: { startedAt: startTime } },
  }))
  return {
    phase: 'Running',
    conditions: podConditions(true),
    podIP: ip,
    podIPs: [{ ip }],
    startTime,
    containerStatuses,
  }
}
