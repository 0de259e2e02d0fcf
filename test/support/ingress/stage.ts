/** A control plane and one machine's real HAProxy. The caller must be in a network namespace of its own. */
import { resolve } from 'node:path'
import pino from 'pino'
import { createIngress } from '../../../controllers/ingress/index.ts'
import { EndpointSlice, Service } from '../../../crds/kubernetes/index.ts'
import { Ingress, IngressClass } from '../../../crds/kubernetes/network.ts'
import { Machine } from '../../../crds/machine/machine.ts'
import type { ApiClient } from '../../../lib/client/client.ts'
import { createInformer } from '../../../lib/client/informer.ts'
import { createRecorder } from '../../../lib/controller/events.ts'
import { group } from '../../../lib/controller/runnable.ts'
import { runOrThrow } from '../../../lib/os/command.ts'
import { RUN_DIRECTORY } from '../../../node-agent/ingress/state.ts'
import { startTestServer } from '../api/api-server.ts'
import { buildTestProgram } from '../builds/built-program.ts'
import { type RunningProcess, startProcess } from '../processes/process.ts'
import { tempDir } from '../temp-dir.ts'

/** Every address of 10.77.0.0/24 is local. */
export const ADDRESS = '10.77.0.1'
export const STAGE_REQUIREMENTS = ['root', 'namespaces', 'iproute2', 'haproxy'] as const
/** A private /run, and a PID namespace so that HAProxy cannot outlive the test. */
const UNSHARE = ['unshare', '--pid', '--fork', '--kill-child', '--mount', '--mount-proc', '--']
const WITH_OWN_RUN = ['sh', '-c', 'mount -t tmpfs tmpfs /run && "$@"', 'sh']

export interface Stage extends AsyncDisposable {
  readonly admin: ApiClient
  readonly kubeconfig: string
  readonly machine: RunningProcess
  /** The proxy's files, as seen from this process. */
  readonly directory: string
  /** Creates a Service whose port 80, named `web`, leads to `port` at `addresses`. */
  expose(name: string, port: number, addresses?: readonly string[], namespace?: string): Promise<void>
  setEndpoints(name: string, addresses: readonly string[]): Promise<unknown>
}

export async function startStage(): Promise<Stage> {
  await runOrThrow('ip', ['address', 'add', `${ADDRESS}/24`, 'dev', 'lo'])
  const log = pino({ level: process.env.TEST_LOG ?? 'silent' })
  const server = await startTestServer()
  const client = server.admin
  await client.create(Machine, { metadata: { name: 'm1' }, spec: {} } as Machine)
  const body = { status: { addresses: [{ type: 'InternalIP', address: ADDRESS }] } }
  await client.patch(Machine, 'm1', { type: 'merge', subresource: 'status', body })
  const parts = {
    ingresses: createInformer({ client, kind: Ingress, log }),
    ingressClasses: createInformer({ client, kind: IngressClass, log }),
    services: createInformer({ client, kind: Service, log }),
    machines: createInformer({ client, kind: Machine, log }),
    events: createRecorder({ client, component: 'flotilla-controllers', log }),
  }
  const stopping = new AbortController()
  const members = [...Object.values(parts), createIngress({ ...parts, client, log })]
  const controllers = group('controllers', members).start(stopping.signal)
  const program = await buildTestProgram(resolve(import.meta.dirname, 'machine.ts'))
  const machine = await startProcess([
    ...UNSHARE,
    ...WITH_OWN_RUN,
    process.execPath,
    program,
    'm1',
    server.kubeconfigPath,
    tempDir(),
  ])
  const endpointsAt = (addresses: readonly string[]) => addresses.map((address) => ({ addresses: [address] }))
  return {
    admin: client,
    kubeconfig: server.kubeconfigPath,
    machine,
    directory: `/proc/${machine.pid}/root${RUN_DIRECTORY}`,
    expose: async (name, port, addresses = [ADDRESS], namespace = 'default') => {
      await client.create(Service, { metadata: { name }, spec: { ports: [{ name: 'web', port: 80 }] } }, { namespace })
      const metadata = { name, labels: { 'kubernetes.io/service-name': name } }
      const slice = { metadata, addressType: 'IPv4', ports: [{ name: 'web', port }], endpoints: endpointsAt(addresses) }
      await client.create(EndpointSlice, slice, { namespace })
    },
    setEndpoints: (name, addresses) =>
      client.patch(EndpointSlice, name, {
        namespace: 'default',
        type: 'merge',
        body: { endpoints: endpointsAt(addresses) },
      }),
    [Symbol.asyncDispose]: async () => {
      await machine.stop('SIGKILL')
      stopping.abort()
      await controllers
      await server[Symbol.asyncDispose]()
    },
  }
}
