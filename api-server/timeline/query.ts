/** Answers a query from the store, one day at a time, so that every server gives the same answer and caches nothing. */
import {
  MAX_LIMIT,
  type TimelineEntry,
  type TimelineQuery,
  type TimelineReport,
} from '../../lib/domain/timeline/api.ts'
import type { Permissions } from '../diagnosis/diagnosis-service.ts'
import { forEachYielding } from '../diagnosis/object-index.ts'
import { withStoreTimeout } from '../notifications/storage.ts'
import type { Registry } from '../registry/registry.ts'
import { mergeEntries } from './merge.ts'
import { DAY_MS, dayOf, FLEET_SCOPE, findScope, identify, listPages, OPEN, readStartMs, toTime } from './pages.ts'
import { byStart, RETENTION_MS, readEntries } from './retention.ts'
import { isInterruption, Visibility } from './visibility.ts'

const DEFAULT_LIMIT = 1_000

export async function queryTimeline(
  registry: Registry,
  permissions: Permissions,
  query: TimelineQuery,
): Promise<TimelineReport> {
  const { store } = registry
  const [startMs] = await Promise.all([readStartMs(store), withStoreTimeout(() => registry.cacheSync.ensure())])
  const nowMs = Date.now()
  const sinceMs = Math.max(Date.parse(query.since), nowMs - RETENTION_MS)
  const limit = Math.min(query.limit ?? DEFAULT_LIMIT, MAX_LIMIT)
  const scopes = query.namespace === undefined ? [''] : [FLEET_SCOPE, findScope(registry, query.namespace)]
  const visibility = new Visibility(registry, permissions)
  const matches = createFilter(query, sinceMs)
  const seen = new Set<string>()
  const entries: TimelineEntry[] = []
  let omitted = 0
  for (const section of listSections(sinceMs, nowMs)) {
    const pages = await Promise.all(scopes.map((scope) => listPages(store, section, scope)))
    const visible = pages.flat().filter(({ scope }) => visibility.canSeeScope(scope))
    const oldestKept = entries.at(-limit)?.start ?? ''
    await forEachYielding(visible, (page) => {
      for (const stored of readEntries(page).filter(matches)) {
        const identity = identify(stored)
        const entry = seen.has(identity) ? undefined : visibility.present(stored)
        if (entry === undefined) continue
        // Only an entry that began before this section can be in an older one too.
        if (entry.start < section) seen.add(identity)
        if (entry.start < oldestKept) omitted++
        else entries.push(entry)
      }
    })
    omitted += entries.sort(byStart).splice(0, entries.length - limit).length
  }
  const recordedSince = toTime(Math.max(Math.min(startMs ?? nowMs, nowMs), nowMs - RETENTION_MS))
  return { entries: mergeEntries(entries, nowMs), omitted, recordedSince }
}

/** Newest first, because an entry that was extended past midnight is in two. Another clock may be a little ahead. */
function listSections(sinceMs: number, nowMs: number): string[] {
  const sections = [OPEN]
  const firstDayMs = sinceMs - (sinceMs % DAY_MS)
  for (let timeMs = nowMs + DAY_MS; timeMs >= firstDayMs; timeMs -= DAY_MS) sections.push(dayOf(timeMs))
  return sections
}

function createFilter({ until, namespace, kind, name }: TimelineQuery, sinceMs: number) {
  const first = toTime(sinceMs)
  const last = until ? toTime(Date.parse(until)) : undefined
  return (entry: TimelineEntry): boolean => {
    const { object, start, end } = entry
    if ((last && start > last) || (end && end < first)) return false
    if (last !== undefined && isAbsent(entry, sinceMs, Date.parse(last))) return false
    if (isInterruption(entry)) return true
    if (kind !== undefined && kind.toLowerCase() !== object.kind.toLowerCase()) return false
    return (namespace === undefined || namespace === object.namespace) && (name === undefined || name === object.name)
  }
}

/** Whether a pause covers the period. During the pause of an outage, the object may still have been degraded. */
function isAbsent({ pauses = [], isDown }: TimelineEntry, sinceMs: number, untilMs: number): boolean {
  return !isDown && pauses.some(({ start, end }) => Date.parse(start) <= sinceMs && untilMs <= Date.parse(end))
}
