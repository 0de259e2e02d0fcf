/**
 * Reconciles the nftables table of NetworkPolicies. A change of peers updates elements. Any other change replaces the
 * table in one transaction, so that traffic is never unfiltered.
 */
import { randomInt } from 'node:crypto'
import { limiter } from '../../lib/async/limiter.ts'
import { diffElements, type Elements, formatChanges } from '../network/listing.ts'
import { POLICIES_TABLE as TABLE } from '../network/names.ts'
import { runNft, runNftOrThrow } from '../network/nft.ts'
import { chain } from '../network/rules.ts'
import { checkTransaction, createChangeDetector, removeTable, type Table } from '../network/table.ts'
import type { Rules } from './plan.ts'

export interface PolicyTable {
  /** Undefined removes the table. */
  sync(rules: Rules | undefined): Promise<void>
  /** See `Table`. */
  readonly onMonitorLine: Table['onMonitorLine']
}

interface AppliedTable {
  readonly text: string
  readonly elements: Elements
  readonly stamp: number
}

const OPTIONS = { timeoutMs: 30_000 }
const SERIALS = 2 ** 32

export function createPolicyTable(): PolicyTable {
  const serialize = limiter(1)
  /** The table's contents; undefined if unknown. */
  let written: AppliedTable | undefined
  let isNone = false
  let foreignChanges = 0
  const write = async ({ sets, chains, elements }: Rules): Promise<void> => {
    const text = tableText(sets, chains)
    const before = written?.text === text && (await hasStamp(written)) ? written : undefined
    if (before?.elements === elements) return
    const changes = formatChanges(diffElements(before?.elements ?? new Map(), elements), TABLE)
    if (before && changes.length === 0) return
    const changesBefore = foreignChanges
    written = undefined // unknown until the write succeeds
    const stamp = randomInt(SERIALS)
    const lines = [
      ...(before ? [] : [`add table ${TABLE}`, `delete table ${TABLE}`, text]),
      ...changes,
      `flush set ${TABLE} stamp`,
      `add element ${TABLE} stamp { ${stamp} }`,
      '',
    ]
    await runNftOrThrow(['-f', '-'], { ...OPTIONS, input: lines.join('\n') })
    if (foreignChanges === changesBefore) written = { text, elements, stamp }
  }
  return {
    sync: (rules) =>
      serialize(async () => {
        const wasNone = isNone
        isNone = false
        if (rules) return write(rules)
        written = undefined
        if (!wasNone) await removeTable(TABLE)
        isNone = true
      }),
    onMonitorLine: createChangeDetector(TABLE, () => {
      foreignChanges += 1
      written = undefined
    }),
  }
}

/** A dry run. Resolves with nft's error, if it rejects the rules. */
export function checkRules({ sets, chains, elements }: Rules): Promise<string | undefined> {
  const additions = formatChanges(diffElements(new Map(), elements), TABLE)
  return checkTransaction([`add table ${TABLE}`, `delete table ${TABLE}`, tableText(sets, chains), ...additions])
}

async function hasStamp({ stamp }: AppliedTable): Promise<boolean> {
  const { code } = await runNft(['get', 'element', ...TABLE.split(' '), 'stamp', `{ ${stamp} }`], OPTIONS)
  return code === 0
}

/**
 * The table without its elements. Both ends must allow a connection, and an accept ends a chain, so each direction has
 * its own.
 */
export function tableText(sets: Rules['sets'], chains: Rules['chains']): string {
  return `table ${TABLE} {
  set stamp { type mark; }
  set self { type ipv4_addr . ipv4_addr; }
  map ingress { type ipv4_addr : verdict; }
  map egress { type ipv4_addr : verdict; }
${[...sets]
  .map(([name, type]) => `  set ${name} { type ${type}; }\n`)
  .toSorted()
  .join('')}
${chain('no', ['meta l4proto tcp reject with tcp reset', 'reject'])}
${[...chains]
  .toSorted(([one], [other]) => (one < other ? -1 : 1))
  .map(([name, lines]) => chain(name, [...lines, 'goto no']))
  .join('')}
${chain('from', ['type filter hook forward priority 10; policy accept;', ...ALWAYS, 'ip saddr vmap @egress'])}
${chain('to', ['type filter hook forward priority 11; policy accept;', ...ALWAYS, 'ip daddr vmap @ingress'])}
}
`
}

const ALWAYS = ['ct state established,related accept', 'ip saddr . ip daddr @self accept']
