/**
 * Follows a client's first packet through a firewall's chains. The client's address is unknown and not every match is
 * understood, so a port counts as blocked only if no path can accept the packet. Pure.
 */
import { contains, type Ipv4Range, parseEnclosingRange } from '../../../crds/subnet/ipv4-range.ts'

/** A TCP SYN over IPv4, from outside the fleet. */
export interface Packet {
  readonly port: number
  /** It arrives on one of these. */
  readonly links: readonly string[]
  /** Its source is in none of these. */
  readonly internalRanges: readonly Ipv4Range[]
}

/** Undefined if it depends on the client, or is not understood. */
export type Match = boolean | undefined

export interface Rule {
  readonly matches: readonly Match[]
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
  const isPrefix = pattern.endsWith('+') || pattern.endsWith('*')
  const matching = links.filter((link) => (isPrefix ? link.startsWith(pattern.slice(0, -1)) : link === pattern))
  if (matching.length === 0) return false
  return matching.length === links.length ? true : undefined
}

export function matchSource(source: string, { internalRanges }: Packet): Match {
  const range = parseEnclosingRange(source.includes('/') ? source : `${source}/32`)
  return range && internalRanges.some((internal) => contains(internal, range)) ? false : undefined
}
