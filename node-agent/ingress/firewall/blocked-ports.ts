/** Finds the proxy's ports that the host firewall closes to all clients outside the fleet. */
import { networkInterfaces } from 'node:os'
import { type Ipv4Range, parseRange } from '../../../crds/subnet/ipv4-range.ts'
import { SPECIAL_RANGES } from '../../../crds/subnet/service-range.ts'
import { INGRESS_PORTS } from '../../../lib/domain/ingress/class.ts'
import { isBlocked, type Packet } from '../../../lib/firewall/chains.ts'
import { matchIptables } from '../../../lib/firewall/iptables.ts'
import { isFilterChain, matchNftables, type NftEntry } from '../../../lib/firewall/nftables.ts'
import { runOrThrow } from '../../../lib/os/command.ts'
import { FLOATING_LABEL } from '../../../lib/os/external-address.ts'
import { readIptables } from '../../network/firewall.ts'
import { isDockerBridge, isPodNetworkLink, PROBE_LINK } from '../../network/names.ts'
import { TABLE } from '../../network/rules.ts'

export interface BlockedPort {
  readonly port: number
  /** Opens it. */
  readonly command: string
}

export interface FleetAddresses {
  ranges(): readonly Ipv4Range[]
  machines(): ReadonlyMap<string, string>
}

interface Firewall {
  blocks(packet: Packet): boolean
  formatOpenCommand(port: number): string
}

/** Rejects if the rules cannot be read. */
export async function findBlockedPorts(fleet: FleetAddresses): Promise<BlockedPort[]> {
  const links = listExternalLinks()
  if (links.length === 0) return []
  const machines = [...fleet.machines().values()].flatMap((address) => parseRange(`${address}/32`) ?? [])
  const internalRanges = [...SPECIAL_RANGES, ...fleet.ranges(), ...machines]
  const saved = await readIptables()
  // nft also lists the table of iptables, but not the meaning of its matches.
  const skippedTables = saved.includes('*filter') ? [TABLE, 'ip filter'] : [TABLE]
  const firewalls = [toIptablesFirewall(saved), ...(await readNftablesFirewalls(skippedTables))]
  return INGRESS_PORTS.flatMap((port) => {
    const firewall = firewalls.find((each) => each.blocks({ protocol: 'tcp', port, links, internalRanges }))
    return firewall ? { port, command: firewall.formatOpenCommand(port) } : []
  })
}

function listExternalLinks(): string[] {
  return Object.entries(networkInterfaces())
    .filter(([, addresses = []]) => addresses.some(({ family, internal }) => family === 'IPv4' && !internal))
    .map(([label]) => label.split(':')[0] ?? label)
    .filter(
      (link) => !isPodNetworkLink(link) && !isDockerBridge(link) && link !== PROBE_LINK && link !== FLOATING_LABEL,
    )
}

function toIptablesFirewall(saved: string): Firewall {
  return {
    blocks: (packet) => isBlocked(matchIptables(saved, packet), 'INPUT'),
    formatOpenCommand: (port) => {
      if (saved.includes('\n-A ufw-before-input ')) return `ufw allow ${port}/tcp`
      if (saved.includes('\n:INPUT_ZONES ')) return formatFirewalldCommand(port)
      return `iptables -I INPUT -p tcp --dport ${port} -j ACCEPT`
    },
  }
}

async function readNftablesFirewalls(skippedTables: readonly string[]): Promise<Firewall[]> {
  const firewalls: Firewall[] = []
  for (const { chain } of await listNftables('chains')) {
    if (chain === undefined || !isFilterChain(chain, 'input')) continue
    const table = `${chain.family} ${chain.table}`
    if (skippedTables.includes(table)) continue
    const entries = await listNftables('table', chain.family, chain.table)
    firewalls.push({
      blocks: (packet) => isBlocked(matchNftables(entries, packet), chain.name),
      formatOpenCommand: (port) =>
        chain.table === 'firewalld'
          ? formatFirewalldCommand(port)
          : `nft insert rule ${table} ${chain.name} tcp dport ${port} accept`,
    })
  }
  return firewalls
}

/** Omits the elements of named sets, which may be large blocklists. */
async function listNftables(...subject: readonly string[]): Promise<readonly NftEntry[]> {
  const output = await runOrThrow('nft', ['--json', '--terse', 'list', ...subject])
  return (JSON.parse(output) as { nftables: NftEntry[] }).nftables
}

function formatFirewalldCommand(port: number): string {
  return `firewall-cmd --permanent --add-port=${port}/tcp && firewall-cmd --reload`
}
