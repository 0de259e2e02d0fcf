/** Measures the agent's whole round after one machine's key has changed. Runs in private namespaces. */
import pino from 'pino'
import type { Subnet } from '../../../crds/subnet/subnet.ts'
import { runOrThrow } from '../../../lib/os/command.ts'
import { createCheckpoint } from '../../../node-agent/last-known.ts'
import { createReconciler, type ReconcilerDeps } from '../../../node-agent/network/reconciler.ts'
import { createTable } from '../../../node-agent/network/table.ts'
import { createWireguardMonitor } from '../../../node-agent/network/wireguard/monitor.ts'
import { SERVICE_NETWORK } from '../../support/network/service-network.ts'
import { tempDir } from '../../support/temp-dir.ts'
import { median } from '../harness/statistics.ts'

const CHANGES = 15
const SET_UP = `mount -t tmpfs none /run; ip link set lo up
ip link add eth0 up type bridge; ip addr add 172.16.1.0/32 dev eth0`

const keyOf = (number: number) => Buffer.from(String(number).padStart(32)).toString('base64')
const subnet = (name: string, spec: Subnet['spec']): Subnet => ({
  apiVersion: 'flotilla.dev/v1',
  kind: 'Subnet',
  metadata: { name },
  spec,
})

function lease(at: number, key = at): Subnet {
  const [high, low] = [at >> 8, at & 255]
  const publicIP = `172.16.${high + 1}.${low}`
  const wireguard = { publicKey: keyOf(key), endpoints: [`${publicIP}:51820`] }
  return subnet(`m${at}`, { cidr: `10.${high}.${low}.0/24`, parent: 'net', machineName: `m${at}`, publicIP, wireguard })
}

async function main(peers: number): Promise<number> {
  await runOrThrow('sh', ['-ec', SET_UP])
  const root = subnet('net', { cidr: '10.0.0.0/12', backend: { type: 'wireguard' } })
  const subnets = [root, ...Array.from({ length: peers + 1 }, (_, at) => lease(at))]
  const [dataDir, ignore] = [tempDir(), () => undefined]
  const reconciler = createReconciler({
    // Writes to the machine's own lease are not part of another machine's change.
    client: { patch: async () => ({ metadata: {} }) } as unknown as ReconcilerDeps['client'],
    machineName: 'm0',
    machineID: 'm0',
    dataDir,
    now: () => new Date(),
    randomInt: () => 0,
    log: pino({ level: 'silent' }),
    warnOnce: ignore,
    checkpoint: createCheckpoint(dataDir, 'subnets', () => performance.now()),
    table: createTable(),
    wireguard: createWireguardMonitor(ignore),
    subnets: () => subnets,
    services: () => SERVICE_NETWORK,
    onLocalRange: ignore,
    onTunnelHosts: ignore,
    onKernelChange: ignore,
  })
  const { signal } = new AbortController()
  await reconciler.reconcile(signal)
  const times: number[] = []
  for (let change = 1; change <= CHANGES; change++) {
    subnets[subnets.length - 1] = lease(peers, peers + change)
    const startMs = performance.now()
    await reconciler.reconcile(signal)
    times.push(performance.now() - startMs)
  }
  const keys = (await runOrThrow('wg', ['show', 'flannel.wg', 'peers'])).trim().split('\n')
  await reconciler.stop()
  if (keys.length !== peers || !keys.includes(keyOf(peers + CHANGES))) throw new Error('the device has other peers')
  return median(times)
}

console.log(await main(Number(process.argv[2])))
