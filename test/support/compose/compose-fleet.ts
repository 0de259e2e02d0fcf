/** A lab fleet that Compose projects are applied to, observed through each machine's Docker and the audit log. */
import { randomUUID } from 'node:crypto'
import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import type { AuditRecord } from '../../../api-server/audit/record.ts'
import { ConfigMap, Machine, Pod } from '../../../crds/index.ts'
import type { ApiClient } from '../../../lib/client/client.ts'
import { isActive } from '../../../lib/domain/workloads/pod-state.ts'
import { DOCKER_SOCKET, type Engine, openEngine } from '../../../node-agent/pods/engine.ts'
import { FAULT_REQUIREMENTS, type LabFaults, labFaults } from '../lab/lab-faults.ts'
import { findInitPid } from '../lab/traces.ts'
import type { Finished } from '../processes/process.ts'
import { type FlotillaOptions, flotilla, type Product, startProduct } from '../processes/product.ts'
import { until } from '../until.ts'
import { USER_DOCKER_REQUIREMENTS } from './compose.ts'

export const COMPOSE_FLEET_REQUIREMENTS = [...FAULT_REQUIREMENTS, ...USER_DOCKER_REQUIREMENTS] as const
export const SERVICE_LABEL = 'app.kubernetes.io/name'

const COMMAND_TIMEOUT_MS = 300_000
const SCRIPT_TIMEOUT_MS = 60_000

export interface FleetMachine {
  readonly name: string
  readonly address: string
  readonly engine: Engine
}

export interface RunningContainer {
  readonly id: string
  readonly address: string
  readonly engine: Engine
}

export interface PodContainer extends RunningContainer {
  readonly pod: Pod
  readonly machine: FleetMachine
}

export interface ComposeFleet extends AsyncDisposable {
  readonly product: Product
  readonly machines: readonly FleetMachine[]
  readonly inside: LabFaults['inside']
  /** Returns any exit status. Runs as the administrator, unless the options have a kubeconfig. */
  tryRun(args: readonly string[], options?: FlotillaOptions): Promise<Finished>
  /** Rejects with the output if the command fails. */
  run(args: readonly string[], options?: FlotillaOptions): Promise<Finished>
  /** The running containers of a service, without those of terminating pods. */
  containers(namespace: string, service: string): Promise<PodContainer[]>
  /** Rejects unless the service has exactly one. */
  container(namespace: string, service: string): Promise<PodContainer>
  waitUntilEmpty(namespace: string): Promise<void>
}

/** Returns the trimmed output of a shell script, whatever its exit status. */
export async function runInContainer({ engine, id }: RunningContainer, script: string): Promise<string> {
  const { output } = await engine.run(id, ['/bin/ash', '-c', script], SCRIPT_TIMEOUT_MS)
  return output.trim()
}

/** Returns the write requests of `user`, or of the admin, while `action` runs, with image uploads but without dry runs. */
export async function recordWrites<T>(admin: ApiClient, dataDir: string, action: () => Promise<T>, user?: string) {
  const readLog = (): AuditRecord[] =>
    readFileSync(join(dataDir, 'audit.log'), 'utf8')
      .trim()
      .split('\n')
      .map((line) => JSON.parse(line))
  // The log is buffered, so a dry run marks each end of the interval.
  const mark = async (): Promise<number> => {
    const name = `mark-${randomUUID()}`
    await admin.create(ConfigMap, { metadata: { name } }, { namespace: 'default', isDryRun: true })
    const countLines = () => readLog().findIndex((record) => record.name === name) + 1
    return until(countLines, { what: 'the mark in the audit log' })
  }
  const start = await mark()
  const result = await action()
  const end = await mark()
  const records = readLog().slice(start, end)
  const writer = user ?? records.at(-1)?.user
  const isWrite = ({ dryRun, resource }: AuditRecord) => !dryRun && !resource?.endsWith('reviews')
  return { result, writes: records.filter((record) => record.user === writer && isWrite(record)) }
}

/** The engines are those of the current boot. */
export async function listMachines({ admin, dataDir }: Product): Promise<FleetMachine[]> {
  const { items } = await admin.list(Machine)
  const connect = async ({ metadata: { name }, status }: Machine): Promise<FleetMachine> => {
    const engine = await openEngine(`/proc/${await findInitPid(dataDir, name)}/root${DOCKER_SOCKET}`)
    return { name, engine, address: status?.addresses?.[0]?.address ?? '' }
  }
  return Promise.all(items.map(connect))
}

function findContainer(pod: Pod, machines: readonly FleetMachine[]): PodContainer[] {
  const machine = machines.find(({ name }) => name === pod.spec.nodeName)
  const [status] = pod.status?.containerStatuses ?? []
  if (!isActive(pod) || machine === undefined || !status?.state?.running) return []
  const id = status.containerID?.replace('docker://', '') ?? ''
  return [{ id, address: pod.status?.podIP ?? '', engine: machine.engine, pod, machine }]
}

/** `env` is the environment of every command, such as that of a user's Docker. */
export async function startComposeFleet(env: FlotillaOptions['env'] = {}): Promise<ComposeFleet> {
  const product = await startProduct(['up', '--machines', '2'], { timeoutMs: 120_000 })
  const { admin, kubeconfig } = product
  const machines = await listMachines(product)
  const tryRun: ComposeFleet['tryRun'] = (args, options) =>
    flotilla(args, { kubeconfig, timeoutMs: COMMAND_TIMEOUT_MS, ...options, env: { ...env, ...options?.env } })
  const containers: ComposeFleet['containers'] = async (namespace, service) => {
    const { items } = await admin.list(Pod, { namespace, labelSelector: `${SERVICE_LABEL}=${service}` })
    return items.flatMap((pod) => findContainer(pod, machines))
  }
  return {
    product,
    machines,
    inside: labFaults(product).inside,
    tryRun,
    containers,
    async run(args, options) {
      const result = await tryRun(args, options)
      if (result.code === 0) return result
      throw new Error(`flotilla ${args.join(' ')} exited with ${result.code}:\n${result.stdout}${result.stderr}`)
    },
    async container(namespace, service) {
      const found = await containers(namespace, service)
      if (found[0] && found.length === 1) return found[0]
      throw new Error(`the service ${service} has ${found.length} running containers`)
    },
    async waitUntilEmpty(namespace) {
      const isEmpty = async () => (await admin.list(Pod, { namespace })).items.length === 0
      await until(isEmpty, { what: `the namespace ${namespace} has no pods`, timeoutMs: 60_000 })
    },
    async [Symbol.asyncDispose]() {
      await product.stop()
    },
  }
}
