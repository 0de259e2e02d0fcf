/** Runs pods on the machines of a running `flotilla up`, and the same containers directly with Docker. */
import { join } from 'node:path'
import pino from 'pino'
import { Pod } from '../../../crds/kubernetes/index.ts'
import { connect } from '../../../lib/client/client.ts'
import { createInformer } from '../../../lib/client/informer.ts'
import { DOCKER_SOCKET, type Engine, openEngine } from '../../../node-agent/pods/engine.ts'
import { BUSYBOX, importBusybox } from '../../support/pods/dockerd.ts'
import { tempDir } from '../../support/temp-dir.ts'
import { until } from '../../support/until.ts'
import { wallClockMs } from '../load/template.ts'
import type { BenchFleet } from './running.ts'

const COMMAND = ['sleep', 'infinity']
const IN_DEFAULT = { namespace: 'default' }
const TIMEOUT_MS = 120_000

/** Connects to Docker on the machine that contains `pid`, with the benchmark image available. */
export async function dockerOf(pid: number): Promise<Engine> {
  const engine = await openEngine(`/proc/${pid}/root${DOCKER_SOCKET}`)
  await importBusybox(engine, join(tempDir(), 'busybox'))
  return engine
}

export interface ReadyPod {
  /** From the sending of the first create until a watch saw it Ready. */
  readonly tookMs: number
  readonly machine: string
}

export interface BenchPods extends AsyncDisposable {
  run(count: number): Promise<ReadyPod[]>
  /** Deletes all pods and waits until they are gone from both the API and Docker. */
  clear(engines: readonly Engine[]): Promise<void>
}

/** Runs pods as a user's program would: creates, and a watch. */
export async function benchPods({ dataDir }: BenchFleet): Promise<BenchPods> {
  const client = connect({ kubeconfigPath: join(dataDir, 'kubeconfig') })
  const ready = new Map<string, { readonly atMs: number; readonly machine: string }>()
  const informer = createInformer({ client, kind: Pod, log: pino({ level: 'silent' }) })
  informer.subscribe((key) => {
    const pod = informer.get(key)
    if (pod !== undefined && isReady(pod) && !ready.has(key))
      ready.set(key, { atMs: wallClockMs(), machine: pod.spec.nodeName ?? '' })
  })
  const stopping = new AbortController()
  const following = informer.start(stopping.signal)
  await informer.ready
  let last = 0
  return {
    run: async (count) => {
      const names = Array.from({ length: count }, () => `bench-${last++}`)
      const startMs = wallClockMs()
      await Promise.all(names.map((name) => client.create(Pod, { metadata: { name }, spec: sleeper() }, IN_DEFAULT)))
      const seen = () => names.flatMap((name) => ready.get(`default/${name}`) ?? [])
      await until(() => seen().length === count, { what: `${count} pods Ready`, timeoutMs: TIMEOUT_MS })
      return seen().map(({ atMs, machine }) => ({ tookMs: atMs - startMs, machine }))
    },
    clear: async (engines) => {
      await Promise.all(informer.list().map(({ metadata }) => client.delete(Pod, metadata.name, IN_DEFAULT)))
      const isClear = async () =>
        informer.list().length === 0 &&
        (await Promise.all(engines.map((each) => each.containers()))).flat().length === 0
      await until(isClear, { what: 'the pods gone', timeoutMs: TIMEOUT_MS })
    },
    [Symbol.asyncDispose]: async () => {
      stopping.abort()
      await following
      await client.close()
    },
  }
}

function sleeper(): Pod['spec'] {
  const container = { name: 'c', image: BUSYBOX, command: COMMAND }
  return { containers: [container], terminationGracePeriodSeconds: 0 } as unknown as Pod['spec']
}

function isReady({ status }: Readonly<Pod>): boolean {
  return status?.conditions?.some(({ type, status }) => type === 'Ready' && status === 'True') ?? false
}

/**
 * Makes the API calls of `docker run -d` sequentially on Docker's bridge, and returns the container IDs. CLI startup is
 * excluded, as it is for kubectl.
 */
export async function runByHand({ docker }: Engine, count: number): Promise<string[]> {
  const ids: string[] = []
  for (let i = 0; i < count; i++) {
    const container = await docker.createContainer({ Image: BUSYBOX, Cmd: COMMAND })
    await container.start()
    ids.push(container.id)
  }
  return ids
}
