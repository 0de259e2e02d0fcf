/**
 * Reconciles the nftables table: rules from the pod network, elements from Services. The table is read once and then
 * cached, and each change is one small transaction.
 *
 * Every transaction changes the element of the set `stamp`. That makes it cheap to verify the table, and identifies
 * outside changes in `nft monitor`, which lack it. The stamp's comment holds digests of the source text and of nft's
 * listing, so a restarted agent can verify the rules without rewriting them.
 */
import { randomInt } from 'node:crypto'
import { isDeepStrictEqual } from 'node:util'
import { limiter } from '../../lib/async/limiter.ts'
import { findRejected } from '../find-rejected.ts'
import {
  diffElements,
  digestOf,
  type ElementChanges,
  type Elements,
  FORWARDERS,
  formatChanges,
  type Group,
  type Listing,
  readListing,
  VTEPS,
} from './listing.ts'
import { runNft, runNftOrThrow } from './nft.ts'
import { affinityRules, type Ranges, TABLE, tableText } from './rules.ts'

type OnRejected = (frontend: string, cause: string) => void

export interface Table {
  /** Undefined removes the table. The addresses are those of `Mesh`. Resolves with the commands that were needed. */
  syncRules(
    ranges: Ranges | undefined,
    vteps?: readonly string[],
    forwarders?: readonly string[],
  ): Promise<readonly string[]>
  /**
   * Applies the elements that `make` derives from the current ones, and resolves with them; with undefined if there is
   * no table. A frontend that nft rejects is left out until it changes, and reported to `onRejected`.
   */
  syncElements(make: (before: Elements) => Elements, onRejected?: OnRejected): Promise<Elements | undefined>
  /**
   * Processes a line of `nft monitor`; undefined means lost lines. Returns true if another process may have changed the
   * table.
   */
  onMonitorLine(line: string | undefined): boolean
}

interface ObservedTable extends Omit<Listing, 'digest'> {
  /** The rules match the desired state. */
  readonly isUpToDate: boolean
}

const NOTHING: ObservedTable = { elements: new Map(), chains: new Set(), stamp: undefined, isUpToDate: false }
/** A new table has chains for at least this many endpoints per frontend. */
const MIN_CHAIN_CAPACITY = 64
const OPTIONS = { timeoutMs: 30_000, maxOutputBytes: 256 * 1024 * 1024 }
const SERIALS = 2 ** 32

export function createTable(): Table {
  const [serialize, writer] = [limiter(1), createWriter()]
  let ranges: Ranges | undefined
  /** Undefined until first set; existing elements are kept until then. */
  let wanted: Elements | undefined
  let peers: Elements = new Map()
  let seen: ObservedTable | undefined
  const rejected = new Map<string, Group>()
  let [foreignChanges, lastUnread, lastRepaired] = [0, 0, 0]
  const settle = async (own: Ranges, isTrusted: boolean): Promise<readonly string[]> => {
    if (!isTrusted && seen && (await readStamp()) !== seen?.stamp) seen = undefined
    const changesBefore = foreignChanges
    const before = seen ?? (await observeTable(own))
    seen = undefined // until all is written
    const elements = new Map(wanted ?? before.elements)
    for (const [set, group] of peers) elements.set(set, group)
    const changes = diffElements(before.elements, elements)
    const lines = [...missingChains(changes, before.chains), ...formatChanges(changes, TABLE)]
    const isEnough = lastUnread <= lastRepaired && before.isUpToDate && before.chains.has(`n${maxEndpoints(changes)}`)
    const after = isEnough
      ? await writer.change(before, elements, lines)
      : await writer.recreate(own, elements, wanted !== undefined)
    if (!isEnough) lastRepaired = changesBefore
    if (foreignChanges === changesBefore) seen = after
    return isEnough ? lines : [`table ${TABLE}`]
  }
  const settleElements = async (own: Ranges, all: Elements, onRejected?: OnRejected): Promise<void> => {
    for (const [key, group] of rejected) if (!isDeepStrictEqual(all.get(key), group)) rejected.delete(key)
    wanted = omitGroups(all, rejected)
    try {
      await settle(own, true).catch(() => settle(own, false)) // another process may just have changed it
    } catch (error) {
      if (!(error instanceof RejectedTransactionError)) throw error
      const culprits = await findRejected([...wanted], (groups) =>
        checkTransaction(creationLines(own, new Map(groups))),
      )
      if (culprits.size === 0) throw error
      for (const [[key, group], cause] of culprits) {
        rejected.set(key, group)
        onRejected?.(key, cause)
      }
      wanted = omitGroups(all, rejected)
      await settle(own, false)
    }
  }
  return {
    onMonitorLine: createChangeDetector(TABLE, (isUnread) => {
      foreignChanges += 1
      if (isUnread) lastUnread = foreignChanges
      seen = undefined
    }),
    syncRules: (next, vteps = [], forwarders = []) =>
      serialize(async () => {
        if (!isDeepStrictEqual(next, ranges)) seen = undefined
        ranges = next
        peers = new Map([addressGroup(VTEPS, vteps), addressGroup(FORWARDERS, forwarders)])
        if (next) return settle(next, false)
        wanted = undefined
        return removeTable(TABLE)
      }),
    syncElements: (change, onRejected) =>
      serialize(async () => {
        const own = ranges
        if (own === undefined) return undefined
        const changesBefore = foreignChanges
        const current = seen ?? (await observeTable(own))
        if (foreignChanges === changesBefore) seen = current
        await settleElements(own, change(current.elements), onRejected)
        return wanted
      }),
  }
}

function addressGroup(set: string, addresses: readonly string[]): [string, Group] {
  return [set, new Map(addresses.map((address) => [`${set} ${address}`, '']))]
}

function omitGroups(elements: Elements, omitted: Elements): Elements {
  return omitted.size === 0 ? elements : new Map([...elements].filter(([key]) => !omitted.has(key)))
}

function creationLines(own: Ranges, elements: Elements): string[] {
  const all = diffElements(new Map(), elements)
  const text = tableText(own, chainCapacity(all))
  const rest = [...missingChains(all, new Set()), ...formatChanges(all, TABLE)]
  return [`add table ${TABLE}`, `delete table ${TABLE}`, text, ...rest]
}

/** A dry run. Resolves with nft's first error, if it rejects the transaction. */
export async function checkTransaction(lines: readonly string[]): Promise<string | undefined> {
  const { code, stderr } = await runNft(['--check', '-f', '-'], {
    ...OPTIONS,
    input: `${lines.join('\n')}\n`,
  })
  return code === 0 ? undefined : (/Error: (.*)/.exec(stderr)?.[1] ?? `exit status ${code}`)
}

class RejectedTransactionError extends Error {}

function createWriter() {
  let serial = randomInt(SERIALS)
  /** Resolves with the stamp as nft will show it. */
  const write = async (lines: readonly string[], comment: string): Promise<string> => {
    serial = (serial + 1) % SERIALS
    const stamp = `0x${serial.toString(16).padStart(8, '0')} comment "${comment}"`
    const input = [...lines, `flush set ${TABLE} stamp`, `add element ${TABLE} stamp { ${stamp} }`, '']
    const { code, stderr } = await runNft(['-f', '-'], { ...OPTIONS, input: input.join('\n') })
    if (code !== 0) throw new RejectedTransactionError(`nft -f - failed (${code}): ${stderr.trim()}`)
    return stamp
  }
  const create = (own: Ranges, elements: Elements): Promise<string> => write(creationLines(own, elements), '')
  return {
    recreate: async (own: Ranges, elements: Elements, isWanted: boolean): Promise<ObservedTable> => {
      await create(own, elements).catch((error: unknown) => {
        if (isWanted || !(error instanceof RejectedTransactionError)) throw error
        // The existing elements are from another release.
        return create(own, new Map([...elements].filter(([group]) => group === VTEPS || group === FORWARDERS)))
      })
      const created = readListing(await listTable())
      return { ...created, stamp: await write([], commentOf(own, created)), isUpToDate: true }
    },
    change: async (before: ObservedTable, elements: Elements, lines: readonly string[]): Promise<ObservedTable> => {
      if (lines.length === 0) return before
      const stamp = await write(lines, commentIn(before.stamp))
      const chains = new Set([...before.chains, ...chainsIn(diffElements(before.elements, elements))])
      return { ...before, elements, stamp, chains }
    },
  }
}

/**
 * Detects outside changes in `nft monitor`, which prints a transaction line by line and ends it with the generation
 * number. `isUnread` means that the change came between creating the table and stamping its digest, so the digest may
 * wrongly include it.
 */
export function createChangeDetector(table: string, onForeign: (isUnread: boolean) => void): Table['onMonitorLine'] {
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

/** Resolves with the commands that were needed. */
export async function removeTable(table: string): Promise<string[]> {
  const tables = await runNftOrThrow(['list', 'tables', 'ip'])
  if (!tables.split('\n').includes(`table ${table}`)) return []
  await runNftOrThrow(['delete', 'table', ...table.split(' ')])
  return [`delete table ${table}`]
}

async function observeTable(own: Ranges): Promise<ObservedTable> {
  const shown = await listTable()
  if (shown === '') return NOTHING
  const listing = readListing(shown)
  return { ...listing, isUpToDate: commentIn(listing.stamp) === commentOf(own, listing) }
}

/** Empty if the table does not exist. */
async function listTable(): Promise<string> {
  const { code, stdout } = await runNft(['list', 'table', ...TABLE.split(' ')], OPTIONS)
  return code === 0 ? stdout : ''
}

async function readStamp(): Promise<string | undefined> {
  const { stdout } = await runNft(['list', 'set', ...TABLE.split(' '), 'stamp'])
  return /elements = \{ ([^{}\n]*) \}/.exec(stdout)?.[1]
}

function commentOf(own: Ranges, { digest }: Pick<Listing, 'digest'>): string {
  return `${digestOf(tableText(own, 1))} ${digest}`
}

function commentIn(stamp: string | undefined): string {
  return /comment "(.*)"/.exec(stamp ?? '')?.[1] ?? ''
}

/** The chains that new elements refer to. */
function chainsIn({ added }: ElementChanges): Set<string> {
  return new Set(added.flatMap(([, value]) => (value.startsWith('goto ') ? [value.slice(5)] : [])))
}

/** The largest endpoint count among the new frontends; at least 1. */
function maxEndpoints(changes: ElementChanges): number {
  return Math.max(1, ...[...chainsIn(changes)].map((name) => Number(/\d+/.exec(name)?.[0])))
}

/** Grows in powers of two, so that the table is rarely recreated. */
function chainCapacity(changes: ElementChanges): number {
  return Math.max(MIN_CHAIN_CAPACITY, 2 ** Math.ceil(Math.log2(maxEndpoints(changes))))
}

function missingChains(changes: ElementChanges, there: ReadonlySet<string>): string[] {
  return [...chainsIn(changes)].flatMap((name) => {
    const rules = there.has(name) ? undefined : affinityRules(name)
    return rules ? [`add chain ${TABLE} ${name}`, ...rules.map((rule) => `add rule ${TABLE} ${name} ${rule}`)] : []
  })
}
