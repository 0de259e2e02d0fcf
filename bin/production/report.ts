/** `flotilla status --production`. */
import { groupBy } from '../../lib/util/group-by.ts'
import { printable } from '../../lib/util/printable.ts'
import type { Session } from '../cli/client/session.ts'
import { checkFormat } from '../cli/status/assessment-text.ts'
import type { ProductionOptions } from '../cli/status/commands.ts'
import type { Paint } from '../cli/terminal/output.ts'
import { ITEMS, type ItemResult, judgeChecklist, listNeededFacts, parseSkips, worstState } from './checklist.ts'
import type { Finding } from './item.ts'
import { observe } from './observe.ts'

const EXIT_CODES = { passed: 0, failed: 1, unknown: 3 }
const TONES = { passed: 'good', failed: 'bad', unknown: 'warn', skipped: 'dim' } as const
const INDENT = ' '.repeat('unknown  '.length)
const ID_WIDTH = Math.max(...ITEMS.map(({ id }) => id.length))
/** Two commands with such a word may be about different subjects, although their text is the same. */
const SUBJECT_PLACEHOLDER = /\b(HOST|MACHINE|VOLUME|FILE)\b/

/** Resolves with the exit code. */
export async function printChecklist(session: Session, options: ProductionOptions): Promise<number> {
  const { out } = session
  checkFormat(options.output)
  const skips = parseSkips(options.skip ?? [])
  const items = judgeChecklist(await observe(session, listNeededFacts(skips)), skips)
  const state = worstState(items)
  if (options.output === 'json') await out.json({ state, items })
  else await out.line([...formatItems(items, out.paint), '', ...formatSummary(items, options)].join('\n'))
  return options.check ? Number(state !== 'passed') : EXIT_CODES[state]
}

/** Prints each command under the first finding that it fixes. */
export function formatItems(items: readonly ItemResult[], paint: Paint): string[] {
  const printedUnder = new Map<string, string>()
  const formatCommand = (command: string, id: string): string => {
    const earlierId = printedUnder.get(command)
    if (earlierId) return paint('dim', `see the command under "${earlierId}"`)
    if (!SUBJECT_PLACEHOLDER.test(command)) printedUnder.set(command, id)
    return paint('bold', printable(command))
  }
  return items.flatMap((item) => formatItem(item, paint, (command) => formatCommand(command, item.id)))
}

/** Subjects with the same finding share a line. */
function formatItem(
  { id, title, state, findings }: ItemResult,
  paint: Paint,
  formatCommand: (command: string) => string,
): string[] {
  const heading = `${paint(TONES[state], state.padEnd(INDENT.length))}${id.padEnd(ID_WIDTH)}  ${title}`
  const describe = (finding: Finding): string =>
    finding.state === state ? finding.message : `${finding.message} (${finding.state})`
  const details = [...groupBy(findings, describe)].flatMap(([message, group]) => {
    const subjects = group.flatMap(({ subject }) => subject ?? []).join(', ')
    const commands = [...new Set(group.flatMap((finding) => finding.commands))]
    return [
      printable(subjects ? `${subjects}: ${message}` : message),
      ...new Set(commands.map((command) => `  ${formatCommand(command)}`)),
    ]
  })
  return [heading, ...details.map((line) => INDENT + line)]
}

function mayRestartWorkloads({ id, state }: ItemResult): boolean {
  return state === 'failed' && (id === 'requests' || id === 'probes')
}

function formatSummary(items: readonly ItemResult[], { kubeconfig, dataDir }: ProductionOptions): string[] {
  const byState = groupBy(items, ({ state }): string => state)
  const lines = [
    Object.keys(TONES)
      .map((state) => `${byState.get(state)?.length ?? 0} ${state}`)
      .join(', '),
  ]
  if (byState.has('failed')) {
    lines.push('Replace the words in capitals. To accept a risk, add --skip ID or --skip ID:SUBJECT.')
    if (items.some(mayRestartWorkloads))
      lines.push('New requests or probes restart an application, which can interrupt one that has a single replica.')
    if (kubeconfig) lines.push(`Run the commands as "flotilla --kubeconfig ${kubeconfig} …".`)
    else if (dataDir) lines.push(`Run the commands as "flotilla --data-dir ${dataDir} …".`)
  }
  return [...lines, 'Check the remaining items yourself: see docs/operations/production-checklist.md in the manual.']
}
