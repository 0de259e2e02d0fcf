/**
 * The pod machine fixture: the API server fixture, a real Docker engine, and the agent's pod runtime and endpoint with a
 * machine's credentials. No controllers run.
 */

import { Event, Pod } from '../../../crds/kubernetes/index.ts'
import { AGENT_FEATURES } from '../../../crds/machine/agent-features.ts'
import { Machine } from '../../../crds/machine/machine.ts'
import { limiter } from '../../../lib/async/limiter.ts'
import { isApiError } from '../../../lib/client/api-error.ts'
import type { ApiClient } from '../../../lib/client/client.ts'
import { createRecorder } from '../../../lib/controller/events.ts'
import { group } from '../../../lib/controller/runnable.ts'
import { type LoadedImages, openLoadedImages } from '../../../node-agent/images/index.ts'
import { createImageSessions } from '../../../node-agent/images/sessions.ts'
import { openLogArchive } from '../../../node-agent/logs/archive.ts'
import { createLogSearch } from '../../../node-agent/logs/endpoint.ts'
import { machineArchitecture } from '../../../node-agent/machine/facts.ts'
import { createRestartGuard, type RestartGuard } from '../../../node-agent/network/docker/restart-guard.ts'
import type { EngineState } from '../../../node-agent/pods/engine.ts'
import { openPodIdentities } from '../../../node-agent/pods/identities.ts'
import { podsRunnable } from '../../../node-agent/pods/index.ts'
import type { ObservedPod } from '../../../node-agent/pods/observed-pod.ts'
import type { PressureMonitor } from '../../../node-agent/pods/pressure/monitor.ts'
import { type AgentEndpoint, serveAgent } from '../../../node-agent/server/server.ts'
import { createMachineStats } from '../../../node-agent/stats/index.ts'
import { startTestServer, type TestServer } from '../api/api-server.ts'
import { connectAsMachine } from '../api/machine-client.ts'
import { openFakeDriver } from '../fakes/fake-driver.ts'
import { log } from '../log.ts'
import { tempDir } from '../temp-dir.ts'
import { until } from '../until.ts'
import { BUSYBOX, type Dockerd, type DockerdOptions, startDockerd } from './dockerd.ts'
import { POD_DEPENDENCIES } from './pod-dependencies.ts'

const MACHINE = 'm1'
const IN_DEFAULT = { namespace: 'default' }
const POD_TIMEOUT_MS = 20_000

type PodContainer = Pod['spec']['containers'][number]

export interface PodMachineOptions extends DockerdOptions {
  /** Default: `memory`. */
  readonly store?: 'memory' | 'embedded'
  /** The agent's data directory. */
  readonly agentDir?: string
  /** The socket that the pod runtime uses instead of Docker's own. */
  readonly socketFor?: (dockerSocket: string) => Promise<string>
  readonly pressure?: PressureMonitor
  /** Returns false while the agent may be restarting Docker. */
  readonly isDockerSettled?: () => boolean
  readonly onTlsRenewal?: (listener: () => void) => void
}

/** Operations on the pods in namespace `default`. */
interface PodClient {
  /** Creates a pod that is bound to the machine. */
  createPod(name: string, spec: Partial<Pod['spec']>): Promise<void>
  waitForPod(name: string, condition: (pod: Pod) => unknown): Promise<Pod>
  waitForDeletion(name: string): Promise<void>
  /** The pod's Events, as `Reason: message`. */
  events(name: string): Promise<string[]>
}

interface PodAgent extends AsyncDisposable {
  /** The agent's data directory. */
  readonly dataDir: string
  /** Docker states that the agent has reported. */
  readonly engineStates: readonly EngineState[]
  readonly loadedImages: LoadedImages
  readonly restartGuard: RestartGuard
  startAgent(): void
  /** Stops the pod runtime. The containers and the endpoint keep running. */
  stopAgent(): Promise<void>
}

export interface ExtraMachine extends PodAgent {
  readonly dockerd: Dockerd
}

export interface PodMachine extends PodClient, PodAgent {
  /** The first server, whose URL and credentials remain valid after `restartServer`. */
  readonly server: TestServer
  readonly admin: ApiClient
  readonly dockerd: Dockerd
  /** Keeps the port and, with the embedded store, the data. */
  restartServer(whileDown?: () => Promise<void>): Promise<void>
  /** Another machine with its own Docker, for pods on the host network. The caller disposes of it. */
  addMachine(name: string): Promise<ExtraMachine>
}

/** A container that runs a script. */
export function shell(script: string, more: Partial<PodContainer> = {}): PodContainer {
  return { name: 'c', image: BUSYBOX, command: ['sh', '-c', script], ...more } as PodContainer
}

export function isReady({ status }: Pod): boolean {
  return status?.conditions?.some(({ type, status }) => type === 'Ready' && status === 'True') ?? false
}

export async function startPodMachine(options: PodMachineOptions = {}): Promise<PodMachine> {
  const { store = 'memory' } = options
  const [dockerd, server] = await Promise.all([startDockerd(options), startTestServer({ store })])
  const agent = await startPodAgent(MACHINE, server, dockerd, options)
  let restarted: TestServer | undefined
  return {
    ...createPodClient(server.admin),
    ...agent,
    server,
    admin: server.admin,
    dockerd,
    addMachine: (name) => startExtraMachine(name, server, options),
    restartServer: async (whileDown) => {
      await (restarted ?? server).close()
      await whileDown?.()
      restarted = await startTestServer({ store, dataDir: server.dataDir, listen: new URL(server.url).host })
    },
    [Symbol.asyncDispose]: async () => {
      for (const part of [agent, server, restarted, dockerd]) await part?.[Symbol.asyncDispose]()
    },
  }
}

async function startExtraMachine(
  name: string,
  server: TestServer,
  { network = 'own' }: DockerdOptions,
): Promise<ExtraMachine> {
  const dockerd = await startDockerd({ network, options: ['--iptables=false'] })
  const agent = await startPodAgent(name, server, dockerd, {})
  return {
    ...agent,
    dockerd,
    [Symbol.asyncDispose]: async () => {
      for (const part of [agent, dockerd]) await part[Symbol.asyncDispose]()
    },
  }
}

async function startPodAgent(
  machineName: string,
  server: TestServer,
  dockerd: Dockerd,
  options: PodMachineOptions,
): Promise<PodAgent> {
  const { agentDir: dataDir = tempDir(), pressure, isDockerSettled = () => true } = options
  const socketPath = (await options.socketFor?.(dockerd.socket)) ?? dockerd.socket
  const { client, tls } = await connectAsMachine(server, machineName)
  const engineStates: EngineState[] = []
  let observed: readonly ObservedPod[] = []
  let stopping: AbortController
  let running: Promise<void>
  const identities = await openPodIdentities({ client, dataDir, log })
  const logArchive = await openLogArchive({ dataDir, identities, pressure, log })
  const restartGuard = createRestartGuard()
  const shared = { client, machineName, dataDir, logArchive, log }
  const loadedImages = openLoadedImages({ ...shared, dockerSocket: dockerd.socket, restartGuard })
  const runtime = () => ({ pods: observed, docker: engineStates.at(-1) })
  const startAgent = (): void => {
    stopping = new AbortController()
    const events = createRecorder({ client, component: 'flotilla-agent', host: machineName, log })
    const pods = podsRunnable({
      ...shared,
      socketPath,
      events,
      loadedImages,
      identities,
      ...(pressure && { pressure }),
      onTlsRenewal: options.onTlsRenewal,
      address: () => '127.0.0.1',
      onEngine: (state) => engineStates.push(state),
      onPods: (pods) => {
        observed = pods
      },
      ...POD_DEPENDENCIES,
      network: { ...POD_DEPENDENCIES.network, isDockerSettled },
    })
    running = group('agent', [events, pods, identities, logArchive]).start(stopping.signal)
  }
  const stopAgent = (): Promise<void> => {
    stopping.abort()
    return running
  }

  const closing = new AbortController()
  const driver = await openFakeDriver()
  const endpoint = await serveAgent({
    host: '127.0.0.1',
    port: 0,
    tls,
    dockerSocket: dockerd.socket,
    upgrades: createImageSessions(loadedImages, restartGuard),
    searchLogs: createLogSearch({ machineName, archive: logArchive, identities, runtime }),
    driver,
    load: createMachineStats({ machineName, driver, pods: () => observed, dataDir }),
    pods: () => observed,
    log,
    signal: closing.signal,
  })
  await reportAgentEndpoint(server.admin, machineName, endpoint)
  const syncingImages = runLoadedImages(loadedImages, client, machineName, closing.signal)
  startAgent()
  return {
    dataDir,
    engineStates,
    loadedImages,
    restartGuard,
    startAgent,
    stopAgent,
    [Symbol.asyncDispose]: async () => {
      closing.abort()
      await Promise.all([stopAgent(), endpoint.closed, syncingImages])
      await driver.close({ stopUnits: true })
      await client.close()
    },
  }
}

/** Also reports the images in the Machine's status, as the agent's registration would. */
function runLoadedImages(
  images: LoadedImages,
  client: ApiClient,
  machineName: string,
  signal: AbortSignal,
): Promise<void> {
  const serialize = limiter(1)
  const report = () => {
    const body = { status: { loadedImages: images.heldIds() } }
    return client.patch(Machine, machineName, { type: 'merge', subresource: 'status', body, signal })
  }
  images.subscribe(() => void serialize(report).catch((err: unknown) => log.debug({ err }, 'images not reported')))
  return images.start(signal)
}

/** Reports the agent's endpoint and a healthy status, as the agent would. */
async function reportAgentEndpoint(
  admin: ApiClient,
  machineName: string,
  { host, port }: AgentEndpoint,
): Promise<void> {
  await admin.create(Machine, { metadata: { name: machineName } }).catch(() => undefined) // already exists
  const ready = { type: 'Ready', status: 'True', reason: 'AgentReady', lastTransitionTime: new Date().toISOString() }
  const resources = { cpu: '2', memory: '4Gi', pods: '110' }
  const status = { agent: { address: host, port }, conditions: [{ ...ready, message: 'healthy' }], capacity: resources }
  const features = { agentVersion: 'test', agentFeatures: { version: 'test', names: AGENT_FEATURES } }
  const body = { status: { ...status, ...features, allocatable: resources, architecture: machineArchitecture() } }
  await admin.patch(Machine, machineName, { type: 'merge', subresource: 'status', body })
}

function createPodClient(admin: ApiClient): PodClient {
  return {
    createPod: async (name, spec) => {
      await admin.create(Pod, { metadata: { name }, spec: { nodeName: MACHINE, ...spec } as Pod['spec'] }, IN_DEFAULT)
    },
    waitForPod: async (name, condition) => {
      const check = async () => {
        const pod = await admin.get(Pod, name, IN_DEFAULT)
        if (condition(pod)) return pod
        throw new Error(JSON.stringify(pod.status))
      }
      return until(check, { what: `${name}: ${condition}`, timeoutMs: POD_TIMEOUT_MS })
    },
    waitForDeletion: async (name) => {
      const isGone = (error: unknown) => isApiError(error, 404)
      const check = () => admin.get(Pod, name, IN_DEFAULT).then(() => false, isGone)
      await until(check, { what: `${name} to be deleted`, timeoutMs: POD_TIMEOUT_MS })
    },
    events: async (name) => {
      const { items } = await admin.list(Event, IN_DEFAULT)
      const own = items.filter(({ involvedObject }) => involvedObject.name === name)
      return own.map(({ reason, message }) => `${reason}: ${message}`)
    },
  }
}
