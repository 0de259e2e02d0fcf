/** Generates a day of the namespace `shop` for a server: a memory leak, and a deployment that is reverted. */
import { join } from 'node:path'
import type { Registry } from '../../../api-server/registry/registry.ts'
import { findScope, markStart, type StoredEntry, toTime } from '../../../api-server/timeline/pages.ts'
import { saveEntries } from '../../../api-server/timeline/retention.ts'
import { USAGE_DIRECTORY } from '../../../api-server/usage/index.ts'
import { encodeBlock } from '../../../lib/domain/usage/block.ts'
import { BlockFiles, fileOfHour } from '../../../lib/domain/usage/files.ts'
import {
  columnsOf,
  HOUR_MS,
  hourOf,
  keyOf,
  MINUTE_MS,
  MINUTES_PER_HOUR,
  resolutionOf,
  type UsagePoint,
} from '../../../lib/domain/usage/points.ts'
import { createCells, encodeSeries } from '../../../lib/domain/usage/series.ts'

const DAY_MINUTES = 1_440
const MIB = 2 ** 20
/** In minutes since the start of the day. The outage covers the middle of a chart. */
const [KILLED, DEPLOYED, REVERTED] = [430, 695, 745]
const WEB = { kind: 'Deployment', group: 'apps', namespace: 'shop', name: 'web' }

const nowMs = Date.now()
const timeMsOf = (minute: number): number => nowMs - (DAY_MINUTES - minute) * MINUTE_MS
const during = (first: number, last = first) => ({ start: toTime(timeMsOf(first)), end: toTime(timeMsOf(last)) })

export async function storeExampleTimeline(registry: Registry, cause: string): Promise<void> {
  const deployment = { type: 'Deployment', object: WEB, user: 'ci' } as const
  const leak = { type: 'Problem', object: { ...WEB, name: 'worker' }, reason: 'OOMKilled', machine: 'm2' } as const
  const outage = { type: 'Problem', object: WEB, reason: 'CrashLoopBackOff', cause, isDown: true } as const
  const entries: StoredEntry[] = [
    { id: 'leak', ...leak, ...during(KILLED), summary: 'ran out of memory' },
    { id: 'update', ...deployment, ...during(DEPLOYED - 1), reason: 'Updated', summary: 'was updated to shop/web:1.5' },
    { id: 'outage', ...outage, ...during(DEPLOYED, REVERTED), summary: 'had no available replica' },
    {
      id: 'undo',
      ...deployment,
      ...during(REVERTED),
      reason: 'RolledBack',
      summary: 'was rolled back to shop/web:1.4',
    },
  ]
  await markStart(registry.store, timeMsOf(-DAY_MINUTES))
  await saveEntries(registry.store, findScope(registry, 'shop'), entries)
}

/** The server must be stopped. */
export async function storeExampleUsage(dataDir: string, namespaceUid: string): Promise<void> {
  const files = new BlockFiles(join(dataDir, USAGE_DIRECTORY))
  for (let hour = hourOf(timeMsOf(0)); hour <= hourOf(nowMs); hour++) {
    const revision = Math.min(nowMs, (hour + 1) * HOUR_MS)
    const block = encodeBlock({ machine: 'm2', hour, revision }, generateHour(hour, namespaceUid))
    await files.replace(fileOfHour(hour), [block])
  }
}

function generateHour(hour: number, namespaceUid: string): Map<string, Buffer> {
  const firstMinute = Math.floor((hour * HOUR_MS - timeMsOf(0)) / MINUTE_MS)
  const bySubject = new Map<string, ReturnType<typeof createCells>>()
  for (let minute = 0; minute < MINUTES_PER_HOUR; minute++)
    for (const point of generatePoints(firstMinute + minute)) {
      const key = keyOf({ ...point.subject, namespaceUid })
      const cells = bySubject.get(key) ?? createCells()
      for (const [column, value] of columnsOf(point).entries())
        if (value !== undefined) cells[column * MINUTES_PER_HOUR + minute] = Math.round(value / resolutionOf(column))
      bySubject.set(key, cells)
    }
  return new Map([...bySubject].map(([key, cells]) => [key, encodeSeries(cells)]))
}

function generatePoints(minute: number): UsagePoint[] {
  const load = 1 + 0.5 * Math.cos(minute / 220) + 0.1 * Math.sin(minute * minute)
  const isDown = minute >= DEPLOYED && minute < REVERTED
  const requests = 180 * load
  const latency = [0, 0.3 - 0.1 * load, 0.55, 0.15, 0.1 * load].map((share) => share * requests)
  const workload = (name: string, cpu: number, memoryMiB: number): UsagePoint => ({
    subject: { kind: 'Deployment', name },
    cpu,
    memory: memoryMiB * MIB,
  })
  return [
    ...(isDown ? [] : [workload('web', 0.4 * load, 180 + 30 * load)]),
    workload('db', 0.2 * load, 300 + 8 * load),
    workload('worker', 0.04 + 0.02 * load, 80 + (minute < KILLED ? minute : 0)),
    { subject: { kind: 'Ingress', name: 'web' }, requests, errors: isDown ? requests : 0, latency },
    { subject: { kind: 'PersistentVolumeClaim', name: 'orders' }, diskUsed: (700 + minute / 15) * MIB },
  ]
}
