/** Judges the items of the production checklist. Pure. */
import type { FactName, Facts, Observations } from './facts.ts'
import { type Finding, type Item, unknown } from './item.ts'
import { APPLICATION_ITEMS } from './items/applications.ts'
import { AVAILABILITY_ITEMS } from './items/availability.ts'
import { BACKUP_ITEMS } from './items/backups.ts'
import { HOST_ITEMS } from './items/hosts.ts'
import { MAINTENANCE_ITEMS } from './items/maintenance.ts'
import { SECURITY_ITEMS } from './items/security.ts'
import { combineRemedies } from './remedies.ts'

export interface ItemResult extends Pick<Item, 'id' | 'title'> {
  readonly state: 'passed' | 'failed' | 'unknown' | 'skipped'
  readonly findings: readonly Finding<string>[]
}

/** Each is `ID` or `ID:SUBJECT`. */
export type Skips = ReadonlySet<string>

export const ITEMS: readonly Item[] = [
  ...HOST_ITEMS,
  ...AVAILABILITY_ITEMS,
  ...APPLICATION_ITEMS,
  ...BACKUP_ITEMS,
  ...SECURITY_ITEMS,
  ...MAINTENANCE_ITEMS,
]

/** Takes comma-separated lists. Throws if an ID does not exist. */
export function parseSkips(lists: readonly string[]): Skips {
  const skips = lists
    .flatMap((list) => list.split(','))
    .map((skip) => skip.trim())
    .filter(Boolean)
  const ids = ITEMS.map(({ id }) => id)
  for (const skip of skips) {
    const [id = ''] = skip.split(':')
    if (!ids.includes(id)) throw new Error(`--skip: there is no item "${id}"; the items are ${ids.join(', ')}`)
  }
  return new Set(skips)
}

export function listNeededFacts(skips: Skips): FactName[] {
  return ITEMS.filter(({ id }) => !skips.has(id)).flatMap(({ needs }) => needs)
}

export function judgeChecklist(observations: Observations, skips: Skips): ItemResult[] {
  const judged = ITEMS.map((item) => {
    const findings = skips.has(item.id) ? [] : judgeItem(item, observations)
    return { item, findings: findings.map((finding) => applySkips(item.id, finding, skips)) }
  })
  const toCommand = combineRemedies(judged.flatMap(({ findings }) => findings).flatMap(({ commands }) => commands))
  return judged.map(({ item: { id, title }, findings }) => ({
    id,
    title,
    state: skips.has(id) ? 'skipped' : worstState(findings),
    findings: findings.map((finding) => ({ ...finding, commands: [...new Set(finding.commands.map(toCommand))] })),
  }))
}

function applySkips(itemId: string, finding: Finding, skips: Skips): Finding {
  const isSkipped = (id: string): boolean => skips.has(id) || skips.has(`${id}:${finding.subject}`)
  if (isSkipped(itemId)) return { ...finding, state: 'skipped', commands: [] }
  const commands = finding.commands.filter(
    (remedy) => typeof remedy === 'string' || !isSkipped(remedy.anticipates ?? itemId),
  )
  return { ...finding, commands }
}

export function worstState(parts: readonly (Finding | ItemResult)[]): 'passed' | 'failed' | 'unknown' {
  if (parts.some(({ state }) => state === 'failed')) return 'failed'
  return parts.some(({ state }) => state === 'unknown') ? 'unknown' : 'passed'
}

function judgeItem({ needs, judge }: Item, observations: Observations): readonly Finding[] {
  const facts: Partial<Record<FactName, unknown>> = {}
  for (const name of needs) {
    const observed = observations[name] ?? { error: `${name} was not read` }
    if ('error' in observed) return [unknown(observed.error)]
    facts[name] = observed.value
  }
  return judge(facts as Facts)
}
