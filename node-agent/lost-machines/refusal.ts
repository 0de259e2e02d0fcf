/** Refuses TCP connections to unreachable machines, for which a client would otherwise wait for two minutes. */
import { rangeText } from '../../crds/subnet/ipv4-range.ts'
import { BRIDGE, LOST_TABLE, PROBE_PORT } from '../network/names.ts'
import { runNftOrThrow } from '../network/nft.ts'
import { chain } from '../network/rules.ts'
import type { Peer } from './peers.ts'

/** The addresses expire unless they are rewritten, so that a dead agent cannot block a machine that has returned. */
const EXPIRY_S = 30

/** Without peers, it removes the table. */
export async function refuseConnections(peers: readonly Peer[]): Promise<void> {
  const removal = `add table ${LOST_TABLE}\ndelete table ${LOST_TABLE}\n`
  await runNftOrThrow(['-f', '-'], { input: peers.length > 0 ? removal + formatTable(peers) : removal })
}

function formatTable(peers: readonly Peer[]): string {
  const ranges = peers.map(({ range }) => rangeText(range))
  const hosts = peers.flatMap(({ hostAddresses }) => hostAddresses)
  const refuse = `ct direction original tcp dport != ${PROBE_PORT} reject with tcp reset`
  const parts = [
    formatSet('ranges', ranges),
    formatSet('hosts', hosts),
    chain('forw', [
      'type filter hook forward priority -1; policy accept;',
      `ip daddr @ranges ${refuse}`,
      // Only a retransmitted SYN: the host may be up without its pod network, behind a firewall that drops the probe.
      `iifname "${BRIDGE}" ip daddr @hosts ct state new ct status confirmed ${refuse}`,
    ]),
    chain('hostout', ['type filter hook output priority 0; policy accept;', `ip daddr @ranges ${refuse}`]),
  ]
  return `table ${LOST_TABLE} {\n${parts.join('')}}\n`
}

function formatSet(name: string, addresses: readonly string[]): string {
  const elements = addresses.length > 0 ? `elements = { ${addresses.join(', ')} };` : ''
  return `  set ${name} { type ipv4_addr; flags interval,timeout; timeout ${EXPIRY_S}s; ${elements} }\n`
}
