/**
 * Reads the output of firewalls.sh, and writes the commands that open ports. Pure. The reading is approximate and errs
 * toward "open": it explains a failed probe, and decides only about ports that cannot be probed.
 */
import { isIPv6 } from 'node:net'
import { contains, parseEnclosingRange } from '../../../../crds/subnet/ipv4-range.ts'
import { BRIDGE, PROBE_LINK } from '../../../../node-agent/network/names.ts'
import { parseList } from '../scripts.ts'
import type { Port } from './ports.ts'

export interface Firewall {
  readonly kind: 'ufw' | 'firewalld' | 'iptables' | 'nftables'
  /** Where rules are added: firewalld's zone, or the family, table and name of an nftables chain. */
  readonly place: string
  readonly deniesByDefault: boolean
  readonly rules: readonly string[]
  /** The chains of an nftables table that deny forwarding by default. */
  readonly forwardChains?: readonly string[]
}

export interface Opening {
  readonly port: Port
  /** Undefined for any address. */
  readonly source?: string | undefined
}

interface NftablesChain {
  readonly name: string
  readonly hook: string | undefined
  readonly deniesByDefault: boolean
}

const DENIAL = /\b(?:deny|drop|reject)\b/i
/** As firewalld names them. */
const SERVICE_PORTS = new Map(
  Object.entries({ http: '80', https: '443', 'kube-apiserver': '6443', wireguard: '51820' }),
)

export function parseFirewalls(output: string): Firewall[] {
  const iptables = parseList(output, 'iptables')
  const frontEnds = [...parseUfw(parseList(output, 'ufw')), ...parseFirewalld(parseList(output, 'firewalld'))]
  const tables = parseList(output, 'nftables')
    .join('\n')
    .split(/^table /m)
    .slice(1)
  // nft also lists the tables of iptables.
  const ownTables = tables.filter(
    (table) => iptables.length === 0 || !/^ip6? filter /.test(table) || !table.includes('chain INPUT '),
  )
  return [...(frontEnds.length > 0 ? frontEnds : parseIptables(iptables)), ...ownTables.flatMap(parseNftablesTable)]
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
  const deniesByDefault = lines.some((line) => /^(?::INPUT|-A INPUT -j) (?:DROP|REJECT)/.test(line))
  const rules = lines.filter((line) => /^-A (?!OUTPUT|FORWARD|DOCKER)/.test(line))
  return [{ kind: 'iptables', place: '', deniesByDefault, rules }]
}

/** A packet must pass every input chain, so each is a firewall. */
function parseNftablesTable(text: string): Firewall[] {
  const [table = ''] = text.split(' {')
  if (!/^(?:ip|inet) /.test(table)) return []
  const chains = text
    .split(/^\tchain /m)
    .slice(1)
    .map(parseNftablesChain)
  const forwardChains = chains
    .filter(({ hook, deniesByDefault }) => hook === 'forward' && deniesByDefault)
    .map(({ name }) => `${table} ${name}`)
  const rules = text.split('\n')
  return chains
    .filter(({ hook }) => hook === 'input')
    .map(({ name, deniesByDefault }) => ({
      kind: 'nftables',
      place: `${table} ${name}`,
      deniesByDefault,
      rules,
      forwardChains,
    }))
}

function parseNftablesChain(text: string): NftablesChain {
  const [name = ''] = text.split(' ')
  const hasFinalDenial = text
    .split('\n')
    .some((line) => /^\t\t(?:counter|log|drop|reject)\b/.test(line) && DENIAL.test(line))
  return {
    name,
    hook: /type filter hook (\w+)/.exec(text)?.[1],
    deniesByDefault: text.includes('policy drop;') || hasFinalDenial,
  }
}

/** Ignores the rules that name no port, such as those for a whole interface. */
export function blocks({ deniesByDefault, rules }: Firewall, opening: Opening): boolean {
  const matching = rules.filter((rule) => matches(rule, opening))
  if (matching.some((rule) => !DENIAL.test(rule))) return false
  return deniesByDefault || matching.length > 0
}

function matches(rule: string, { port, source }: Opening): boolean {
  const otherProtocol = port.protocol === 'tcp' ? 'udp' : 'tcp'
  if (rule.includes(otherProtocol) && !rule.includes(port.protocol)) return false
  const words = rule.replace(/packets \d+ bytes \d+/, '').split(/[^\w.:/-]/)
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
export function listMissingPodRules({ kind, place, deniesByDefault, rules, forwardChains = [] }: Firewall): string[] {
  if (kind !== 'nftables' || rules.some((rule) => rule.includes('"flotilla'))) return []
  const fromPods = [BRIDGE, PROBE_LINK, 'flannel*'].map((link) => `iifname "${link}"`)
  const forwarded = [...fromPods, 'ct status dnat', 'ct state established,related']
  return [
    ...(deniesByDefault ? fromPods.map((match) => formatNftablesRule(place, match)) : []),
    ...forwardChains.flatMap((chain) => forwarded.map((match) => formatNftablesRule(chain, match))),
  ]
}

export function formatOpening({ kind, place, rules }: Firewall, { port, source }: Opening): string {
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
