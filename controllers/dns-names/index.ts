/**
 * The dns-name controller points the A records of each DNSName at the healthy Ingress proxies. It owns the status and
 * the finalizer of DNSNames. It contacts a provider when the wanted addresses change, and periodically to repair drift.
 */
import { DNSName } from '../../crds/dns/dns-name.ts'
import type { Machine } from '../../crds/machine/machine.ts'
import { ignoreApiError } from '../../lib/client/api-error.ts'
import { distinctChanges, type Informer } from '../../lib/client/informer.ts'
import {
  type ControllerDeps,
  createController,
  createTrigger,
  DONE,
  type Reconcile,
} from '../../lib/controller/controller.ts'
import { group, type Runnable } from '../../lib/controller/runnable.ts'
import { RateLimitError } from '../../lib/domain/dns/provider.ts'
import { aborted, type Clock, systemClock } from '../../lib/time/clock.ts'
import type { LeaseVerdict } from '../machine-lifecycle/plan.ts'
import { chooseAddresses, type Fleet, readProxyState } from './addresses.ts'
import { PROVIDER_TIMEOUT_MS, releaseName, type SyncDeps, syncName } from './sync.ts'

export interface DnsNamesOptions extends ControllerDeps, Pick<SyncDeps, 'client' | 'awaitLeadership'> {
  readonly dnsNames: Pick<Informer<DNSName>, 'get' | 'list' | 'subscribe'>
  readonly machines: Pick<Informer<Machine>, 'get' | 'list' | 'subscribe'>
  readonly leaseVerdict: () => LeaseVerdict
}

const RESYNC_MS = 60_000
/** More names stretch the interval, which leaves most of Cloudflare's rate limit for a failover. */
const NAMES_PER_RESYNC = 10
const RETRY = { firstMs: 1_000, maxMs: 30_000 }
/** How often a provisional choice is evaluated again. This sends no request. */
const RECHECK_MS = 1_000
const WORKERS = 8

/** The last attempt to sync a name. */
interface Attempt {
  /** A change of these starts the next attempt early. */
  readonly inputs: string
  readonly nextAtMs: number
  readonly failures: number
  readonly isRateLimited: boolean
}

/** Must be started by the leader, after the Machines have synced. */
export function createDnsNames(options: DnsNamesOptions): Runnable {
  const { dnsNames, machines, events, log, clock = systemClock } = options
  const proxyChanges = distinctChanges(machines, readProxyState)
  const startedAtMs = clock.monotonicMs()
  const changedAtMs = new Map<string, number>()
  const stabilityTracker: Runnable = {
    name: 'proxy stability',
    start: async (signal) => {
      const unsubscribe = proxyChanges.subscribe((machine) => {
        if (machines.get(machine)) changedAtMs.set(machine, clock.monotonicMs())
        else changedAtMs.delete(machine)
      })
      await aborted(signal)
      unsubscribe()
    },
  }
  const observeFleet = (): Fleet => {
    const nowMs = clock.monotonicMs()
    const stableForMs = (machine: string): number => nowMs - (changedAtMs.get(machine) ?? startedAtMs)
    return { machines: machines.list(), verdict: options.leaseVerdict(), stableForMs }
  }
  const controller = createController({
    name: 'dns-name',
    reconcile: createReconcile({ ...options, clock, observeFleet }),
    workers: WORKERS,
    timeoutMs: 2 * PROVIDER_TIMEOUT_MS,
    warnings: { events, objectOf: dnsNames.get },
    log,
    clock,
  })
  const trigger = createTrigger('dns-name trigger', [dnsNames, proxyChanges], () => {
    for (const { metadata } of dnsNames.list()) controller.enqueue(metadata.name)
  })
  return group('dns-names', [stabilityTracker, controller, trigger])
}

type Deps = SyncDeps & { readonly dnsNames: Pick<Informer<DNSName>, 'get' | 'list'> }

export function createReconcile(deps: Deps): Reconcile {
  const { client, dnsNames, clock, observeFleet } = deps
  const attempts = new Map<string, Attempt>()
  return async ({ name: host }, { signal }) => {
    const cached = dnsNames.get(host)
    if (cached === undefined || cached.metadata.deletionTimestamp) {
      attempts.delete(host)
      if (cached) await releaseName(deps, cached, signal)
      return DONE
    }
    const published = cached.status?.addresses ?? []
    const { addresses, isProvisional } = chooseAddresses(cached, published, observeFleet())
    const inputs = JSON.stringify([cached.metadata.uid, cached.metadata.generation, published, addresses])
    let attempt = attempts.get(host)
    if (attempt === undefined || isDue(attempt, inputs, clock)) {
      // The cache may lack the last status. The request also holds back a process that may no longer be the leader.
      const name = await client.get(DNSName, host, { signal }).catch(ignoreApiError(404))
      if (name === undefined || name.metadata.deletionTimestamp) return DONE
      // If the status cannot be written, the retry must sync again whatever its inputs are.
      attempts.delete(host)
      const failure = await syncName(deps, name, signal)
      attempt = { inputs, ...scheduleNext(deps, failure, attempt) }
      attempts.set(host, attempt)
    }
    return { requeueAfterMs: isProvisional ? RECHECK_MS : Math.max(1, attempt.nextAtMs - clock.monotonicMs()) }
  }
}

function isDue(last: Attempt, inputs: string, clock: Clock): boolean {
  return clock.monotonicMs() >= last.nextAtMs || (inputs !== last.inputs && !last.isRateLimited)
}

function scheduleNext({ clock, dnsNames }: Deps, failure: unknown, last: Attempt | undefined): Omit<Attempt, 'inputs'> {
  const nowMs = clock.monotonicMs()
  if (failure === undefined) {
    const intervalMs = RESYNC_MS * Math.ceil(dnsNames.list().length / NAMES_PER_RESYNC)
    return { nextAtMs: nowMs + intervalMs, failures: 0, isRateLimited: false }
  }
  const earlierFailures = last?.failures ?? 0
  const backoffMs = Math.min(RETRY.firstMs * 2 ** earlierFailures, RETRY.maxMs)
  const isRateLimited = failure instanceof RateLimitError
  const requestedMs = isRateLimited ? failure.retryAtMs - clock.now().getTime() : 0
  return { nextAtMs: nowMs + Math.max(backoffMs, requestedMs), failures: earlierFailures + 1, isRateLimited }
}
