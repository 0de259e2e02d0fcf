/**
 * Keeps our nftables table as it must be: the rules as the network wants them, the elements as Services do. What is there is
 * read once; from then on it is known, and each change is one small transaction.
 *
 * Each transaction changes the element of the set `stamp`. So it is cheap to ask whether the table is still ours, and in what
 * `nft monitor` tells the changes of others have none. The stamp's comment says of which text the rules were made and how nft
 * showed them, which is how an agent that starts anew finds them right.
 */
import { randomInt } from 'node:crypto'
import { isDeepStrictEqual } from 'node:util'
import { inOrder, must, run } from '../../lib/command.ts'
import { type Changes, changesOf, digestOf, type Elements, type Listing, linesOf, readListing } from './listing.ts'
import { type Ranges, rememberingRules, TABLE, tableText } from './rules.ts'

export interface Table {
  /** Undefined: none. Resolves with what had to be written. */
  keepRules(ranges: Ranges | undefined): Promise<readonly string[]>
  /**
   * Resolves with what `make` has made of the elements that are there, once it is so; with undefined where there is no table
   * to have them.
   */
  keepElements(make: (before: Elements) => Elements): Promise<Elements | undefined>
  /** Takes in a line of `nft monitor`, undefined where some may be missing. True: somebody else may have changed the table. */
  hear(line: string | undefined): boolean
}

interface Seen extends Omit<Listing, 'digest'> {
  /** The rules are as they must be. */
  readonly isSound: boolean
}

const NOTHING: Seen = { elements: new Map(), chains: new Set(), stamp: undefined, isSound: false }
/** Endpoints of one front that a new table has chains for, at least. */
const FEWEST = 64
const OPTIONS = { timeoutMs: 30_000, maxOutputBytes: 256 * 1024 * 1024 }
const SERIALS = 2 ** 32

export function createTable(): Table {
  const [inTurn, writer] = [inOrder(), createWriter()]
  let ranges: Ranges | undefined
  /** Undefined until somebody has said: what is there stays. */
  let wanted: Elements | undefined
  let seen: Seen | undefined
  let [foreignChanges, lastUnread, lastMended] = [0, 0, 0]
  const settle = async (own: Ranges, isTrusted: boolean): Promise<readonly string[]> => {
    if (!isTrusted && seen && (await showStamp()) !== seen.stamp) seen = undefined
    const changesBefore = foreignChanges
    const before = seen ?? (await look(own))
    seen = undefined // until all is written
    const elements = wanted ?? before.elements
    const changes = changesOf(before.elements, elements)
    const lines = [...missingChains(changes, before.chains), ...linesOf(changes, TABLE)]
    const isEnough = lastUnread <= lastMended && before.isSound && before.chains.has(`n${mostIn(changes)}`)
    const after = isEnough
      ? await writer.change(before, elements, lines)
      : await writer.makeAnew(own, elements, wanted !== undefined)
    if (!isEnough) lastMended = changesBefore
    if (foreignChanges === changesBefore) seen = after
    return isEnough ? lines : [`table ${TABLE}`]
  }
  return {
    hear: createEar(TABLE, (isUnread) => {
      foreignChanges += 1
      if (isUnread) lastUnread = foreignChanges
      seen = undefined
    }),
    keepRules: (next) =>
      inTurn(async () => {
        if (!isDeepStrictEqual(next, ranges)) seen = undefined
        ranges = next
        if (next) return settle(next, false)
        wanted = undefined
        return removeTable(TABLE)
      }),
    keepElements: (change) =>
      inTurn(async () => {
        const own = ranges
        if (own === undefined) return undefined
        seen ??= await look(own)
        wanted = change(seen.elements)
        await settle(own, true).catch(() => settle(own, false)) // somebody may have changed it a moment ago
        return wanted
      }),
  }
}

function createWriter() {
  let serial = randomInt(SERIALS)
  /** Resolves with the stamp as nft will show it. */
  const write = async (lines: readonly string[], comment: string): Promise<string> => {
    serial = (serial + 1) % SERIALS
    const stamp = `0x${serial.toString(16).padStart(8, '0')} comment "${comment}"`
    const input = [...lines, `flush set ${TABLE} stamp`, `add element ${TABLE} stamp { ${stamp} }`, '']
    await must('nft', ['-f', '-'], { ...OPTIONS, input: input.join('\n') })
    return stamp
  }
  const make = async (own: Ranges, elements: Elements): Promise<Seen> => {
    const all = changesOf(new Map(), elements)
    const text = tableText(own, roomFor(all))
    const rest = [...missingChains(all, new Set()), ...linesOf(all, TABLE)]
    await write([`add table ${TABLE}`, `delete table ${TABLE}`, text, ...rest], '')
    const made = readListing(await show())
    return { ...made, stamp: await write([], commentOf(own, made)), isSound: true }
  }
  return {
    makeAnew: (own: Ranges, elements: Elements, isWanted: boolean): Promise<Seen> =>
      make(own, elements).catch((error: unknown) => {
        if (isWanted) throw error
        return make(own, new Map()) // what was there is of another release
      }),
    change: async (before: Seen, elements: Elements, lines: readonly string[]): Promise<Seen> => {
      if (lines.length === 0) return before
      const stamp = await write(lines, commentIn(before.stamp))
      const chains = new Set([...before.chains, ...chainsIn(changesOf(before.elements, elements))])
      return { ...before, elements, stamp, chains }
    },
  }
}

/**
 * What a transaction did is told line by line; the last line has the number of its generation. `isUnread`: the change came
 * between the making of a table and the comment that tells how it was read back, which then takes it for right.
 */
export function createEar(table: string, onForeign: (isUnread: boolean) => void): Table['hear'] {
  let [isTouched, isStamped, isUnread] = [false, false, false]
  return (line) => {
    const isLost = line === undefined || line.includes('lost some')
    if (!isLost && !line.startsWith('# new generation')) {
      isTouched ||= `${line} `.includes(` ${table} `)
      isStamped ||= line.includes(` ${table} stamp `)
      if (line.startsWith(`add element ${table} stamp `)) isUnread = line.includes('comment ""')
      return false
    }
    const isForeign = isLost || (isTouched && !isStamped)
    ;[isTouched, isStamped] = [false, false]
    if (isForeign) onForeign(isUnread)
    return isForeign
  }
}

/** Resolves with what had to be done. */
export async function removeTable(table: string): Promise<string[]> {
  const tables = await must('nft', ['list', 'tables', 'ip'])
  if (!tables.split('\n').includes(`table ${table}`)) return []
  await must('nft', ['delete', 'table', ...table.split(' ')])
  return [`delete table ${table}`]
}

async function look(own: Ranges): Promise<Seen> {
  const shown = await show()
  if (shown === '') return NOTHING
  const listing = readListing(shown)
  return { ...listing, isSound: commentIn(listing.stamp) === commentOf(own, listing) }
}

/** Empty where there is none. */
async function show(): Promise<string> {
  const { code, stdout } = await run('nft', ['list', 'table', ...TABLE.split(' ')], OPTIONS)
  return code === 0 ? stdout : ''
}

async function showStamp(): Promise<string | undefined> {
  const { stdout } = await run('nft', ['list', 'set', ...TABLE.split(' '), 'stamp'])
  return /elements = \{ ([^{}\n]*) \}/.exec(stdout)?.[1]
}

function commentOf(own: Ranges, { digest }: Pick<Listing, 'digest'>): string {
  return `${digestOf(tableText(own, 1))} ${digest}`
}

function commentIn(stamp: string | undefined): string {
  return /comment "(.*)"/.exec(stamp ?? '')?.[1] ?? ''
}

/** To which new elements lead. */
function chainsIn({ come }: Changes): Set<string> {
  return new Set(come.flatMap(([, value]) => (value.startsWith('goto ') ? [value.slice(5)] : [])))
}

/** Of the new front that has most endpoints; at least 1. */
function mostIn(changes: Changes): number {
  return Math.max(1, ...[...chainsIn(changes)].map((name) => Number(/\d+/.exec(name)?.[0])))
}

/** Twice as many when it is too small, so that it is seldom made anew. */
function roomFor(changes: Changes): number {
  return Math.max(FEWEST, 2 ** Math.ceil(Math.log2(mostIn(changes))))
}

function missingChains(changes: Changes, there: ReadonlySet<string>): string[] {
  return [...chainsIn(changes)].flatMap((name) => {
    const rules = there.has(name) ? undefined : rememberingRules(name)
    return rules ? [`add chain ${TABLE} ${name}`, ...rules.map((rule) => `add rule ${TABLE} ${name} ${rule}`)] : []
  })
}
