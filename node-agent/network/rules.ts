/**
 * Generates the nftables table for the pod network and Services. Pure.
 *
 * A frontend is an address, protocol and port of a Service. Frontends are map elements, not rules: `vip` selects a
 * chain by the number of endpoints, and `eps` holds the endpoints by slot. Changing an endpoint thus changes two
 * elements, however many Services exist. `wvip` and `weps` do the same for a whole address, with all its ports. The
 * elements come from `node-agent/services`.
 */

import { FORWARDERS, VTEPS } from './listing.ts'
import { BRIDGE, DOCKER_BRIDGE, PROBE_LINK, PROBE_PORT, reservedAddresses, WIREGUARD_DEVICE } from './names.ts'
import type { ServiceNetwork } from './service-overlap.ts'

/** The pod network settings that the rules depend on. */
export interface Ranges {
  /** This machine's pod range. */
  readonly own: string
  /** The ranges of the whole pod network. */
  readonly all: readonly string[]
  /** Whether packets that leave the network get the machine's address. */
  readonly isMasqueraded: boolean
  /** Pod traffic from other machines arrives only through the tunnel. */
  readonly isTunneled: boolean
  /** With that backend: the device's port and address, and the machine's own IPv4 address, which may be empty. */
  readonly wireguard?: { readonly port: number; readonly address: string; readonly hostAddress: string }
  /** With that backend: the tunnel, and the ranges that may send to it besides the set `vteps`. */
  readonly vxlan?: { readonly port: number; readonly vni: number; readonly extraSources: readonly string[] }
  /** The part of `own` on Docker's default bridge, if any. */
  readonly docker?: string | undefined
  readonly services: Pick<ServiceNetwork, 'cidr' | 'dnsAddress' | 'exempt'>
}

export const TABLE = 'ip flotilla'
/** Set on the first packet of a connection whose replies must return through this machine. */
export const MASQUERADE_MARK = 0x2_0000
/** Set in addition if the connection is to a published port of a Compose service. */
const PUBLISHED_MARK = 0x10_0000
/** Stands in for a client whose address cannot be kept. RFC 7600 reserves it, so it is in no range that programs trust. */
export const UNKNOWN_CLIENT = '192.0.0.8'
/** The first slot of the endpoints for internal clients, where they differ from those for external clients. */
export const INTERNAL_SLOT = 0x1_0000
/** The maximum session affinity timeout. */
const MAX_AFFINITY_S = 86_400
const MULTICAST = '224.0.0.0/4'

const FRONT = 'ip daddr . meta l4proto . th dport'
const CLIENT = `ip saddr . ${FRONT}`
const DNAT = `meta l4proto { tcp, udp, sctp } dnat ip to ${FRONT}`
const MARK_PUBLISHED = `${FRONT} @published meta mark set meta mark or ${PUBLISHED_MARK}`

/** How a chain balances new connections. */
export interface BalancingMode {
  readonly endpoints: number
  readonly isMasqueraded: boolean
  /** The session affinity timeout; undefined disables affinity. */
  readonly affinityS?: number | undefined
}

/**
 * Masquerading would give the client of a published port an address of the pod network, which programs such as Postfix
 * trust. A local pod sees an external client's own address. The replies of a remote pod must return through this
 * machine, so the connection travels with the forwarder address, which the pod's machine replaces.
 */
function publishedClient({ own, all }: Ranges): string[] {
  const otherMarks = 0xffff_ffff - PUBLISHED_MARK - MASQUERADE_MARK
  return [
    `meta mark set meta mark and ${otherMarks}`, // a tunnel's outer packet would inherit them
    `ip daddr ${own} ip saddr != ${setOf([...all, '127.0.0.0/8'])} accept`,
    `ip daddr ${own} snat to ${UNKNOWN_CLIENT} fully-random`,
    `ip daddr ${setOf(all)} snat to ${reservedAddresses(own).forwarder} fully-random`,
    'masquerade fully-random',
  ]
}

/** `n2`, `x2` with masquerading, `a2t10800` and `m2t10800` with affinity; `i2` for internal clients. */
export function chainOf({ endpoints, isMasqueraded, affinityS }: BalancingMode): string {
  if (affinityS === undefined) return `${isMasqueraded ? 'x' : 'n'}${endpoints}`
  return `${isMasqueraded ? 'm' : 'a'}${endpoints}t${Math.min(affinityS, MAX_AFFINITY_S)}`
}

/** The chain for a whole address. */
export function allPortsChain(endpoints: number): string {
  return `w${endpoints}`
}

/** The mark that records a client's endpoint for session affinity. */
export function slotMark(slot: number, isMasqueraded: boolean): string {
  return `0x${(slot + (isMasqueraded ? MASQUERADE_MARK : 0)).toString(16).padStart(8, '0')}`
}

/**
 * The chains for frontends with `count` endpoints. They are created with the table, because nft cannot add a rule that
 * uses `eps` to an existing table.
 */
function balancingChains(count: number): string {
  const choice = `numgen random mod ${count}`
  return [
    chain(`n${count}`, [`${DNAT} . ${choice} map @eps`]),
    chain(`x${count}`, [`meta mark set meta mark or ${MASQUERADE_MARK} goto n${count}`]),
    chain(`i${count}`, [`${DNAT} . ${choice} offset ${INTERNAL_SLOT} map @eps`]),
    chain(allPortsChain(count), [`dnat to ip daddr . ${choice} map @weps`]),
  ].join('')
}

/** The rules of a session affinity chain; undefined for other chains. */
export function affinityRules(name: string): readonly string[] | undefined {
  const [, kind, count, seconds] = /^([am])(\d+)t(\d+)$/.exec(name) ?? []
  if (kind === undefined) return undefined
  const [offset, otherwise] = kind === 'm' ? [` offset ${MASQUERADE_MARK}`, 'x'] : ['', 'n']
  return [
    // Keeps an existing entry and renews its timeout.
    `update @aff { ${CLIENT} timeout ${seconds}s : numgen random mod ${count}${offset} }`,
    `meta mark set ${CLIENT} map @aff`,
    `${DNAT} . meta mark map @aeps`,
    `goto ${otherwise}${count}`, // the recorded endpoint was removed
  ]
}

/** One affinity chain of each kind always exists, as the reference for verifying the others. */
const AFFINITY_CHAINS = ['a1t1', 'm1t1']

/** The static part of the table, for frontends with up to `most` endpoints. */
export function tableText(ranges: Ranges, most: number): string {
  const { gateway, probe } = reservedAddresses(ranges.own)
  return `table ${TABLE} {
  set stamp { type mark; }
  set self { type ipv4_addr . ipv4_addr; }
  set ${VTEPS} { type ipv4_addr; }
  set ${FORWARDERS} { type ipv4_addr; }
  set published { type ipv4_addr . inet_proto . inet_service; }
  set refuse { type ipv4_addr . inet_proto . inet_service; }
  set hidden { type ipv4_addr . inet_proto . inet_service; }
  map vip { type ipv4_addr . inet_proto . inet_service : verdict; }
  map inside { type ipv4_addr . inet_proto . inet_service : verdict; }
  map eps { typeof ${FRONT} . numgen random mod 1 : ip daddr . th dport; }
  map wvip { type ipv4_addr : verdict; }
  map weps { typeof ip daddr . numgen random mod 1 : ip daddr; }
  map aeps { type ipv4_addr . inet_proto . inet_service . mark : ipv4_addr . inet_service; }
  map aff { type ipv4_addr . ipv4_addr . inet_proto . inet_service : mark; flags dynamic,timeout; timeout 3h; size 65535; }
${Array.from({ length: most }, (_, at) => balancingChains(at + 1)).join('')}
${AFFINITY_CHAINS.map((name) => chain(name, affinityRules(name) ?? [])).join('')}
${chain('pre', [
  'type nat hook prerouting priority -101; policy accept;',
  MARK_PUBLISHED,
  `ip saddr ${setOf(ranges.all)} ${FRONT} vmap @inside`,
  `${FRONT} vmap @vip`,
  'ip daddr vmap @wvip',
  // The probe's Service, of which it is the only endpoint and the only client.
  `ip saddr ${probe} ip daddr ${ranges.services.dnsAddress} udp dport ${PROBE_PORT} dnat to ${probe}`,
  ...toHostNetwork(ranges),
])}
${chain('out', ['type nat hook output priority -101; policy accept;', MARK_PUBLISHED, `${FRONT} vmap @inside`, `${FRONT} vmap @vip`, 'ip daddr vmap @wvip'])}
${chain('client', publishedClient(ranges))}
${chain('post', ['type nat hook postrouting priority 99; policy accept;', ...postrouting(ranges)])}
${chain('guard', [
  // Pod traffic may be translated to a loopback listener, but must not address loopback directly.
  'type filter hook prerouting priority -300; policy accept;',
  'iifname != "lo" ip daddr 127.0.0.0/8 drop',
  ...fromDocker(ranges),
  ...(ranges.isTunneled ? [antiSpoofing(ranges)] : []),
])}
${chain('inward', [
  'type filter hook prerouting priority -102; policy accept;',
  // Shows other machines that this one is reachable, even without its agent and behind a host firewall.
  `ip daddr ${probe} tcp dport ${PROBE_PORT} goto no`,
  // Only the pod network's links can reach loopback. Reject other clients, which would otherwise time out.
  'iifname "lo" accept',
  'iifname "flannel.*" accept',
  `iifname "${BRIDGE}" accept`,
  ...fromDocker(ranges),
  `${FRONT} @hidden goto no`,
])}
${chain('no', ['meta l4proto tcp reject with tcp reset', 'reject'])}
${chain('unserved', ['ct direction reply return', ...ranges.services.exempt.map((cidr) => `ip daddr ${cidr} return`), 'goto no'])}
${chain('forw', [
  'type filter hook forward priority -1; policy accept;',
  ...refuse(ranges),
  // Without a pod bridge, a packet that arrives before its unit's rule would take the default route. Conntrack would
  // then leave every retransmission untranslated too.
  `ip daddr ${gateway} drop`,
])}
${chain('hostout', ['type filter hook output priority 0; policy accept;', 'oifname "lo" accept', ...refuse(ranges)])}
${vxlanChains(ranges)}${ranges.wireguard ? chain('encrypted', encryptedOnly(ranges)) : ''}}
`
}

/** Other machines reach `hostNetwork` pods at the device's address, but those may listen only on the machine's. */
function toHostNetwork({ wireguard }: Ranges): string[] {
  if (!wireguard?.hostAddress) return []
  const { address, hostAddress } = wireguard
  return [`iifname "${WIREGUARD_DEVICE}" ip daddr ${address} meta l4proto { tcp, udp } dnat to ${hostAddress}`]
}

function encryptedOnly({ all }: Ranges): string[] {
  const links = ['lo', BRIDGE, DOCKER_BRIDGE, PROBE_LINK].map((link) => `"${link}"`)
  return [
    'type filter hook postrouting priority 0; policy accept;',
    // Docker's bridges may have a larger MTU.
    `ip daddr ${setOf(all)} tcp flags syn tcp option maxseg size set rt mtu`,
    `oifname "${WIREGUARD_DEVICE}" accept`,
    // Without the device, these packets would follow the default route in plain text.
    `ip daddr ${setOf(all)} oifname != ${setOf(links)} drop`,
  ]
}

/** VXLAN has no authentication, so only the addresses of lease holders may send to the tunnel. */
function vxlanChains({ vxlan, all }: Ranges): string {
  if (vxlan === undefined) return ''
  // The VNI follows 8 bytes of UDP header and 4 bytes of flags.
  const isTunnel = `udp dport ${vxlan.port} @th,96,24 ${vxlan.vni}`
  const containerLinks = [BRIDGE, DOCKER_BRIDGE, 'flannel.*']
  return [
    chain('tunnelsource', [
      ...containerLinks.map((link) => `iifname "${link}" drop`),
      ...[`@${VTEPS}`, ...vxlan.extraSources].map((source) => `ip saddr ${source} accept`),
      'drop',
    ]),
    chain('tunnelin', ['type filter hook input priority -1; policy accept;', `${isTunnel} goto tunnelsource`]),
    chain('tunnelforw', [
      // Masquerading would give these packets the address of this machine, which its peers accept.
      'type filter hook forward priority -2; policy accept;',
      `${isTunnel} ip daddr @${VTEPS} goto tunnelsource`,
      // A peer also listens on addresses that are not in its lease.
      `${isTunnel} ip daddr != ${setOf(all)} iifname "${BRIDGE}" drop`,
      `${isTunnel} ip daddr != ${setOf(all)} ip saddr ${setOf(all)} drop`,
    ]),
  ].join('')
}

function fromDocker({ docker }: Ranges): string[] {
  return docker === undefined ? [] : [`iifname "${DOCKER_BRIDGE}" ip saddr ${docker} accept`]
}

/** Host firewalls are configured to trust pod addresses, so the machine's neighbors must not be able to spoof them. */
function antiSpoofing({ all }: Ranges): string {
  const others = ['lo', BRIDGE, PROBE_LINK, 'flannel.*'].map((link) => `iifname != "${link}"`)
  return `ip saddr ${setOf(all)} ${others.join(' ')} drop`
}

/** A packet that still has a Service address matched no endpoint. It passes only if a real host may have that address. */
function refuse({ services }: Ranges): string[] {
  return [`ip daddr ${services.cidr} jump unserved`, `${FRONT} @refuse goto no`]
}

/**
 * flannel's masquerading rules, after those of Services. Pod-to-pod traffic keeps its addresses. Traffic that leaves
 * the pod network, or enters it through this machine, is masqueraded so that replies return here.
 */
function postrouting({ own, all, isMasqueraded, services }: Ranges): string[] {
  const network = setOf(all)
  const mark = `meta mark and ${MASQUERADE_MARK} != 0 meta mark set meta mark xor ${MASQUERADE_MARK}`
  const { gateway, probe } = reservedAddresses(own)
  return [
    `ip saddr ${probe} ip daddr ${probe} snat to ${gateway}`,
    `meta mark and ${PUBLISHED_MARK} != 0 ct status dnat goto client`,
    `ip saddr @${FORWARDERS} ip daddr ${own} snat to ${UNKNOWN_CLIENT} fully-random`,
    'ip saddr . ip daddr @self masquerade fully-random', // hairpin: a pod that reaches itself through a Service
    `${mark} masquerade fully-random`,
    `ip daddr ${own} return`,
    `ip saddr ${own} ip daddr ${network} return`,
    ...(isMasqueraded
      ? [
          `ip saddr ${own} ip daddr != ${MULTICAST} masquerade fully-random`,
          `ip saddr != ${network} ip daddr ${network} masquerade fully-random`,
        ]
      : []),
    `oifname != "lo" ip saddr != ${network} ct status dnat ct original ip daddr ${services.cidr} masquerade fully-random`,
  ]
}

export function chain(name: string, rules: readonly string[]): string {
  return `  chain ${name} {\n${rules.map((rule) => `    ${rule}\n`).join('')}  }\n`
}

function setOf(ranges: readonly string[]): string {
  return `{ ${ranges.join(', ')} }`
}
