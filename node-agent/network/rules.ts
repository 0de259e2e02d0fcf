/**
 * The text of our one nftables table: pure.
 *
 * A front is an address, a protocol and a port where a Service answers. Fronts are elements of maps, not rules: `vip` says to
 * which chain a front's connections go, by the number of its endpoints, and `eps` has these by slot. So one endpoint's change
 * is two elements, however many Services there are. Who may hand in elements: `node-agent/services`.
 */
import { rangeText } from '../../crds/ipv4-range.ts'
import { NAMES_ADDRESS, SERVICE_RANGE } from '../../crds/service-range.ts'
import { addressesIn, BRIDGE, PROBE_LINK, PROBE_PORT } from './names.ts'

/** What holds for the machine as a part of the network. */
export interface Ranges {
  /** Of this machine's containers. */
  readonly own: string
  /** Of everybody's. */
  readonly all: readonly string[]
  /** Whether packets that leave the network get the machine's address. */
  readonly isMasqueraded: boolean
  /** Pod traffic from other machines arrives only through the tunnel. */
  readonly isTunneled: boolean
}

export const TABLE = 'ip flotilla'
/** On the first packet of a connection whose answers must come back by this machine. */
export const MASQUERADE_MARK = 0x2_0000
/** Callers from inside find their endpoints from this slot on, where outsiders get others. */
export const INSIDE_SLOT = 0x1_0000
/** Longest that a client may stay with its endpoint. */
const MAX_AFFINITY_S = 86_400
const MULTICAST = '224.0.0.0/4'

const FRONT = 'ip daddr . meta l4proto . th dport'
const CLIENT = `ip saddr . ${FRONT}`
const DNAT = `meta l4proto { tcp, udp } dnat ip to ${FRONT}`

/** What a chain does with the first packet of a connection. */
export interface Way {
  readonly endpoints: number
  readonly isMasqueraded: boolean
  /** A client's later connections go to the same endpoint; undefined: to any. */
  readonly affinityS?: number | undefined
}

/** `n2`, `x2` with masquerading, `a2t10800` and `m2t10800` with affinity; `i2` for callers from inside. */
export function chainOf({ endpoints, isMasqueraded, affinityS }: Way): string {
  if (affinityS === undefined) return `${isMasqueraded ? 'x' : 'n'}${endpoints}`
  return `${isMasqueraded ? 'm' : 'a'}${endpoints}t${Math.min(affinityS, MAX_AFFINITY_S)}`
}

/** The mark by which a client's endpoint is remembered. */
export function slotMark(slot: number, isMasqueraded: boolean): string {
  return `0x${(slot + (isMasqueraded ? MASQUERADE_MARK : 0)).toString(16).padStart(8, '0')}`
}

/**
 * Chains for fronts with so many endpoints. They are made with the table: nft does not add a rule that asks `eps` to a table
 * that is there.
 */
function spreading(count: number): string {
  const choice = `numgen random mod ${count}`
  return [
    chain(`n${count}`, [`${DNAT} . ${choice} map @eps`]),
    chain(`x${count}`, [`meta mark set meta mark or ${MASQUERADE_MARK} goto n${count}`]),
    chain(`i${count}`, [`${DNAT} . ${choice} offset ${INSIDE_SLOT} map @eps`]),
  ].join('')
}

/** Of a chain that remembers clients; undefined for all others. */
export function rememberingRules(name: string): readonly string[] | undefined {
  const [, kind, count, seconds] = /^([am])(\d+)t(\d+)$/.exec(name) ?? []
  if (kind === undefined) return undefined
  const [offset, otherwise] = kind === 'm' ? [` offset ${MASQUERADE_MARK}`, 'x'] : ['', 'n']
  return [
    // Keeps what it has, and renews the time.
    `update @aff { ${CLIENT} timeout ${seconds}s : numgen random mod ${count}${offset} }`,
    `meta mark set ${CLIENT} map @aff`,
    `${DNAT} . meta mark map @aeps`,
    `goto ${otherwise}${count}`, // the one that was remembered has gone
  ]
}

/** One of each kind is always there, and tells what the others should look like. */
const REMEMBERING = ['a1t1', 'm1t1']

/** The table without what changes with Services, for fronts with up to `most` endpoints. */
export function tableText(ranges: Ranges, most: number): string {
  const { probe } = addressesIn(ranges.own)
  return `table ${TABLE} {
  set stamp { type mark; }
  set self { type ipv4_addr . ipv4_addr; }
  set refuse { type ipv4_addr . inet_proto . inet_service; }
  set hidden { type ipv4_addr . inet_proto . inet_service; }
  map vip { type ipv4_addr . inet_proto . inet_service : verdict; }
  map inside { type ipv4_addr . inet_proto . inet_service : verdict; }
  map eps { typeof ${FRONT} . numgen random mod 1 : ip daddr . th dport; }
  map aeps { type ipv4_addr . inet_proto . inet_service . mark : ipv4_addr . inet_service; }
  map aff { type ipv4_addr . ipv4_addr . inet_proto . inet_service : mark; flags dynamic,timeout; timeout 3h; size 65535; }
${Array.from({ length: most }, (_, at) => spreading(at + 1)).join('')}
${REMEMBERING.map((name) => chain(name, rememberingRules(name) ?? [])).join('')}
${chain('pre', [
  'type nat hook prerouting priority -101; policy accept;',
  `ip saddr ${setOf(ranges.all)} ${FRONT} vmap @inside`,
  `${FRONT} vmap @vip`,
  // The probe's Service, of which it is the only endpoint and the only client.
  `ip saddr ${probe} ip daddr ${NAMES_ADDRESS} udp dport ${PROBE_PORT} dnat to ${probe}`,
])}
${chain('out', ['type nat hook output priority -101; policy accept;', `${FRONT} vmap @inside`, `${FRONT} vmap @vip`])}
${chain('post', ['type nat hook postrouting priority 99; policy accept;', ...postrouting(ranges)])}
${chain('guard', [
  // Containers may be sent on to what listens on the machine's loopback; nobody gets there by its address.
  'type filter hook prerouting priority -300; policy accept;',
  'iifname != "lo" ip daddr 127.0.0.0/8 drop',
  ...(ranges.isTunneled ? [antiSpoofing(ranges)] : []),
])}
${chain('inward', [
  // Only the network's own links lead to the loopback; the kernel would let all others wait.
  'type filter hook prerouting priority -102; policy accept;',
  'iifname "lo" accept',
  'iifname "flannel.*" accept',
  `iifname "${BRIDGE}" accept`,
  `${FRONT} @hidden goto no`,
])}
${chain('no', ['meta l4proto tcp reject with tcp reset', 'reject'])}
${chain('forw', ['type filter hook forward priority -1; policy accept;', ...REFUSE])}
${chain('hostout', ['type filter hook output priority 0; policy accept;', 'oifname "lo" accept', ...REFUSE])}
}
`
}

/** Host firewalls are told to trust pod addresses, so the machine's neighbors must not be able to use them. */
function antiSpoofing({ all }: Ranges): string {
  const others = ['lo', BRIDGE, PROBE_LINK, 'flannel.*'].map((link) => `iifname != "${link}"`)
  return `ip saddr ${setOf(all)} ${others.join(' ')} drop`
}

/** What is still sent to a Service has met no endpoint. */
const REFUSE = [`ip daddr ${rangeText(SERVICE_RANGE)} goto no`, `${FRONT} @refuse goto no`]

/**
 * flannel's rules, after those of Services: packets between containers keep their addresses; what leaves the network, and
 * what enters it from outside by way of this machine, gets the machine's, so that the answers come back here.
 */
function postrouting({ own, all, isMasqueraded }: Ranges): string[] {
  const network = setOf(all)
  const mark = `meta mark and ${MASQUERADE_MARK} != 0 meta mark set meta mark xor ${MASQUERADE_MARK}`
  const { gateway, probe } = addressesIn(own)
  return [
    `ip saddr ${probe} ip daddr ${probe} snat to ${gateway}`,
    'ip saddr . ip daddr @self masquerade fully-random', // else a container that calls itself by a Service answers itself
    `${mark} masquerade fully-random`,
    `ip daddr ${own} return`,
    `ip saddr ${own} ip daddr ${network} return`,
    ...(isMasqueraded
      ? [
          `ip saddr ${own} ip daddr != ${MULTICAST} masquerade fully-random`,
          `ip saddr != ${network} ip daddr ${network} masquerade fully-random`,
        ]
      : []),
    `oifname != "lo" ip saddr != ${network} ct original ip daddr ${rangeText(SERVICE_RANGE)} masquerade fully-random`,
  ]
}

function chain(name: string, rules: readonly string[]): string {
  return `  chain ${name} {\n${rules.map((rule) => `    ${rule}\n`).join('')}  }\n`
}

function setOf(ranges: readonly string[]): string {
  return `{ ${ranges.join(', ')} }`
}
