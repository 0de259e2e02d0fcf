/** Keeps finished entries for 30 days, within limits that one namespace or object cannot use up for the others. */
import { formatRef } from '../../lib/domain/diagnosis/report.ts'
import type { Store } from '../store/store.ts'
import { DROPPED, describeGap, type Gap } from './gap.ts'
import {
  DAY_MS,
  dayOf,
  decodePage,
  deletePagesBefore,
  FLEET_SCOPE,
  getPage,
  identify,
  listPages,
  namespaceOf,
  type Page,
  type StoredEntry,
  toTime,
  writePage,
} from './pages.ts'

export const RETENTION_MS = 30 * DAY_MS
export const MAX_PAGE_ENTRIES = 500
const MAX_DAY_ENTRIES = 3_000
const MAX_WRITE_ATTEMPTS = 5

export const byStart = (a: { start: string }, b: { start: string }): number =>
  Number(a.start > b.start) - Number(a.start < b.start)

function createGap({ section, scope }: Page, reason: string): Gap & Pick<StoredEntry, 'id'> {
  return { id: `${reason} ${section}`, ...describeGap(reason, namespaceOf(scope)) }
}

/** A damaged page of a day reads as a gap. Open problems are found again. */
export function readEntries(page: Page): StoredEntry[] {
  const entries = decodePage(page)
  const startMs = Date.parse(page.section)
  if (entries || Number.isNaN(startMs)) return entries ?? []
  const period = { start: toTime(startMs), end: toTime(Math.min(startMs + DAY_MS, Date.now())) }
  return [{ ...createGap(page, 'EntriesDamaged'), ...period, cause: 'its stored entries are damaged' }]
}

/** Adds or replaces entries that have ended. */
export async function saveEntries(store: Store, scope: string, entries: readonly StoredEntry[]): Promise<void> {
  const sectionOf = ({ start, end = start }: StoredEntry): string => dayOf(Date.parse(end))
  for (const section of new Set(entries.map(sectionOf))) {
    const added = entries.filter((entry) => sectionOf(entry) === section)
    for (let attempt = 1; ; attempt++) {
      const page = await getPage(store, section, scope)
      const merged = new Map([...readEntries(page), ...added].map((entry) => [identify(entry), entry]))
      if (await writePage(store, page, trim(page, [...merged.values()], MAX_PAGE_ENTRIES))) break
      if (attempt === MAX_WRITE_ATTEMPTS) throw new Error(`other servers keep changing the timeline of ${scope}`)
    }
  }
}

/** Replaces the oldest entries of the objects that have the most with one gap. */
function trim(page: Page, entries: readonly StoredEntry[], limit: number): readonly StoredEntry[] {
  if (entries.length <= limit) return entries
  const gap = createGap(page, DROPPED)
  const counts = new Map<string, number>()
  const newestFirst = entries.filter(({ id }) => id !== gap.id).sort((a, b) => byStart(b, a))
  const ranked = newestFirst.map((entry) => {
    const object = formatRef(entry.object)
    const rank = counts.get(object) ?? 0
    counts.set(object, rank + 1)
    return { entry, rank }
  })
  ranked.sort((a, b) => a.rank - b.rank)
  const kept = new Set(ranked.slice(0, limit - 1).map(({ entry }) => entry))
  const dropped = entries.filter((entry) => !kept.has(entry))
  const times = dropped.flatMap(({ start, end = start }) => [start, end]).sort()
  const cause = 'there were too many entries, so the oldest ones of the busiest objects were dropped'
  return [{ ...gap, start: times[0] ?? '', end: times.at(-1), cause }, ...kept]
}

/** Deletes the expired days, and shortens the largest namespaces' pages of a recent day that has too many entries. */
export async function prune(store: Store, nowMs: number): Promise<void> {
  await deletePagesBefore(store, dayOf(nowMs - RETENTION_MS))
  for (const day of [dayOf(nowMs - DAY_MS), dayOf(nowMs)]) {
    const namespaced = (await listPages(store, day)).filter(({ scope }) => scope !== FLEET_SCOPE)
    const pages = namespaced.map((page) => ({ page, size: readEntries(page).length }))
    let room = MAX_DAY_ENTRIES
    for (const [index, { page, size }] of pages.sort((a, b) => a.size - b.size).entries()) {
      const share = Math.max(1, Math.floor(room / (pages.length - index)))
      if (size > share) await writePage(store, page, trim(page, readEntries(page), share))
      room -= Math.min(size, share)
    }
  }
}
