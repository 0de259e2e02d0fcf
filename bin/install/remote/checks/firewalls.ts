/**
 * Reads the output of firewalls.sh, and writes the commands that open ports. Pure. The reading is approximate and errs
 * toward "open": it explains a failed probe, and decides only about ports that cannot be probed.
 */
import { isIPv6 } from 'node:net'
import { contains, parseEnclosingRange } from '../../../../crds/subnet/ipv4-range.ts'
import { type Chain, isBlocked, type Packet, type Rule } from '../../../../lib/firewall/chains.ts'
import { matchIptables } from '../../../../lib/firewall/iptables.ts'
import {
  isFilterChain,
  matchNftables,
  type NftChain,
  type NftEntry,
  selectTable,
} from '../../../../lib/firewall/nftables.ts'
import { BRIDGE, PROBE_LINK } from '../../../../node-agent/network/names.ts'
import { parseList } from '../scripts.ts'
import type { Port } from './ports.ts'

export interface Firewall {
  readonly kind: 'ufw' | 'firewalld' | 'iptables' | 'nftables'
  /** Where rules are added: firewalld's zone, or the family, table and name of an nftables chain. */
  readonly place: string
  readonly deniesByDefault: boolean
  /** The rules as ufw or firewalld lists them. */
  readonly rules?: readonly string[]
  /** The input chain of iptables or nftables. */
  readonly input?: BaseChain
  /** Whether an nftables table already names Flotilla's links. */
  readonly hasPodRules?: boolean
  /** The chains of an nftables table that deny forwarding by default. */
  readonly forwardChains?: readonly string[]
}

export interface Opening {
  readonly port: Port
  /** Undefined for any address. */
  readonly source?: string | undefined
}

/** A chain in which the kernel starts to filter a packet. */
interface BaseChain {
  readonly name: string
  /** Matches the packet against all chains of the table. */
  readonly match: (packet: Packet) => ReadonlyMap<string, Chain>
}

/** What the rules on a packet's path have tested: only known facts, also unknown ones, or its port. */
const PATHS = ['certain', 'uncertain', 'port'] as const
type Path = (typeof PATHS)[number]

const DENIAL = /\b(?:deny|drop|reject)\b/i
/** As firewalld names them. */
const SERVICE_PORTS = new Map(
  Object.entries({ http: '80', https: '443', 'kube-apiserver': '6443', wireguard: '51820' }),
)

export function parseFirewalls(output: string): Firewall[] {
  const iptables = parseList(output, 'iptables')
  const frontEnds = [...parseUfw(parseList(output, 'ufw')), ...parseFirewalld(parseList(output, 'firewalld'))]
  const entries = parseList(output, 'nftables').flatMap(parseNftablesListing)
  // nft also lists the table of iptables, but not the meaning of its matches.
  const nftables = findNftablesFirewalls(entries).filter(
    ({ place }) => iptables.length === 0 || place !== 'ip filter INPUT',
  )
  return [...(frontEnds.length > 0 ? frontEnds : parseIptables(iptables)), ...nftables]
}

function parseUfw(lines: readonly string[]): Firewall[] {
  if (!lines.includes('Status: active')) return []
  const deniesByDefault = !lines.some((line) => line.includes('allow (incoming)'))
  return [{ kind: 'ufw', place: '', deniesByDefault, rules: lines.filter((line) => line.includes(' IN ')) }]
}

function parseFirewalld([title, ...rules]: readonly string[]): Firewall[] {
  if (title === undefined) return []
  const [zone = ''] = title.split(' ')
  const deniesByDefault = !rules.some((line) => line.includes('target: ACCEPT'))
  return [{ kind: 'firewalld', place: zone, deniesByDefault, rules }]
}

function parseIptables(lines: readonly string[]): Firewall[] {
  if (lines.length === 0) return []
  const input: BaseChain = { name: 'INPUT', match: (packet) => matchIptables(lines.join('\n'), packet) }
  return [{ kind: 'iptables', place: '', deniesByDefault: hasDefaultDenial(input), input }]
}

function parseNftablesListing(json: string): NftEntry[] {
  try {
    return (JSON.parse(json) as { nftables: NftEntry[] }).nftables
  } catch {
    return [] // an unreadable table must not prevent the probes
  }
}

/** A packet must pass every input chain, so each is a firewall. */
function findNftablesFirewalls(entries: readonly NftEntry[]): Firewall[] {
  return listFilterChains(entries, 'input').map((chain): Firewall => {
    const table = selectTable(entries, chain)
    const match: BaseChain['match'] = (packet) => matchNftables(table, packet)
    const isDenying = ({ name }: NftChain): boolean => hasDefaultDenial({ name, match })
    return {
      kind: 'nftables',
      place: formatChain(chain),
      deniesByDefault: isDenying(chain),
      input: { name: chain.name, match },
      forwardChains: listFilterChains(table, 'forward').filter(isDenying).map(formatChain),
      hasPodRules: JSON.stringify(table).includes('"flotilla'),
    }
  })
}

function listFilterChains(entries: readonly NftEntry[], hook: 'input' | 'forward'): NftChain[] {
  return entries.flatMap(({ chain }) => (chain && isFilterChain(chain, hook) ? chain : []))
}

function formatChain({ family, table, name }: NftChain): string {
  return `${family} ${table} ${name}`
}

/** Whether the chain drops a packet for whose port, sender and link it has no rule. */
function hasDefaultDenial(base: BaseChain): boolean {
  const isGeneral = (rule: Rule): boolean => !rule.namesPort && isCertain(rule)
  return (['tcp', 'udp'] as const).some((protocol) => {
    const chains = new Map<string, Chain>()
    for (const [name, { policy, rules }] of base.match({ protocol, port: 0 }))
      chains.set(name, { policy, rules: rules.filter(isGeneral) })
    return isBlocked(chains, base.name)
  })
}

function isCertain({ matches }: Rule): boolean {
  return !matches.includes(undefined)
}

function extendPath(path: Path, rule: Rule): Path {
  if (path === 'port' || rule.namesPort) return 'port'
  return isCertain(rule) ? path : 'uncertain'
}

/** Ignores an accept that only an uncertain path reaches. Each chain is copied for each path that can enter it. */
function isBlockedWithoutExceptions(base: BaseChain, packet: Packet): boolean {
  const follow = (path: Path, rule: Rule): Rule[] => {
    const next = extendPath(path, rule)
    return rule.verdict === 'accept' && next === 'uncertain' ? [] : [{ ...rule, target: `${next} ${rule.target}` }]
  }
  const chains = new Map<string, Chain>()
  for (const [name, { policy, rules }] of base.match(packet))
    for (const path of PATHS)
      chains.set(`${path} ${name}`, { policy, rules: rules.flatMap((rule) => follow(path, rule)) })
  return isBlocked(chains, `certain ${base.name}`)
}

/**
 * Whether the firewall closes the port. If it denies by default, an exception for all ports, such as a trusted
 * interface, is ignored unless it is known to cover the sender.
 */
export function blocks(firewall: Firewall, opening: Opening): boolean {
  const { input, deniesByDefault } = firewall
  if (input === undefined) return isBlockedByFrontEnd(firewall, opening)
  const { port, source } = opening
  if (isIPv6(source ?? '')) return false
  const packet: Packet = { protocol: port.protocol, port: port.number, source }
  return deniesByDefault ? isBlockedWithoutExceptions(input, packet) : isBlocked(input.match(packet), input.name)
}

function isBlockedByFrontEnd({ deniesByDefault, rules = [] }: Firewall, opening: Opening): boolean {
  const matching = rules.filter((rule) => coversOpening(rule, opening))
  if (matching.some((rule) => !DENIAL.test(rule))) return false
  return deniesByDefault || matching.length > 0
}

function coversOpening(rule: string, { port, source }: Opening): boolean {
  const otherProtocol = port.protocol === 'tcp' ? 'udp' : 'tcp'
  if (rule.includes(otherProtocol) && !rule.includes(port.protocol)) return false
  const words = rule.split(/[^\w.:/-]/)
  if (!words.some((word) => coversPort(word, port))) return false
  const address = parseEnclosingRange(`${source}/32`)
  const ranges = words.flatMap((word) => parseEnclosingRange(word) ?? parseEnclosingRange(`${word}/32`) ?? [])
  return address === undefined || ranges.length === 0 || ranges.some((range) => contains(range, address))
}

function coversPort(word: string, { number }: Port): boolean {
  const [, first, last = first] = /^(\d+)(?:[:-](\d+))?(?:\/(?:tcp|udp))?$/.exec(SERVICE_PORTS.get(word) ?? word) ?? []
  return Number(first) <= number && number <= Number(last)
}

/** The agent adds the exceptions for pods to every firewall but the administrator's own nftables tables. */
export function listMissingPodRules({
  kind,
  place,
  deniesByDefault,
  hasPodRules,
  forwardChains = [],
}: Firewall): string[] {
  if (kind !== 'nftables' || hasPodRules) return []
  const fromPods = [BRIDGE, PROBE_LINK, 'flannel*'].map((link) => `iifname "${link}"`)
  const forwarded = [...fromPods, 'ct status dnat', 'ct state established,related']
  return [
    ...(deniesByDefault ? fromPods.map((match) => formatNftablesRule(place, match)) : []),
    ...forwardChains.flatMap((chain) => forwarded.map((match) => formatNftablesRule(chain, match))),
  ]
}

export function formatOpening({ kind, place, rules = [] }: Firewall, { port, source }: Opening): string {
  const { number, protocol } = port
  const isVersion6 = isIPv6(source ?? '')
  switch (kind) {
    case 'ufw': {
      if (source === undefined) return `ufw allow ${number}/${protocol}`
      const action = rules.some((rule) => DENIAL.test(rule)) ? 'prepend allow' : 'allow'
      return `ufw ${action} from ${source} to any port ${number} proto ${protocol}`
    }
    case 'firewalld': {
      const command = `firewall-cmd --permanent --zone=${place}`
      if (source === undefined) return `${command} --add-port=${number}/${protocol}`
      const from = `family=${isVersion6 ? 'ipv6' : 'ipv4'} source address=${source}`
      return `${command} --add-rich-rule='rule ${from} port port=${number} protocol=${protocol} accept'`
    }
    case 'iptables': {
      const from = source ? `-s ${source} ` : ''
      return `${isVersion6 ? 'ip6tables' : 'iptables'} -I INPUT ${from}-p ${protocol} --dport ${number} -j ACCEPT`
    }
    case 'nftables': {
      const family = isVersion6 ? 'ip6' : 'ip'
      const from = source ? `${family} saddr ${source} ` : ''
      return formatNftablesRule(place, `${from}${protocol} dport ${number}`)
    }
  }
}

function formatNftablesRule(chain: string, match: string): string {
  return `nft 'insert rule ${chain} ${match} accept'`
}
