// deadline: 180 s
/** Connections to a machine that is lost, partitioned, rebooted or removed. The test plays the subnet controller. */
import * as assert from 'uvu/assert'
import { BOOT_ANNOTATION } from '../../../crds/keys/network.ts'
import { EndpointSlice, Service } from '../../../crds/kubernetes/index.ts'
import { Subnet } from '../../../crds/subnet/subnet.ts'
import { runOrThrow } from '../../../lib/os/command.ts'
import { readKeepaliveSysctls } from '../../../node-agent/lost-machines/keepalive.ts'
import { moveToOwnNetwork, NAMESPACE_REQUIREMENTS } from '../../support/lab/own-namespaces.ts'
import { type RunningProcess, startProcess } from '../../support/processes/process.ts'
import { suiteOf } from '../../support/requirements.ts'
import { call, type NetworkNamespace, type SimulatedFleet, startSimulatedFleet } from '../../support/services/fleet.ts'
import { until } from '../../support/until.ts'

moveToOwnNetwork()

const test = suiteOf('connections to lost machines', { needs: [...NAMESPACE_REQUIREMENTS, 'nftables', 'conntrack'] })
const CLUSTER_IP = '10.96.1.1'
const PORT = 8080
const NODE_PORT = 30_080
const WAIT = { timeoutMs: 60_000 }

let fleet: SimulatedFleet
/** Containers of m1 and m2. */
let near: NetworkNamespace
let far: NetworkNamespace
const clients: RunningProcess[] = []

/** Opens a connection that waits for a second reply, and sends nothing more. */
async function wait(from: NetworkNamespace, address: string, port = PORT, role = 'client'): Promise<RunningProcess> {
  const script = `exec 3<>/dev/tcp/${address}/${port} && echo >&3 && read <&3 && echo open && read <&3; echo cut`
  const client = await startProcess(['nsenter', '-t', String(from.pid), '-n', '--', 'bash', '-c', script, role])
  clients.push(client)
  await client.waitForLine(/^open$/, WAIT)
  return client
}

/** Starts a connection attempt, which the kernel would continue for two minutes. */
async function attempt(from: NetworkNamespace, address: string, role = 'client'): Promise<RunningProcess> {
  const script = `true <>/dev/tcp/${address}/${PORT} || echo cut`
  const client = await startProcess(['nsenter', '-t', String(from.pid), '-n', '--', 'bash', '-c', script, role])
  clients.push(client)
  return client
}

const waitForCut = (client: RunningProcess) => client.waitForLine(/^cut$/, WAIT)

function listSockets({ pid }: NetworkNamespace, remote: string): Promise<string> {
  return runOrThrow('nsenter', ['-t', String(pid), '-n', 'ss', '-Htnip', 'state', 'established', 'dst', remote])
}

async function setState(machineState: 'Lost' | 'Isolated' | null): Promise<void> {
  await fleet.admin.patch(Subnet, 'm2', { type: 'merge', subresource: 'status', body: { status: { machineState } } })
}

async function waitForService(answer: string): Promise<void> {
  const isAnswer = async () => (await call(near, 'tcp', CLUSTER_IP, PORT)).startsWith(answer)
  await until(isAnswer, { what: `the Service answers "${answer}"`, ...WAIT })
}

test.before(async () => {
  fleet = await startSimulatedFleet()
  const [m1, m2] = fleet.machines
  near = await fleet.addContainer(m1, 2, PORT)
  far = await fleet.addContainer(m2, 2, PORT)
  await fleet.addProgram(m2, 'host', m2.address, PORT)
  const metadata = { name: 'db', labels: { 'kubernetes.io/service-name': 'db' } }
  const spec = { type: 'NodePort' as const, clusterIP: CLUSTER_IP, ports: [{ port: PORT, nodePort: NODE_PORT }] }
  await fleet.admin.create(Service, { metadata, spec }, { namespace: 'default' })
  const slice = { metadata, ports: [{ name: '', port: PORT }], endpoints: [{ addresses: [far.address] }] }
  await fleet.admin.create(EndpointSlice, { ...slice, addressType: 'IPv4' }, { namespace: 'default' })
  await Promise.all([m1.startAgent(), m2.startAgent()])
  await waitForService(far.address)
})

test.after.each(async () => {
  await Promise.all(clients.splice(0).map((client) => client.stop('SIGKILL')))
})

test.after(async () => await fleet[Symbol.asyncDispose]())

test('a kernel that can abort sockets keeps the default keepalive', async () => {
  assert.equal(await readKeepaliveSysctls(), {})
})

test('a partition ends the connections of workloads on both sides, and no others', async () => {
  const [m1, m2] = fleet.machines
  const waiting = await Promise.all([
    wait(near, CLUSTER_IP),
    wait(near, far.address),
    wait(near, `::ffff:${far.address}`),
    wait(near, m1.address, NODE_PORT),
    wait(near, m2.address),
    wait(m1, CLUSTER_IP),
    wait(m1, m2.address, PORT, 'as-unit'),
  ])
  const unrelated = await wait(m1, m2.address)
  const partitioned = await wait(far, near.address)
  await m1.stopAgent()
  // A failed ARP request would end the connection attempts by itself.
  const link = `$(ip -o route get ${m2.address} | cut -d' ' -f3)`
  await m1.run(`ip neighbor change ${m2.address} dev ${link} nud permanent`)
  await runOrThrow('ip', ['link', 'set', 'm2', 'nomaster'])
  const connecting = await Promise.all([attempt(near, CLUSTER_IP), attempt(m1, m2.address, 'as-unit')])
  await setState('Lost')
  await m1.startAgent()
  await Promise.all([...waiting, ...connecting].map(waitForCut))
  await until(async () => (await listSockets(near, far.address)) === '', { what: 'no accepted socket', ...WAIT })
  await waitForService('refused')
  assert.is(await call(near, 'tcp', far.address, PORT), 'refused')
  assert.is(await call(m1, 'tcp', far.address, PORT), 'refused')
  const later = await Promise.all([attempt(near, m2.address), attempt(m1, m2.address, 'as-unit')])
  await Promise.all(later.map(waitForCut))

  await runOrThrow('ip', ['link', 'set', 'm2', 'master', 'lan'])
  await waitForService(far.address)
  await setState(null)
  await waitForCut(partitioned)
  assert.match(await listSockets(m1, m2.address), `pid=${unrelated.pid},`)
})

async function setBackends(...backends: readonly NetworkNamespace[]): Promise<void> {
  const body = { endpoints: backends.map(({ address }) => ({ addresses: [address] })) }
  await fleet.admin.patch(EndpointSlice, 'db', { namespace: 'default', type: 'merge', body })
}

test('a reachable backend on an isolated machine loses its connections once the Service leads elsewhere', async () => {
  const [m1, m2] = fleet.machines
  const [successor, neighbor] = await Promise.all([fleet.addContainer(m1, 3, PORT), fleet.addContainer(m2, 3, PORT)])
  const waiting = await Promise.all([
    wait(near, CLUSTER_IP),
    wait(near, m1.address, NODE_PORT),
    wait(neighbor, CLUSTER_IP),
  ])
  const direct = await wait(near, far.address)
  await setState('Isolated')
  await setBackends()
  await waitForService('refused')
  await setBackends(far)
  await waitForService(far.address)
  assert.match(await listSockets(near, CLUSTER_IP), `pid=${waiting[0].pid},`)

  await setBackends(successor)
  await Promise.all(waiting.map(waitForCut))
  assert.match(await listSockets(near, far.address), `pid=${direct.pid},`)
  await setState(null)
  await setBackends(far)
  await waitForService(far.address)
})

test('a host that drops the probe stays usable, and a restarted agent removes its refusals', async () => {
  const [m1, m2] = fleet.machines
  const isRefusing = async () => (await m1.run('nft list tables')).includes('flotilla-lost')
  await m2.run(`nft 'add table ip strict
    add chain ip strict pre { type filter hook prerouting priority -400; }; add rule ip strict pre tcp dport 4240 drop'`)
  await setState('Lost')
  await until(isRefusing, { what: 'the refusal', ...WAIT })
  await m1.stopAgent('SIGKILL')
  await wait(near, m2.address)
  await m2.run('nft delete table ip strict')
  await setState(null)
  await m1.startAgent()
  await until(async () => !(await isRefusing()), { what: 'no refusal', ...WAIT })
  await waitForService(far.address)
})

test('a machine whose agent is dead keeps its connections, even behind a firewall', async () => {
  const [, m2] = fleet.machines
  const client = await wait(near, CLUSTER_IP)
  await m2.stopAgent('SIGKILL')
  await m2.run(`nft 'add table ip theirs
    add chain ip theirs in { type filter hook input priority 0; }; add rule ip theirs in tcp dport 4240 drop
    add chain ip theirs pre { type filter hook prerouting priority -400; }
    add rule ip theirs pre ip daddr 10.244.2.254 tcp dport 4240 counter'`)
  await setState('Lost')
  const countProbes = async () => Number(/packets (\d+)/.exec(await m2.run('nft list table ip theirs'))?.[1])
  await until(async () => (await countProbes()) >= 5, { what: 'five probes', ...WAIT })
  assert.match(await listSockets(near, CLUSTER_IP), `pid=${client.pid},`)
  await setState(null)
})

test('a reboot within the lease ends only the connections from before it', async () => {
  await fleet.machines[1].stopAgent()
  const older = await wait(near, CLUSTER_IP)
  // The margin covers the time that a loaded host takes to list the sockets.
  const bootMs = Date.now() + 3_000
  await until(() => Date.now() > bootMs + 1_000, { what: 'the boot is over', ...WAIT })
  const newer = await wait(near, CLUSTER_IP)
  const annotations = { [BOOT_ANNOTATION]: `next ${new Date(bootMs).toISOString()}` }
  await fleet.admin.patch(Subnet, 'm2', { type: 'merge', body: { metadata: { annotations } } })
  await waitForCut(older)
  assert.match(await listSockets(near, CLUSTER_IP), `pid=${newer.pid},`)
})

test('removing a machine ends the connections to it', async () => {
  await fleet.machines[1].stopAgent()
  const client = await wait(near, CLUSTER_IP)
  await fleet.admin.delete(Subnet, 'm2')
  await waitForCut(client)
})

test.run()
