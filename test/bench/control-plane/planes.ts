/** Starts a whole control plane: Flotilla's on either store, or that of Kubernetes. Each part is a process of its own. */
import { readFileSync, writeFileSync } from 'node:fs'
import { dirname, join } from 'node:path'
import { ServiceAccount } from '../../../crds/kubernetes/index.ts'
import { type ApiClient, connect } from '../../../lib/client/client.ts'
import { NODE_LEASE_SECONDS, type NodeOptions } from '../../support/fakes/simulated-nodes.ts'
import { IN_DEFAULT } from '../../support/objects/sample-app.ts'
import { startProcess } from '../../support/processes/process.ts'
import { tempDir } from '../../support/temp-dir.ts'
import { until } from '../../support/until.ts'
import { bundle } from '../flotilla/bundle.ts'
import { readCpuSeconds, residentMB } from '../flotilla/proc.ts'
import { nodeFlags, readMallocSettings, startBenchFleet } from '../flotilla/running.ts'
import type { Target } from '../load/connection.ts'
import { startKubeApiserver } from '../peers/kube-apiserver.ts'

export const PLANES = ['embedded', 'etcd', 'kubernetes'] as const
export type PlaneName = (typeof PLANES)[number]

export const titleOf = (name: PlaneName) => (name === 'kubernetes' ? name : `flotilla, ${name}`)

export interface Plane extends AsyncDisposable {
  readonly client: ApiClient
  readonly target: Target
  readonly nodeKind: NodeOptions['kind']
  /** By the name of the part. */
  readonly pids: ReadonlyMap<string, number>
  /** The last few warnings and errors that each part logged. */
  warnings(): string[]
}

/** Registers a started part, which is stopped with the control plane. */
type AddPart = (name: string, pid: number, stop?: () => PromiseLike<unknown>, lines?: readonly string[]) => void

/** A warning or error in the format of pino or klog. */
const WARNING = /"level":(?:[456]0|"(?:warn|error|fatal)")|^[EF]\d{4} /
const SHOWN_WARNINGS = 3

const MANAGED_ETCD_FLAGS = ['--cluster-init', '--etcd-listen-client=127.0.0.1:0', '--etcd-listen-peer=127.0.0.1:0']

const KUBEADM_ETCD_FLAGS = ['--snapshot-count=10000']

const STOP = { timeoutMs: 60_000 }
/** A saturated server is slow, which must not fail the run. */
const CLIENT = { timeoutMs: 120_000, connectTimeoutMs: 120_000, maxConnections: 32, userAgent: 'benchmark' }

export async function startPlane(name: PlaneName): Promise<Plane> {
  const pids = new Map<string, number>()
  const stops: (() => PromiseLike<unknown>)[] = []
  const logs = new Map<string, readonly string[]>()
  const add: AddPart = (part, pid, stop, lines = []) => {
    logs.set(part, lines)
    pids.set(part, pid)
    if (stop) stops.unshift(stop)
  }
  const stopAll = async (): Promise<void> => {
    // A part that does not stop in time is killed, which must cost neither the result nor the other parts' stop.
    for (const stop of stops) await stop().then(undefined, (error: unknown) => console.error(String(error)))
  }
  try {
    const target = name === 'kubernetes' ? await startKubernetes(add) : await startOurs(name, add)
    const client = connect({ kubeconfigPath: writeKubeconfig(target), ...CLIENT })
    stops.unshift(client.close)
    const what = 'the default ServiceAccount exists'
    await until(() => client.get(ServiceAccount, 'default', IN_DEFAULT), { what, timeoutMs: 120_000 })
    return {
      client,
      target,
      pids,
      warnings: () =>
        [...logs].flatMap(([part, lines]) =>
          lines
            .filter((line) => WARNING.test(line))
            .slice(-SHOWN_WARNINGS)
            .map((line) => `… ${titleOf(name)}: ${part} logged: ${line.slice(0, 400)}`),
        ),
      nodeKind: name === 'kubernetes' ? 'Node' : 'Machine',
      [Symbol.asyncDispose]: stopAll,
    }
  } catch (error) {
    await stopAll()
    throw error
  }
}

/** An unexpected exit is reported at once, because the benchmark would otherwise wait for its timeout. */
async function startPart(
  add: AddPart,
  name: string,
  command: readonly string[],
  env: Record<string, string> = {},
): Promise<void> {
  const running = await startProcess(command, { env })
  let isStopping = false
  void running.exited.then(({ code, signal }) => {
    if (!isStopping) console.error(`${name} exited with ${code ?? signal}:\n${running.lines.slice(-20).join('\n')}`)
  })
  const stop = () => {
    isStopping = true
    return running.stop('SIGTERM', STOP)
  }
  add(name, running.pid, stop, running.lines)
}

async function startOurs(store: 'embedded' | 'etcd', add: AddPart): Promise<Target> {
  // The installed services log at this level.
  const shared = ['--log-level=info', `--lease-duration=${NODE_LEASE_SECONDS}s`]
  const etcdFlags = store === 'etcd' ? MANAGED_ETCD_FLAGS : []
  const server = await startBenchFleet(['server', ...shared, `--store=${store}`, ...etcdFlags])
  if (store === 'etcd') add('etcd', Number(readFileSync(join(server.dataDir, 'etcd.pid'), 'utf8')))
  add('API server', server.pid, server[Symbol.asyncDispose], server.lines)
  const files = [`--kubeconfig=${join(server.dataDir, 'controllers.kubeconfig')}`, `--data-dir=${server.dataDir}`]
  const command = [process.execPath, ...nodeFlags(), bundle(), 'controllers', ...shared, ...files]
  await startPart(add, 'controllers', command, readMallocSettings('controllers'))
  return server.api
}

/** The controllers and the scheduler use the administrator's certificate, which exempts them from all server-side limits. */
async function startKubernetes(add: AddPart): Promise<Target> {
  const server = await startKubeApiserver(KUBEADM_ETCD_FLAGS)
  if (server === undefined) throw new Error('KUBE_APISERVER is not set')
  const [serverPid = 0, etcdPid = 0] = server.pids
  add('etcd', etcdPid)
  add('API server', serverPid, server[Symbol.asyncDispose])
  const shared = [
    `--kubeconfig=${writeKubeconfig(server.target)}`,
    '--kube-api-qps=100000',
    '--kube-api-burst=100000',
    '--leader-elect=false',
    '--secure-port=0',
  ]
  const start = async (part: string, program: string, ...flags: readonly string[]): Promise<void> => {
    await startPart(add, part, [join(dirname(process.env.KUBE_APISERVER ?? ''), program), ...shared, ...flags])
  }
  // It would create the default plugin directory on the host.
  await start('controllers', 'kube-controller-manager', `--flex-volume-plugin-dir=${tempDir()}`)
  await start('scheduler', 'kube-scheduler')
  return server.target
}

function writeKubeconfig({ host, port, tls }: Target): string {
  const base64 = (text = '') => Buffer.from(text).toString('base64')
  const cluster = { server: `https://${host}:${port}`, 'certificate-authority-data': base64(tls?.ca) }
  const user = { 'client-certificate-data': base64(tls?.cert), 'client-key-data': base64(tls?.key) }
  const name = 'benchmark'
  const config = {
    apiVersion: 'v1',
    kind: 'Config',
    clusters: [{ name, cluster }],
    users: [{ name, user }],
    contexts: [{ name, context: { cluster: name, user: name } }],
    'current-context': name,
  }
  const path = join(tempDir(), 'kubeconfig')
  writeFileSync(path, JSON.stringify(config), { mode: 0o600 })
  return path
}

async function sumOver({ pids }: Plane, measure: (pid: number) => Promise<number>): Promise<number> {
  return (await Promise.all([...pids.values()].map(measure))).reduce((sum, value) => sum + value, 0)
}

export const totalCpuSeconds = (plane: Plane) => sumOver(plane, readCpuSeconds)
export const totalResidentMB = (plane: Plane) => sumOver(plane, residentMB)

export function numbered(prefix: string, count: number): string[] {
  return Array.from({ length: count }, (_, index) => `${prefix}-${index}`)
}
