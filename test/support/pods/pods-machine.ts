/** A machine that runs pods: the agent's pod runtime, a real Docker engine and a real API server. */
import pino from 'pino'
import { startApiServer } from '../../../api-server/main.ts'
import { Event, Pod } from '../../../crds/kubernetes/index.ts'
import { isApiError } from '../../../lib/client/api-error.ts'
import { type ApiClient, connect } from '../../../lib/client/client.ts'
import { createRecorder } from '../../../lib/controller/events.ts'
import { group } from '../../../lib/controller/runnable.ts'
import type { EngineState } from '../../../node-agent/pods/engine.ts'
import { podsRunnable } from '../../../node-agent/pods/index.ts'
import type { PressureMonitor } from '../../../node-agent/pods/pressure/monitor.ts'
import { tempDir } from '../temp-dir.ts'
import { until } from '../until.ts'
import { BUSYBOX, type Dockerd, type DockerdOptions, startDockerd } from './dockerd.ts'
import { POD_DEPENDENCIES } from './pod-dependencies.ts'

const log = pino({ level: process.env.TEST_LOG ?? 'silent' })
const NAMESPACE = { namespace: 'default' }

type PodContainer = Pod['spec']['containers'][number]

export interface PodsMachine extends AsyncDisposable {
  readonly admin: ApiClient
  readonly dockerd: Dockerd
  /** The agent's data directory. */
  readonly dataDir: string
  /** Docker states that the agent has reported. */
  readonly engineStates: readonly EngineState[]
  startAgent(): void
  stopAgent(): Promise<void>
  /** On the same port and data. */
  restartServer(): Promise<void>
  make(name: string, spec: Partial<Pod['spec']>): Promise<void>
  /** Waits until the pod satisfies `holds` and returns it. */
  seen(name: string, holds: (pod: Pod) => unknown): Promise<Pod>
  gone(name: string): Promise<void>
  /** The pod's Events, as `Reason: message`. */
  events(name: string): Promise<string[]>
}

/** A container that runs a script. */
export function shell(script: string, more: Partial<PodContainer> = {}): PodContainer {
  return { name: 'c', image: BUSYBOX, command: ['sh', '-c', script], ...more } as PodContainer
}

export function isReady({ status }: Pod): boolean {
  return status?.conditions?.some(({ type, status }) => type === 'Ready' && status === 'True') ?? false
}

interface PodsMachineOptions extends DockerdOptions {
  /** The agent's data directory. */
  readonly agentDir?: string
  /** The socket that the agent uses instead of Docker's own. */
  readonly socketFor?: (dockerSocket: string) => Promise<string>
  readonly pressure?: PressureMonitor
}

export async function startPodsMachine(options: PodsMachineOptions = {}): Promise<PodsMachine> {
  const begun = startDockerd(options)
  const serverOptions = { dataDir: tempDir(), store: 'embedded' as const, log }
  let server = await startApiServer({ ...serverOptions, listen: '127.0.0.1:0' })
  const restartServer = async () => {
    const { host } = new URL(server.url)
    await server.close()
    server = await startApiServer({ ...serverOptions, listen: host })
  }
  const admin = connect({ kubeconfigPath: server.kubeconfigPath })
  const dockerd = await begun
  const { agentDir: dataDir = tempDir() } = options
  const socketPath = (await options.socketFor?.(dockerd.socket)) ?? dockerd.socket
  const engineStates: EngineState[] = []
  let stopping = new AbortController()
  let agent: Promise<void> | undefined
  const startAgent = () => {
    stopping = new AbortController()
    const events = createRecorder({ client: admin, component: 'flotilla-agent', host: 'm1', log })
    const pods = podsRunnable({
      client: admin,
      machineName: 'm1',
      dataDir,
      socketPath,
      events,
      log,
      ...(options.pressure && { pressure: options.pressure }),
      onEngine: (state) => engineStates.push(state),
      address: () => '127.0.0.1',
      ...POD_DEPENDENCIES,
    })
    agent = group('agent', [events, pods]).start(stopping.signal)
  }
  const stopAgent = async () => {
    stopping.abort()
    await agent
  }
  startAgent()
  return {
    admin,
    dockerd,
    dataDir,
    engineStates,
    startAgent,
    stopAgent,
    restartServer,
    ...questions(admin),
    [Symbol.asyncDispose]: async () => {
      await stopAgent()
      await admin.close()
      await server.close()
      await dockerd[Symbol.asyncDispose]()
    },
  }
}

function questions(admin: ApiClient): Pick<PodsMachine, 'make' | 'seen' | 'gone' | 'events'> {
  return {
    make: async (name, spec) => {
      await admin.create(Pod, { metadata: { name }, spec: { nodeName: 'm1', ...spec } as Pod['spec'] }, NAMESPACE)
    },
    seen: async (name, holds) => {
      const look = async () => {
        const pod = await admin.get(Pod, name, NAMESPACE)
        if (holds(pod)) return pod
        throw new Error(JSON.stringify(pod.status))
      }
      return until(look, { what: `${name}: ${holds}`, timeoutMs: 20_000 })
    },
    gone: async (name) => {
      const isGone = (error: unknown) => isApiError(error, 404)
      const look = () => admin.get(Pod, name, NAMESPACE).then(() => false, isGone)
      await until(look, { what: `${name} goes`, timeoutMs: 20_000 })
    },
    events: async (name) => {
      const { items } = await admin.list(Event, NAMESPACE)
      const own = items.filter(({ involvedObject }) => involvedObject.name === name)
      return own.map(({ reason, message }) => `${reason}: ${message}`)
    },
  }
}
