/**
 * Runs the agent's network, Service and NetworkPolicy components in the current namespaces. Arguments: name,
 * kubeconfig, data directory.
 */
import { once } from 'node:events'
import { rmSync, writeFileSync } from 'node:fs'
import { createServer } from 'node:net'
import pino from 'pino'
import type { Pod } from '../../../crds/kubernetes/index.ts'
import { connect } from '../../../lib/client/client.ts'
import { group } from '../../../lib/controller/runnable.ts'
import { readTextOrEmpty } from '../../../lib/os/files.ts'
import { lostMachinesRunnable } from '../../../node-agent/lost-machines/index.ts'
import { createMachineNetwork, type NetworkState } from '../../../node-agent/network/index.ts'
import { createPolicies } from '../../../node-agent/network-policy/index.ts'
import { servicesRunnable } from '../../../node-agent/services/index.ts'

const [name = '', kubeconfigPath = '', dataDir = ''] = process.argv.slice(2)
/** In the machine's own /run. */
const NETWORK_STATE_FILE = '/run/network-state.json'
const ADMISSION_SOCKET = '/run/admission.sock'
const log = pino({ level: 'info' })
const client = connect({ kubeconfigPath })
const shared = { client, machineName: name, dataDir, serverWaitMs: 500, log }
const onState = (state: NetworkState | undefined) => writeFileSync(NETWORK_STATE_FILE, JSON.stringify(state ?? {}))
const network = createMachineNetwork({ ...shared, machineID: name, onState })
const stopping = new AbortController()
process.once('SIGTERM', () => stopping.abort())
const services = servicesRunnable({ ...shared, network, hasDnsService: false })
// These machines have no cgroups, so a Unit is a process with the argument `as-unit`.
const isWorkload = (pid: string): boolean => readTextOrEmpty(`/proc/${pid}/cmdline`).includes('as-unit')
const { setUnreachable: onUnreachable, readRules } = services
const lostMachines = lostMachinesRunnable({ ...shared, network, isWorkload, onUnreachable, readRules })
const policies = createPolicies({ ...shared, network })
// The request is the value of a pod's label `app`; the answer is whether its containers may start.
const admission = createServer({ allowHalfOpen: true }, async (socket) => {
  const app = String((await once(socket, 'data'))[0])
  const metadata = { name: app, namespace: 'default', uid: app, labels: { app } }
  const pod = { metadata, spec: { containers: [] } } as unknown as Pod
  const admitting = policies.enforce(pod, network.localRange()?.gateway.replace(/1$/, '200') ?? '')
  socket.end(await admitting.then(() => 'admitted', String))
})
rmSync(ADMISSION_SOCKET, { force: true })
admission.listen(ADMISSION_SOCKET).unref()
await group('machine', [network, services, lostMachines, policies]).start(stopping.signal)
await client.close()
