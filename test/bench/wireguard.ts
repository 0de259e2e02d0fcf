/** Measures the wireguard backend against a manually configured tunnel, and the cost of one machine's change. */
import { resolve } from 'node:path'
import { runInOwnNamespaces } from '../support/lab/own-namespaces.ts'
import { runProcess, startProcess } from '../support/processes/process.ts'
import { requirement } from '../support/requirements.ts'
import { startBenchFleet } from './flotilla/running.ts'
import { atMost, type Benchmark } from './harness/figure.ts'
import { type Collector, rounds } from './harness/rounds.ts'
import { BY_HAND, carry, inNetworkOf, network, openPaths, PORT, TIMEOUT_MS } from './network.ts'

const PEERS_PROGRAM = resolve(import.meta.dirname, 'network/wireguard-peers.ts')
/** Two test keys, by the number of the machine. */
const privateKeyOf = (number: number) => Buffer.alloc(32, number).toString('base64')

export const wireguard: Benchmark = {
  name: 'wireguard',
  asks: "WireGuard throughput between machines, and the cost of one machine's change at 100 and 1000 peers",
  lacking: () => network.lacking?.() ?? requirement('wireguard'),
  async run({ quick }) {
    await using fleet = await startBenchFleet(['up', '--machines', '2'])
    const paths = await openPaths(fleet, 'wireguard', tunnelByHand)
    await using server = await startProcess(inNetworkOf(paths.receiver, 'serve', String(PORT)))
    await server.waitForLine(/^ready$/, { timeoutMs: TIMEOUT_MS })
    const figures = await rounds(quick ? 1 : 3, 1, async (collect) => {
      await carry(collect, paths, quick ? 100 : 500, 'WireGuard')
      await changeOneKey(collect)
    })
    return { figures, notes: ['Both tunnels use wireguard-go if the kernel has no WireGuard.'] }
  },
}

/**
 * wireguard-go runs in the machine's PID namespace, to exit with it, and in its own session, because `runProcess` kills
 * the process group. If it exits early, the unreachable route fails the run at once.
 */
async function tunnelByHand(pid: number, number: number, _local: string, remote: string): Promise<void> {
  const { port, range } = BY_HAND
  const script = `ip route add unreachable ${range}.0/24 metric 1000
    ip link add hand type wireguard || setsid --wait wireguard-go hand
    echo ${privateKeyOf(number)} >/run/hand.key
    wg set hand private-key /run/hand.key listen-port ${port} peer $(echo ${privateKeyOf(3 - number)} | wg pubkey) endpoint ${remote}:${port} allowed-ips ${range}.0/24
    ip address add ${range}.${number}/24 dev hand; ip link set hand up`
  const { code, stderr } = await runProcess(['nsenter', '-t', String(pid), '-n', '-m', '-p', '--', 'sh', '-ec', script])
  if (code !== 0) throw new Error(`a tunnel by hand: ${stderr}`)
}

async function changeOneKey(collect: Collector): Promise<void> {
  const measure = async (peers: number): Promise<number> => {
    const { code, stdout, stderr } = await runInOwnNamespaces(PEERS_PROGRAM, [String(peers)], TIMEOUT_MS)
    if (code !== 0) throw new Error(`${peers} peers: ${stderr}`)
    collect.add('agent', `one new key among ${peers} peers`, 'ms', Number(stdout))
    return Number(stdout)
  }
  const [few, many] = [await measure(100), await measure(1_000)]
  collect.add('agent', 'one new key, 1000 peers relative to 100', '×', many / few, atMost(1.1))
}
