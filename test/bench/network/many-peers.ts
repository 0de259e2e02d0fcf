/** Measures the time to check and to configure a mesh of many peers. Runs in a private network namespace. */

import { parseRange } from '../../../crds/subnet/ipv4-range.ts'
import type { Subnet } from '../../../crds/subnet/subnet.ts'
import { readSubnets } from '../../../lib/domain/network/subnet-network.ts'
import { runOrThrow } from '../../../lib/os/command.ts'
import { apply, observe } from '../../../node-agent/network/kernel.ts'
import { buildMesh, type Mesh } from '../../../node-agent/network/mesh.ts'
import { plan } from '../../../node-agent/network/plan.ts'
import { SERVICE_NETWORK } from '../../support/network/service-network.ts'

export interface Taken {
  readonly firstMs: number
  readonly restMs: number
  readonly oneMs: number
}

const UPLINK = ['link add eth0 type bridge', 'addr add 172.16.1.0/16 dev eth0', 'link set eth0 up', 'link set lo up']
const MAC = '02:00:00:00:00:01'

/** Machine 1 is this one. */
function subnetsOf(count: number): Subnet[] {
  const leases = Array.from({ length: count }, (_, at): readonly [string, Subnet['spec']] => {
    const [high, low] = [at >> 8, at & 255]
    const hex = `${high.toString(16).padStart(2, '0')}:${low.toString(16).padStart(2, '0')}`
    const ends = { publicIP: `172.16.${high + 1}.${low}`, vtepMAC: `02:00:00:00:${hex}` }
    return [`m${at}`, { cidr: `10.${high}.${low}.0/24`, parent: 'net', machineName: `m${at}`, ...ends }]
  })
  const all: readonly (readonly [string, Subnet['spec']])[] = [['net', { cidr: '10.0.0.0/8' }], ...leases]
  return all.map(([name, spec]) => ({ apiVersion: 'flotilla.dev/v1', kind: 'Subnet', metadata: { name }, spec }))
}

async function round(subnets: readonly Subnet[]): Promise<{ readonly ms: number; readonly lines: number }> {
  const startMs = performance.now()
  const kernel = await observe('flannel.1')
  const lines = await apply(plan(wanted(subnets), kernel))
  return { ms: performance.now() - startMs, lines }
}

function wanted(subnets: readonly Subnet[]): Mesh {
  const { network, leases } = readSubnets(subnets)
  const [localLease] = leases
  const range = parseRange('172.16.0.0/16')
  if (!network || !localLease || !range) throw new Error('there is no network')
  const uplink = { link: 'eth0', mtu: 1_500, address: '172.16.1.0', ranges: [range] }
  return buildMesh({ network, localLease, leases, uplink, mac: MAC, services: SERVICE_NETWORK })
}

async function main(count: number): Promise<Taken> {
  await runOrThrow('ip', ['-batch', '-'], { input: `${UPLINK.join('\n')}\n` })
  const subnets = subnetsOf(count + 1)
  const first = await round(subnets)
  const rest = await round(subnets)
  const one = await round(subnets.slice(0, -1))
  if (first.lines < 3 * count || rest.lines !== 0 || one.lines !== 3)
    throw new Error(`not what was expected: ${JSON.stringify({ first, rest, one })}`)
  return { firstMs: first.ms, restMs: rest.ms, oneMs: one.ms }
}

console.log(JSON.stringify(await main(Number(process.argv[2]))))
