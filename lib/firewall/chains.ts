/**
 * Follows a client's first packet through a firewall's chains. The client may be unknown and not every match is
 * understood, so a port counts as blocked only if no path can accept the packet. Pure.
 */
import { contains, type Ipv4Range, parseEnclosingRange } from '../../crds/subnet/ipv4-range.ts'

/** The first packet of a connection from another host, over IPv4. */
export interface Packet {
  readonly protocol: 'tcp' | 'udp'
  readonly port: number
  /** It arrives on one of these. Defaults to any link but the loopback. */
  readonly links?: readonly string[]
  /** The sender's address, if it is known. */
  readonly source?: string | undefined
  /** An unknown sender is in none of these. */
  readonly internalRanges?: readonly Ipv4Range[]
}

const PROTOCOL_NUMBERS = { tcp: '6', udp: '17' } as const

/** Undefined if it depends on the client, or is not understood. */
export type Match = boolean | undefined

export interface Rule {
  readonly matches: readonly Match[]
  /** Whether one of the matches tests the destination port. */
  readonly namesPort: boolean
  readonly verdict: 'accept' | 'drop' | 'return' | 'jump' | 'goto' | 'continue'
  /** The chain of a jump or goto. */
  readonly target?: string | undefined
}

export interface Chain {
  readonly policy?: 'accept' | 'drop' | undefined
  readonly rules: Rule[]
}

/** The best outcome that the packet can have in a chain. */
type Outcome = 'accept' | 'return' | 'drop'

/** `chains` are those of one table. The kernel allows no loop among them. */
export function isBlocked(chains: ReadonlyMap<string, Chain>, inputChain: string): boolean {
  const outcomes = new Map<string, Outcome>()
  const enter = (name: string): Outcome => {
    const outcome = outcomes.get(name) ?? followRules(chains.get(name)?.rules ?? [], enter)
    outcomes.set(name, outcome)
    return outcome
  }
  const outcome = enter(inputChain)
  return (outcome === 'return' ? chains.get(inputChain)?.policy : outcome) === 'drop'
}

function followRules(rules: readonly Rule[], enter: (name: string) => Outcome): Outcome {
  let mayReturn = false
  for (const { matches, verdict, target = '' } of rules) {
    if (verdict === 'continue' || matches.includes(false)) continue
    const outcome = verdict === 'jump' || verdict === 'goto' ? enter(target) : verdict
    if (outcome === 'accept') return outcome
    if (outcome === 'return' && verdict === 'jump') continue
    if (outcome === 'return') mayReturn = true
    if (!matches.includes(undefined)) return mayReturn ? 'return' : 'drop'
  }
  return 'return'
}

export function negate(match: Match): Match {
  return match === undefined ? undefined : !match
}

/** A trailing `+` or `*` matches any suffix. */
export function matchLink(pattern: string, { links }: Packet): Match {
  if (links === undefined) return pattern === 'lo' ? false : undefined
  const isPrefix = pattern.endsWith('+') || pattern.endsWith('*')
  const matching = links.filter((link) => (isPrefix ? link.startsWith(pattern.slice(0, -1)) : link === pattern))
  if (matching.length === 0) return false
  return matching.length === links.length ? true : undefined
}

export function matchProtocol(nameOrNumber: string, { protocol }: Packet): boolean {
  return nameOrNumber === protocol || nameOrNumber === PROTOCOL_NUMBERS[protocol]
}

export function matchSource(addressOrRange: string, { source, internalRanges = [] }: Packet): Match {
  const range = parseEnclosingRange(addressOrRange.includes('/') ? addressOrRange : `${addressOrRange}/32`)
  if (range === undefined) return undefined
  const sender = source === undefined ? undefined : parseEnclosingRange(`${source}/32`)
  if (sender) return contains(range, sender)
  return internalRanges.some((internal) => contains(internal, range)) ? false : undefined
}
