/** Parses and diffs the output of `nft list table`. Pure. */
import { createHash } from 'node:crypto'

/**
 * The elements of one frontend, or of the set `self`, keyed by `SET KEY` in nft syntax: `eps 10.96.0.7 . tcp . 80 . 0`
 * → `10.244.1.2 . 80`. Set elements have empty values.
 */
export type Group = ReadonlyMap<string, string>

/** By frontend, such as `10.96.0.7 . tcp . 80`. Groups are immutable, so they can be compared by identity. */
export type Elements = ReadonlyMap<string, Group>

export const SELF = 'self'
/** The set of the other lease holders' addresses, which is a group of its own like `self`. */
export const VTEPS = 'vteps'
/** The set of the other machines' forwarder addresses, also a group of its own. */
export const FORWARDERS = 'forwarders'

export interface Listing {
  /** Excludes the session affinity map. */
  readonly elements: Elements
  readonly chains: ReadonlySet<string>
  /** Covers everything but the elements. Chains that differ only in their numbers count once. */
  readonly digest: string
  /** The one element of the set `stamp`, with its comment. */
  readonly stamp: string | undefined
}

// bounded input: nft closes every block that it opens
const BLOCK = /^\t(set|map|chain) (\S+) \{\n([\s\S]*?)^\t\}$/gm
// bounded input: nft closes every block that it opens
const ELEMENTS = /^\t\telements = \{ ([\s\S]*?) \}\n/m
const AFFINITY_MAP = 'aff'
const STAMP = 'stamp'
/** Their frontends are addresses without a protocol and port. */
const ALL_PORTS_MAPS = ['wvip', 'weps']

export function readListing(text: string): Listing {
  const elements = new Map<string, Map<string, string>>()
  const chains = new Set<string>()
  const bodies = new Set<string>()
  let stamp: string | undefined
  for (const [, kind = '', name = '', body = ''] of text.matchAll(BLOCK)) {
    if (kind === 'chain') {
      chains.add(name)
      bodies.add(withoutNumbers(name, body))
      continue
    }
    const [whole = '', inside] = ELEMENTS.exec(body) ?? []
    bodies.add(`${kind} ${name} ${body.replace(whole, '')}`)
    if (name === STAMP) stamp = inside
    else if (name !== AFFINITY_MAP && inside !== undefined) parseElements(elements, name, inside)
  }
  return { elements, chains, stamp, digest: digestOf([...bodies].toSorted().join('\n')) }
}

function parseElements(elements: Map<string, Map<string, string>>, set: string, text: string): void {
  for (const element of text.split(/,\s+/)) {
    const [key = '', value = ''] = element.split(' : ')
    const keyParts = ALL_PORTS_MAPS.includes(set) ? 1 : 3
    const frontend = set === SELF || set === VTEPS || set === FORWARDERS ? set : key.split(' . ', keyParts).join(' . ')
    const group = elements.get(frontend) ?? new Map<string, string>()
    elements.set(frontend, group.set(`${set} ${key}`, value))
  }
}

/** Normalizes numbered chains: `n3` and `n1` give the same text unless one was modified. */
function withoutNumbers(name: string, body: string): string {
  const [, kind, count] = /^([nxiamw])(\d+)(?:t\d+)?$/.exec(name) ?? []
  if (kind === undefined) return `chain ${name} ${body}`
  const plain = body
    .replaceAll(new RegExp(`\\b(mod |goto [nx])${count}\\b`, 'g'), '$1#')
    .replaceAll(/ timeout \w+/g, ' timeout #')
  return `chain ${kind}# ${plain}`
}

export function digestOf(text: string): string {
  return createHash('sha256').update(text).digest('hex').slice(0, 16)
}

export interface ElementChanges {
  /** Keys to delete, including those that are added again with a new value. */
  readonly removed: readonly string[]
  readonly added: readonly (readonly [key: string, value: string])[]
}

export function diffElements(before: Elements, after: Elements): ElementChanges {
  const removed: string[] = []
  const additions: [string, string][] = []
  for (const [frontend, group] of before) {
    const next = after.get(frontend)
    if (next !== group) for (const [key, value] of group) if (next?.get(key) !== value) removed.push(key)
  }
  for (const [frontend, group] of after) {
    const last = before.get(frontend)
    if (last !== group) for (const [key, value] of group) if (last?.get(key) !== value) additions.push([key, value])
  }
  return { removed, added: additions }
}

/** The nft commands, deletions first. */
export function formatChanges({ removed, added: additions }: ElementChanges, table: string): string[] {
  const added = additions.map(([key, value]) => (value === '' ? key : `${key} : ${value}`))
  return [...linesFor('delete', removed, table), ...linesFor('add', added, table)]
}

function linesFor(verb: string, elements: readonly string[], table: string): string[] {
  const sets = new Map<string, string[]>()
  for (const element of elements) {
    const at = element.indexOf(' ')
    const set = element.slice(0, at)
    const others = sets.get(set) ?? []
    sets.set(set, others)
    others.push(element.slice(at + 1))
  }
  return [...sets].map(([set, all]) => `${verb} element ${table} ${set} { ${all.join(', ')} }`)
}
