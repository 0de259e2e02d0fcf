/** Matches a packet against a table in the output of `nft --json`, such as that of firewalld. Pure. */
import {
  type Chain,
  type Match,
  matchLink,
  matchProtocol,
  matchSource,
  negate,
  type Packet,
  type Rule,
} from './chains.ts'

/** The fields of libnftables-json(5) that are read here. */
export interface NftEntry {
  readonly table?: { readonly family: string; readonly name: string; readonly flags?: string | readonly string[] }
  readonly chain?: NftChain
  readonly rule?: TableMember & { readonly chain: string; readonly expr: readonly Statement[] }
  /** `nft --terse` omits the elements of sets and maps. */
  readonly set?: TableMember & { readonly name: string; readonly elem?: Value[] }
  readonly map?: TableMember & { readonly name: string; readonly elem?: VerdictMap }
}

interface TableMember {
  readonly family: string
  readonly table: string
}

export interface NftChain extends TableMember {
  readonly name: string
  readonly type?: string
  readonly hook?: string
  readonly policy?: Chain['policy']
}

type VerdictMap = readonly [Value, Statement][]

interface Statement {
  readonly match?: { readonly op: string; readonly left: Selector; readonly right: Value }
  readonly vmap?: { readonly key: Selector; readonly data: { readonly set?: VerdictMap } }
  readonly jump?: { readonly target: string }
  readonly goto?: { readonly target: string }
}

interface Selector {
  readonly payload?: { readonly protocol?: string; readonly field?: string }
  readonly meta?: { readonly key: string }
  readonly ct?: { readonly key: string }
  readonly concat?: readonly Selector[]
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
/** A packet has the header of only one of these. */
const EXCLUSIVE_PROTOCOLS = ['tcp', 'udp', 'icmp', 'icmpv6', 'igmp', 'ip6', 'sctp']

export function isFilterChain({ family, type, hook }: NftChain, wantedHook: 'input' | 'forward'): boolean {
  return (family === 'ip' || family === 'inet') && type === 'filter' && hook === wantedHook
}

/** Returns the entries of the table that the chain belongs to. */
export function selectTable(entries: readonly NftEntry[], wanted: NftChain): NftEntry[] {
  return entries.filter(({ table, chain, rule, set, map }) => {
    const member = table ? { family: table.family, table: table.name } : (chain ?? rule ?? set ?? map)
    return member?.family === wanted.family && member.table === wanted.table
  })
}

export function matchNftables(entries: readonly NftEntry[], packet: Packet): ReadonlyMap<string, Chain> {
  const chains = new Map<string, Chain>()
  if (entries.some(({ table }) => table?.flags?.includes('dormant'))) return chains
  const listed = new Map<string, NftEntry>()
  for (const entry of entries) {
    const collection = entry.set ?? entry.map
    if (collection?.elem) listed.set(`@${collection.name}`, entry)
  }
  for (const { chain, rule } of entries) {
    if (chain) chains.set(chain.name, { policy: chain.policy, rules: [] })
    if (rule === undefined) continue
    const statements = rule.expr.map((statement) => inlineElements(statement, listed))
    chains.get(rule.chain)?.rules.push(...matchRule(statements, packet))
  }
  return chains
}

/** Replaces the name of a set or map with its elements, if they were listed. */
function inlineElements(statement: Statement, listed: ReadonlyMap<unknown, NftEntry>): Statement {
  const { match, vmap } = statement
  const values = listed.get(match?.right)?.set?.elem
  if (match && values) return { match: { ...match, right: values } }
  const verdicts = listed.get(vmap?.data)?.map?.elem
  return vmap && verdicts ? { vmap: { ...vmap, data: { set: verdicts } } } : statement
}

/** A verdict map whose elements are known yields a rule for each element. */
function matchRule(statements: readonly Statement[], packet: Packet): Rule[] {
  const namesPort = statements.some(({ match, vmap }) => selectsPort(match?.left ?? vmap?.key))
  const matches: Match[] = []
  for (const [index, statement] of statements.entries()) {
    const { match, vmap, jump, goto } = statement
    if (vmap?.data.set)
      return vmap.data.set.flatMap(([value, action]) => {
        const lookup: Statement = { match: { op: '==', left: vmap.key, right: value } }
        return matchRule([...statements.slice(0, index), lookup, action], packet)
      })
    if (vmap) matches.push(undefined)
    const [name = ''] = Object.keys(statement)
    const verdict = VERDICTS[name]
    if (verdict) return [{ matches, namesPort, verdict, target: (jump ?? goto)?.target }]
    if (name !== 'counter' && name !== 'log') matches.push(match && compare(match, packet))
  }
  return []
}

function selectsPort({ payload, concat = [] }: Selector = {}): boolean {
  return payload?.field === 'dport' || concat.some(selectsPort)
}

function compare({ op, left, right }: NonNullable<Statement['match']>, packet: Packet): Match {
  const { payload, meta, ct } = left
  const header = payload?.protocol ?? ''
  if (header !== packet.protocol && EXCLUSIVE_PROTOCOLS.includes(header)) return false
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
    case 'udp dport':
    case 'th dport':
      return Number(value) === packet.port
    case 'l4proto':
    case 'ip protocol':
      return matchProtocol(value, packet)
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
