/** Generates a week of the timeline in a running server's store. */
import type { Registry } from '../../../api-server/registry/registry.ts'
import { DAY_MS, findScope, markStart, type StoredEntry, toTime } from '../../../api-server/timeline/pages.ts'
import { saveEntries } from '../../../api-server/timeline/retention.ts'
import type { ObjectRef } from '../../../lib/domain/diagnosis/report.ts'

const DAYS = 7
const PROBLEM_MS = 90_000

/** Gives each object one deployment and one problem a day. Their namespaces must exist. */
export async function generateTimelineWeek(registry: Registry, objects: readonly ObjectRef[]): Promise<void> {
  const firstMs = Date.now() - DAYS * DAY_MS - PROBLEM_MS
  await markStart(registry.store, firstMs)
  const byScope = new Map<string, StoredEntry[]>()
  for (const [index, object] of objects.entries()) {
    const scope = findScope(registry, object.namespace)
    const entries = byScope.get(scope) ?? []
    for (let day = 0; day < DAYS; day++)
      entries.push(...generateEntries(object, firstMs + (day + index / objects.length) * DAY_MS))
    byScope.set(scope, entries)
  }
  for (const [scope, entries] of byScope) await saveEntries(registry.store, scope, entries)
}

function generateEntries(object: ObjectRef, timeMs: number): StoredEntry[] {
  const start = toTime(timeMs)
  const tag = Math.round(timeMs).toString(36)
  const cause = `pod/${object.name}-${tag}: container app exited with code 1, and has restarted 3 times`
  const problem = { reason: 'CrashLoopBackOff', summary: 'has 1 of 2 pods available', cause, quotes: { kind: 'Pod' } }
  const deployment = { reason: 'Deployed', summary: `was deployed with the image app:${tag}`, user: 'ci' }
  const end = toTime(timeMs + PROBLEM_MS)
  return [
    { id: `deployment ${tag}`, type: 'Deployment', object, start, end: start, ...deployment },
    { id: `problem ${tag}`, type: 'Problem', object, start, end, ...problem, forTenants: problem },
  ]
}
