/** Measures overlay throughput against a manually configured VXLAN tunnel, and the time to configure many peers. */
import { join, resolve } from 'node:path'
import { Subnet } from '../../crds/subnet/subnet.ts'
import { connect } from '../../lib/client/client.ts'
import { NAMESPACE_REQUIREMENTS, runInOwnNamespaces } from '../support/lab/own-namespaces.ts'
import { runProcess, startProcess } from '../support/processes/process.ts'
import { requirement } from '../support/requirements.ts'
import { until } from '../support/until.ts'
import { agentPid } from './flotilla/machines.ts'
import { type BenchFleet, startBenchFleet } from './flotilla/running.ts'
import { atLeast, atMost, type Benchmark } from './harness/figure.ts'
import { type Collector, rounds } from './harness/rounds.ts'
import { median } from './harness/statistics.ts'
import type { Taken } from './network/many-peers.ts'

const PEERS = 1_000
export const PORT = 7_000
const TURNS = 9
export const TIMEOUT_MS = 60_000
const STREAM = resolve(import.meta.dirname, 'network/stream.mjs')
const MANY_PEERS = resolve(import.meta.dirname, 'network/many-peers.ts')
/** A VNI, port and range that do not conflict with Flotilla's. */
export const BY_HAND = { vni: 99, port: 4_789, range: '10.99.0' }

export const network: Benchmark = {
  name: 'network',
  asks: `network throughput between machines, and the time to configure ${PEERS} peers`,
  lacking: () => requirement('lab') ?? NAMESPACE_REQUIREMENTS.map(requirement).find((lack) => lack !== undefined),
  async run({ quick }) {
    await using fleet = await startBenchFleet(['up', '--machines', '2'])
    const paths = await openPaths(fleet, 'vxlan', tunnelByHand)
    await using server = await startProcess(inNetworkOf(paths.receiver, 'serve', String(PORT)))
    await server.waitForLine(/^ready$/, { timeoutMs: TIMEOUT_MS })
    const figures = await rounds(quick ? 1 : 5, 1, async (collect) => {
      await carry(collect, paths, quick ? 100 : 500, 'VXLAN')
      await join1000(collect)
    })
    return { figures }
  },
}

interface Ways {
  readonly sender: number
  readonly receiver: number
  /** The receiver's address over our network, and over the tunnel made by hand. */
  readonly ours: string
  readonly byHand: string
}

export async function openPaths(
  { dataDir }: BenchFleet,
  type: 'vxlan' | 'wireguard',
  byHand: typeof tunnelByHand,
): Promise<Ways> {
  const api = connect({ kubeconfigPath: join(dataDir, 'kubeconfig') })
  try {
    await api.create(Subnet, { metadata: { name: 'flannel' }, spec: { cidr: '10.244.0.0/16', backend: { type } } })
    const inUse = async () => {
      const { items } = await api.list(Subnet)
      const held = items.filter(({ status }) => status?.programmedGeneration !== undefined)
      return held.length === 2 && held
    }
    const leases = await until(inUse, { what: 'a range for each machine', timeoutMs: TIMEOUT_MS })
    const [sender, receiver] = [await agentPid(dataDir, 'm1'), await agentPid(dataDir, 'm2')]
    const addressOf = (machine: string) => leases.find(({ spec }) => spec.machineName === machine)?.spec.publicIP ?? ''
    await byHand(sender, 1, addressOf('m1'), addressOf('m2'))
    await byHand(receiver, 2, addressOf('m2'), addressOf('m1'))
    const range = leases.find(({ spec }) => spec.machineName === 'm2')?.spec.cidr ?? ''
    return { sender, receiver, ours: range.replace(/\/.*/, ''), byHand: `${BY_HAND.range}.2` }
  } finally {
    await api.close()
  }
}

async function tunnelByHand(pid: number, number: number, local: string, remote: string): Promise<void> {
  const { vni, port, range } = BY_HAND
  const lines = [
    `link add hand mtu 1450 type vxlan id ${vni} local ${local} remote ${remote} dev eth0 dstport ${port} nolearning`,
    `addr add ${range}.${number}/24 dev hand`,
    'link set hand up',
  ]
  const argv = ['nsenter', '-t', String(pid), '-n', '--', 'ip', '-batch', '-']
  const { code, stderr } = await runProcess(argv, { stdin: `${lines.join('\n')}\n` })
  if (code !== 0) throw new Error(`a tunnel by hand: ${stderr}`)
}

export function inNetworkOf(pid: number, ...args: readonly string[]): string[] {
  return ['nsenter', '-t', String(pid), '-n', '--', process.execPath, STREAM, ...args]
}

export async function carry(
  collect: Collector,
  { sender, ours, byHand }: Ways,
  ms: number,
  tunnel: string,
): Promise<void> {
  const rate = async (address: string): Promise<number> => {
    const argv = inNetworkOf(sender, 'send', address, String(PORT), String(ms))
    const { code, stdout, stderr } = await runProcess(argv, { timeoutMs: TIMEOUT_MS })
    if (code !== 0) throw new Error(`sending to ${address}: ${stderr}`)
    return Number(stdout) / 1e6
  }
  // Alternate short runs, so that background load affects both equally.
  const rates: { readonly own: number; readonly peer: number }[] = []
  for (let turn = 0; turn < TURNS; turn++) rates.push({ own: await rate(ours), peer: await rate(byHand) })
  const own = median(rates.map((each) => each.own))
  const peer = median(rates.map((each) => each.peer))
  collect.add('Flotilla', 'one TCP stream between two machines, MB a second', 'MB', own)
  collect.add(`manual ${tunnel}`, 'one TCP stream between two machines, MB a second', 'MB', peer)
  collect.add('Flotilla', `throughput relative to manual ${tunnel}`, '×', own / peer, atLeast(0.95))
}

async function join1000(collect: Collector): Promise<void> {
  const { code, stdout, stderr } = await runInOwnNamespaces(MANY_PEERS, [String(PEERS)], TIMEOUT_MS)
  if (code !== 0) throw new Error(`${PEERS} peers: ${stderr}`)
  const { firstMs, restMs, oneMs } = JSON.parse(stdout) as Taken
  collect.add('agent', `${PEERS} machines, all new`, 'ms', firstMs)
  collect.add('agent', `${PEERS} machines, one removed`, 'ms', oneMs, atMost(100))
  collect.add('agent', `${PEERS} machines, no change`, 'ms', restMs, atMost(100))
}
