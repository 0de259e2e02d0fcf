/** Starts this server's usage history. See docs/design/diagnosis.md. */

import { join } from 'node:path'
import type { Logger } from 'pino'
import { Machine } from '../../crds/index.ts'
import { settlesWithin } from '../../lib/async/settles-within.ts'
import { STATS_USAGE } from '../../lib/domain/agent-api/stats-usage.ts'
import { UsageStore } from '../../lib/domain/usage/store.ts'
import { scaledTimeout } from '../../lib/time/timeouts.ts'
import { listPublishedServers } from '../reconcilers/endpoint-reconciler.ts'
import { startInBackground } from '../registry/reconciler.ts'
import type { Registry } from '../registry/registry.ts'
import type { Backends } from '../running-backends.ts'
import type { Cleanup } from '../running-registry.ts'
import { type CollectorDeps, type Peers, runCollector } from './collector.ts'
import { UsageHistory } from './history.ts'
import { connectPeer } from './peers.ts'

/** Within the data directory, which an agent may share. */
export const USAGE_DIRECTORY = 'fleet-usage'
const TIMEOUT_MS = 5_000

interface UsageDeps extends Pick<Backends, 'proxy' | 'reverseTunnels' | 'clientTls'> {
  readonly registry: Registry
  readonly dataDir: string
  readonly log: Logger
}

export function startUsageHistory(deps: UsageDeps, cleanups: Cleanup[]): UsageHistory {
  const { registry, proxy, reverseTunnels, clientTls, dataDir, log } = deps
  const store = new UsageStore(join(dataDir, USAGE_DIRECTORY), log)
  const collector: CollectorDeps = {
    store,
    log,
    missingHours: new Map(),
    listMachines: () =>
      [...registry.feed.cache(Machine).entries.from('', '')]
        .map(({ name }) => name)
        .filter((name) => reverseTunnels.has(name) || reverseTunnels.direct.has(name)),
    fetchHour: (machine, hour, signal) =>
      proxy.getJson(machine, `${STATS_USAGE}?hour=${hour}`, scaledTimeout(TIMEOUT_MS), signal),
  }
  const peers: Peers = {
    list: () => {
      // The list includes this server, whose blocks never differ.
      const urls = listPublishedServers(registry).map(({ url }) => url)
      return urls.length > 1 ? urls : []
    },
    connect: (url) => connectPeer(url, clientTls(), scaledTimeout(TIMEOUT_MS)),
  }
  const stop = startInBackground((signal) => runCollector(collector, peers, signal))
  // A disk that hangs must not block the shutdown. The unsaved points are copied again after the restart.
  cleanups.push(() => settlesWithin(stop(), scaledTimeout(TIMEOUT_MS)).then(() => undefined))
  return new UsageHistory(registry, store, collector.missingHours)
}
