/** Matches a packet against a table in the output of `nft --json`, such as that of firewalld. Pure. */
import { type Chain, type Match, matchLink, matchSource, negate, type Packet, type Rule } from './chains.ts'

/** The fields of libnftables-json(5) that are read here. */
export interface NftEntry {
  readonly table?: { readonly flags?: string | readonly string[] }
  readonly chain?: {
    readonly family: string
    readonly table: string
    readonly name: string
    readonly type?: string
    readonly hook?: string
    readonly policy?: Chain['policy']
  }
  readonly rule?: { readonly chain: string; readonly expr: readonly Statement[] }
}

interface Statement {
  readonly match?: { readonly op: string; readonly left: Selector; readonly right: Value }
  readonly vmap?: { readonly key: Selector; readonly data: { readonly set?: readonly [Value, Statement][] } }
  readonly jump?: { readonly target: string }
  readonly goto?: { readonly target: string }
}

interface Selector {
  readonly payload?: { readonly protocol?: string; readonly field?: string }
  readonly meta?: { readonly key: string }
  readonly ct?: { readonly key: string }
}

type Value = string | number | Value[] | CompoundValue

interface CompoundValue {
  readonly set?: Value
  readonly range?: readonly [Value, Value]
  readonly prefix?: { readonly addr: string; readonly len: number }
}

const VERDICTS: Readonly<Record<string, Rule['verdict']>> = {
  accept: 'accept',
  drop: 'drop',
  reject: 'drop',
  return: 'return',
  jump: 'jump',
  goto: 'goto',
  // Their outcome is unknown.
  queue: 'accept',
  synproxy: 'accept',
  vmap: 'accept',
}
const OTHER_PROTOCOLS = ['udp', 'icmp', 'icmpv6', 'igmp', 'ip6', 'sctp']

export function isInputFilter({ family, type, hook }: NonNullable<NftEntry['chain']>): boolean {
  return (family === 'ip' || family === 'inet') && type === 'filter' && hook === 'input'
}

export function matchNftables(entries: readonly NftEntry[], packet: Packet): ReadonlyMap<string, Chain> {
  const chains = new Map<string, Chain>()
  if (entries.some(({ table }) => table?.flags?.includes('dormant'))) return chains
  for (const { chain, rule } of entries) {
    if (chain) chains.set(chain.name, { policy: chain.policy, rules: [] })
    if (rule) chains.get(rule.chain)?.rules.push(...matchRule(rule.expr, [], packet))
  }
  return chains
}

/** An anonymous verdict map yields a rule for each element. */
function matchRule(statements: readonly Statement[], earlier: readonly Match[], packet: Packet): Rule[] {
  const matches = [...earlier]
  for (const statement of statements) {
    const { match, vmap, jump, goto } = statement
    if (vmap?.data.set)
      return vmap.data.set.flatMap(([value, action]) =>
        matchRule([action], [...matches, compare({ op: '==', left: vmap.key, right: value }, packet)], packet),
      )
    const [name = ''] = Object.keys(statement)
    const verdict = VERDICTS[name]
    if (verdict) return [{ matches, verdict, target: (jump ?? goto)?.target }]
    if (name !== 'counter' && name !== 'log') matches.push(match && compare(match, packet))
  }
  return []
}

function compare({ op, left, right }: NonNullable<Statement['match']>, packet: Packet): Match {
  const { payload, meta, ct } = left
  if (OTHER_PROTOCOLS.includes(payload?.protocol ?? '')) return false
  const field = payload ? `${payload.protocol} ${payload.field}` : (meta?.key ?? `ct ${ct?.key}`)
  const match = matchValue(field, right, packet)
  if (op === '!=') return negate(match)
  return op === '==' || op === 'in' ? match : undefined
}

function matchValue(field: string, value: Value, packet: Packet): Match {
  if (Array.isArray(value)) {
    const matches = value.map((each) => matchValue(field, each, packet))
    if (matches.includes(true)) return true
    return matches.includes(undefined) ? undefined : false
  }
  if (typeof value !== 'object') return matchScalar(field, String(value), packet)
  const { set, range, prefix } = value
  if (set) return matchValue(field, set, packet)
  if (range && field.endsWith(' dport')) return Number(range[0]) <= packet.port && packet.port <= Number(range[1])
  return prefix && matchScalar(field, `${prefix.addr}/${prefix.len}`, packet)
}

function matchScalar(field: string, value: string, packet: Packet): Match {
  if (value.startsWith('@')) return undefined // a named set
  switch (field) {
    case 'tcp dport':
    case 'th dport':
      return Number(value) === packet.port
    case 'l4proto':
    case 'ip protocol':
      return value === 'tcp' || value === '6'
    case 'nfproto':
      return value === 'ipv4'
    case 'iif':
    case 'iifname':
      return matchLink(value, packet)
    case 'ip saddr':
      return matchSource(value, packet)
    case 'ct state':
      return value === 'new'
    case 'ct status':
      return value === 'dnat' ? false : undefined
    default:
      return undefined
  }
}
