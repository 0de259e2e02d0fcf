/**
 * Simulated machines for network and Service tests. Each is a network namespace that runs the agent's network
 * components, on one link with this process, which acts as the API server and as external clients. Containers are
 * namespaces behind a machine's bridge.
 */
import { readFile } from 'node:fs/promises'
import { createConnection } from 'node:net'
import { join } from 'node:path'
import { text } from 'node:stream/consumers'
import { Subnet } from '../../../crds/subnet/subnet.ts'
import type { ApiClient } from '../../../lib/client/client.ts'
import { runOrThrow } from '../../../lib/os/command.ts'
import type { NetworkState } from '../../../node-agent/network/index.ts'
import { BRIDGE } from '../../../node-agent/network/names.ts'
import { startTestServer } from '../api/api-server.ts'
import { buildTestProgram } from '../builds/built-program.ts'
import { type RunningProcess, runProcess, startProcess } from '../processes/process.ts'
import { tempDir } from '../temp-dir.ts'
import { until } from '../until.ts'

const PEER = join(import.meta.dirname, 'peer.mjs')
const CALLER = join(import.meta.dirname, 'caller.mjs')
const MACHINE = join(import.meta.dirname, 'machine.ts')
/** This process's address on the link. */
export const OUTSIDE = '10.77.0.1'
/** Long enough that a lost packet is not mistaken for a rejection. */
const CALL_TIMEOUT_S = 5

export interface NetworkNamespace {
  /** A process in the network namespace. */
  readonly pid: number
  readonly address: string
}

export interface SimulatedMachine extends NetworkNamespace {
  readonly name: string
  /** The machine's address in the fleet network. */
  readonly gateway: string
  startAgent(): Promise<void>
  agentPid(): number
  /** `admitted`, or why NetworkPolicies keep a pod with this label `app` from starting. */
  admit(app: string): Promise<string>
  /** What the agent last reported for the condition NetworkReady. */
  networkState(): Promise<Partial<NetworkState>>
  stopAgent(signal?: NodeJS.Signals): Promise<void>
  /** Runs a shell script and returns its output. Rejects on failure. */
  run(script: string): Promise<string>
}

export interface SimulatedFleet extends AsyncDisposable {
  readonly admin: ApiClient
  readonly kubeconfigPath: string
  readonly machines: readonly [SimulatedMachine, SimulatedMachine, ...SimulatedMachine[]]
  /** Adds a container that serves a port. `last` is the last byte of its address. */
  addContainer(machine: SimulatedMachine, last: number, port: number): Promise<NetworkNamespace>
  /** Adds a server on the machine itself, like a unit. */
  addProgram(machine: SimulatedMachine, name: string, address: string, port: number): Promise<void>
  /** Opens a long-lived connection whose output lines are the replies (see caller.mjs). Resolves after the first. */
  talk(from: NetworkNamespace, protocol: 'tcp' | 'udp', address: string, port: number): Promise<RunningProcess>
  /** Routes external traffic for `range` through a machine. */
  route(range: string, by: SimulatedMachine): Promise<void>
  stopServer(): Promise<void>
}

/** Returns the responder and the source address that it saw (`web 10.244.1.2`), or `refused` or `silence`. */
export async function call(from: NetworkNamespace | undefined, protocol: 'tcp' | 'udp', address: string, port: number) {
  // `read` would take one byte of a datagram and lose the rest.
  const script = `exec 3<>/dev/${protocol}/${address}/${port} && echo >&3 && timeout ${CALL_TIMEOUT_S} head -n 1 <&3`
  const shell = ['timeout', String(2 * CALL_TIMEOUT_S), 'bash', '-c', script]
  const argv = from ? ['nsenter', '-t', String(from.pid), '-n', '--', ...shell] : shell
  const startMs = performance.now()
  const { code, signal, stdout, stderr } = await runProcess(argv, { timeoutMs: 20_000 })
  if (code === 0 && stdout !== '') return stdout.trim()
  if (/refused|unreachable/i.test(stderr)) return 'refused'
  // These distinguish a lost SYN, a lost reply, a closed connection and a starved client.
  const elapsedMs = Math.round(performance.now() - startMs)
  return `silence ${JSON.stringify({ elapsedMs, exit: code ?? signal, stdout, stderr })}`
}

/** Opens `count` TCP connections in turn from one process, and returns their replies. Rejects if one has none. */
export async function callRepeatedly(
  from: NetworkNamespace | undefined,
  address: string,
  port: number,
  count: number,
): Promise<string[]> {
  const script = `for _ in {1..${count}}; do
    exec 3<>/dev/tcp/${address}/${port}; echo >&3; read -rt ${CALL_TIMEOUT_S} <&3; echo "$REPLY"
  done`
  const args = ['-t', String(from?.pid ?? process.pid), '-n', '--', 'bash', '--norc', '-ec', script]
  const replies = await runOrThrow('nsenter', args, { timeoutMs: 2 * CALL_TIMEOUT_S * 1000 })
  return replies.trim().split('\n')
}

async function ip(pid: number | undefined, ...lines: readonly string[]): Promise<void> {
  const inside = pid === undefined ? [] : ['nsenter', '-t', String(pid), '-n', '--']
  const [file = '', ...args] = [...inside, 'ip', '-batch', '-']
  await runOrThrow(file, args, { input: `${lines.join('\n')}\n` })
}

type Start = (argv: readonly string[]) => Promise<RunningProcess>

/** Call `moveToOwnNetwork` first. */
export async function startSimulatedFleet(count = 2): Promise<SimulatedFleet> {
  await ip(undefined, 'link add lan type bridge', `addr add ${OUTSIDE}/24 dev lan`, 'link set lan up')
  const server = await startTestServer({ listen: `${OUTSIDE}:0` })
  const { admin } = server
  await admin.create(Subnet, { metadata: { name: 'net' }, spec: { cidr: '10.244.0.0/16' } })
  const processes: RunningProcess[] = []
  const start: Start = async (argv) => {
    const started = await startProcess(argv)
    processes.push(started)
    await started.waitForLine(/./, { timeoutMs: 20_000 })
    return started
  }
  const machines = await Promise.all(
    Array.from({ length: count }, (_, at) => addMachine(at + 1, admin, server.kubeconfigPath, start)),
  )
  const scriptAt = (spot: NetworkNamespace, file: string, ...args: readonly string[]) =>
    start(['nsenter', '-t', String(spot.pid), '-n', '--', process.execPath, file, ...args])
  return {
    admin,
    kubeconfigPath: server.kubeconfigPath,
    machines: machines as unknown as SimulatedFleet['machines'],
    addContainer: (machine, last, port) => addContainer(machine, last, port, start),
    addProgram: async (machine, name, address, port) =>
      void (await scriptAt(machine, PEER, name, address, String(port))),
    talk: (from, protocol, address, port) => scriptAt(from, CALLER, protocol, address, String(port)),
    route: (range, { address }) => ip(undefined, `route replace ${range} via ${address}`),
    stopServer: () => server.close(),
    [Symbol.asyncDispose]: async () => {
      await Promise.all(machines.map((machine) => machine.stopAgent()))
      // wireguard-go outlives the agent, and exits with its device.
      await Promise.all(machines.map((machine) => machine.run('ip link delete flannel.wg; true')))
      await Promise.all(processes.map((each) => each.stop('SIGKILL')))
      await server[Symbol.asyncDispose]()
    },
  }
}

async function addContainer(
  { pid, gateway }: SimulatedMachine,
  last: number,
  port: number,
  start: Start,
): Promise<NetworkNamespace> {
  const address = gateway.replace(/1$/, String(last))
  const peer = await start(['unshare', '--net', process.execPath, PEER, address, '0.0.0.0', String(port)])
  const link = `c${last}`
  await ip(pid, `link add ${link} type veth peer name eth0 netns ${peer.pid}`, `link set ${link} master ${BRIDGE} up`)
  const lines = ['link set lo up', `addr add ${address}/24 dev eth0`, 'link set eth0 up']
  await ip(peer.pid, ...lines, `route add default via ${gateway}`)
  return { pid: peer.pid, address }
}

async function addMachine(at: number, admin: ApiClient, kubeconfig: string, start: Start): Promise<SimulatedMachine> {
  const [name, address, gateway, dataDir] = [`m${at}`, `10.77.0.${10 + at}`, `10.244.${at}.1`, tempDir()]
  const spec = { cidr: `10.244.${at}.0/24`, parent: 'net', reservation: true, machineName: name }
  await admin.create(Subnet, { metadata: { name }, spec })
  // A private /run, where the agent records its address range.
  const stay = 'mount -t tmpfs none /run && echo ready && exec sleep infinity'
  const { pid } = await start(['unshare', '--net', '--mount', '--', 'sh', '-c', stay])
  await ip(undefined, `link add ${name} type veth peer name eth0 netns ${pid}`, `link set ${name} master lan up`)
  const uplink = [`addr add ${address}/24 dev eth0`, 'link set eth0 up', `route add default via ${OUTSIDE}`]
  const bridge = [`link add ${BRIDGE} type bridge`, `addr add ${gateway}/24 dev ${BRIDGE}`, `link set ${BRIDGE} up`]
  await ip(pid, 'link set lo up', ...uplink, ...bridge)
  const enter = ['nsenter', '-t', String(pid), '-n', '-m', '--']
  const run = async (script: string) => runOrThrow('nsenter', [...enter.slice(1), 'bash', '-c', script])
  let agent: RunningProcess | undefined
  return {
    name,
    pid,
    address,
    gateway,
    run,
    startAgent: async () => {
      agent = await startProcess([
        ...enter,
        process.execPath,
        await buildTestProgram(MACHINE),
        name,
        kubeconfig,
        dataDir,
      ])
      if (process.env.TEST_LOG) void agent.exited.then(() => console.log(name, agent?.lines.join('\n')))
      await until(() => run('nft list set ip flotilla stamp'), { what: `${name} has its table`, timeoutMs: 20_000 })
    },
    networkState: async () => JSON.parse(await readFile(join(`/proc/${pid}/root`, 'run/network-state.json'), 'utf8')),
    admit: (app) => {
      const socket = createConnection(join(`/proc/${pid}/root`, 'run/admission.sock'))
      socket.write(app)
      return text(socket)
    },
    agentPid: () => agent?.pid ?? 0,
    stopAgent: async (signal) => {
      await agent?.stop(signal)
      agent = undefined
    },
  }
}
