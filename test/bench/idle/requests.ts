/** Sums the request and watch counters of all servers. */
import { join } from 'node:path'
import { callText } from '../flotilla/call.ts'
import { targetOf } from '../flotilla/running.ts'
import { type InstalledFleet, SERVERS } from './fleet.ts'

export interface ApiCounts {
  readonly seconds: number
  /** By verb and resource, such as `PATCH leases`. */
  readonly requests: ReadonlyMap<string, number>
  /** Includes bookmarks. */
  readonly watchEvents: number
  readonly openWatches: number
}

export async function readApiCounts({ dataDir, hosts }: InstalledFleet): Promise<ApiCounts> {
  const target = await targetOf(join(dataDir, 'kubeconfig'))
  const servers = hosts.slice(0, SERVERS.length)
  const pages = await Promise.all(
    servers.map(({ address }) => callText({ ...target, host: address }, 'GET', '/metrics')),
  )
  const requests = new Map<string, number>()
  let watchEvents = 0
  let openWatches = 0
  for (const line of pages.flatMap((page) => page.split('\n'))) {
    const value = Number(line.slice(line.lastIndexOf(' ')))
    if (line.startsWith('apiserver_watch_events_total')) watchEvents += value
    if (line.startsWith('apiserver_longrunning_requests')) openWatches += value
    if (line.startsWith('apiserver_request_total{')) {
      const name = describeRequest(line)
      requests.set(name, (requests.get(name) ?? 0) + value)
    }
  }
  return { seconds: performance.now() / 1_000, requests, watchEvents, openWatches }
}

function describeRequest(line: string): string {
  const label = (name: string): string => new RegExp(`[{,]${name}="([^"]*)"`).exec(line)?.[1] ?? ''
  const path = [label('resource'), label('subresource')].filter(Boolean).join('/')
  return `${label('verb').toUpperCase()} ${path || 'other paths'}`
}

/** The requests between two readings, most frequent first. */
export function listRequests(before: ApiCounts, after: ApiCounts): { name: string; count: number }[] {
  return [...after.requests]
    .map(([name, total]) => ({ name, count: total - (before.requests.get(name) ?? 0) }))
    .filter(({ count }) => count > 0)
    .sort((one, other) => other.count - one.count)
}
