/** Judges the items of the production checklist. Pure. */
import type { FactName, Facts, Observations } from './facts.ts'
import { type Finding, type Item, unknown } from './item.ts'
import { APPLICATION_ITEMS } from './items/applications.ts'
import { AVAILABILITY_ITEMS } from './items/availability.ts'
import { BACKUP_ITEMS } from './items/backups.ts'
import { HOST_ITEMS } from './items/hosts.ts'
import { MAINTENANCE_ITEMS } from './items/maintenance.ts'
import { SECURITY_ITEMS } from './items/security.ts'

export interface ItemResult extends Pick<Item, 'id' | 'title'> {
  readonly state: 'passed' | 'failed' | 'unknown' | 'skipped'
  readonly findings: readonly Finding[]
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
  return ITEMS.map((item) => {
    const { id, title } = item
    if (skips.has(id)) return { id, title, state: 'skipped', findings: [] }
    const findings = judgeItem(item, observations).map(
      (finding): Finding =>
        skips.has(`${id}:${finding.subject}`) ? { ...finding, state: 'skipped', commands: [] } : finding,
    )
    return { id, title, state: worstState(findings), findings }
  })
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
