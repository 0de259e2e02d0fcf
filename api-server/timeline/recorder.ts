/** The control loop that records problems. The open ones are in the store, so any server can continue them. */
import type { Logger } from 'pino'
import { EndpointSlice, Namespace, Pod } from '../../crds/index.ts'
import { Ingress } from '../../crds/kubernetes/network.ts'
import type { Result } from '../../lib/controller/controller.ts'
import { formatRef, isStoreOutage } from '../../lib/domain/diagnosis/report.ts'
import { sleep, systemClock } from '../../lib/time/clock.ts'
import type { DiagnosisService } from '../diagnosis/diagnosis-service.ts'
import { runReconciler } from '../registry/reconciler.ts'
import type { Registry } from '../registry/registry.ts'
import { attributeToCronJobs, listFindings, OnsetTracker, SERVING_KINDS } from './findings.ts'
import { findScope, listPages, markStart, namespaceOf, OPEN, type Page, type StoredEntry, writePage } from './pages.ts'
import { type DatedFinding, isSameProblem, planProblems } from './plan.ts'
import { RebootOutages } from './reboot-outages.ts'
import { prune, readEntries, saveEntries } from './retention.ts'
import { tenantPermissions } from './visibility.ts'

export interface RecorderDeps {
  readonly registry: Registry
  readonly diagnosis: DiagnosisService
  readonly log: Logger
}

/** Grace periods end without any change, so the recorder also polls. */
const POLL = { idleMs: 30_000, unsettledMs: 5_000 }
/** The rest after a pass is a multiple of its duration, which limits the CPU time in a busy fleet. */
const REST = { factor: 30, maxMs: 10_000 }
const DEBOUNCE_MS = 1_000
const TAKEOVER_MS = 60_000
const PRUNE_EVERY_MS = 3_600_000
/** A problem can become visible to tenants later than to administrators. */
const TENANT_DELAY_MS = 20 * 60_000

export async function runRecorder(deps: RecorderDeps, isRecording: () => boolean, signal: AbortSignal): Promise<void> {
  const { registry, log } = deps
  let tracker: OnsetTracker | undefined
  const reboots = new RebootOutages(registry)
  let pruneAtMs = 0
  const reconcile = async (): Promise<Result> => {
    if (!isRecording()) {
      tracker = undefined
      return { requeueAfterMs: POLL.idleMs }
    }
    tracker ??= new OnsetTracker(registry, Date.now() - TAKEOVER_MS)
    if (performance.now() >= pruneAtMs) {
      await prune(registry.store, Date.now())
      await markStart(registry.store, Date.now())
      pruneAtMs = performance.now() + PRUNE_EVERY_MS
    }
    const startMs = performance.now()
    const isSettled = await recordProblems(deps, tracker)
    await reboots.record(Date.now())
    await sleep(systemClock, Math.min((performance.now() - startMs) * REST.factor, REST.maxMs), signal)
    return { requeueAfterMs: isSettled ? POLL.idleMs : POLL.unsettledMs }
  }
  const subscribe = (deliver: () => void): void => {
    for (const kind of [...SERVING_KINDS, Pod, EndpointSlice, Ingress])
      registry.feed.cache(kind).watchers.add({ deliver }, undefined)
  }
  await runReconciler({ name: 'timeline-problems', log, subscribe, debounceMs: DEBOUNCE_MS, reconcile }, signal)
}

/** Runs one pass, and resolves to whether the next can wait. */
export async function recordProblems(deps: RecorderDeps, tracker: OnsetTracker): Promise<boolean> {
  const { registry, diagnosis } = deps
  const { store } = registry
  const { revision } = registry.feed
  const nowMs = Date.now()
  const report = await diagnosis.fleet({ canRead: () => true, canSeeServers: true })
  if (report.problems.some(isStoreOutage)) {
    tracker.storeOutageMs = nowMs
    return false
  }
  const scopes = new Map<string, { readonly page: Page; readonly findings: DatedFinding[] }>()
  for (const page of await listPages(store, OPEN)) scopes.set(page.scope, { page, findings: [] })
  for (const finding of tracker.observe(report, nowMs)) {
    const scope = findScope(registry, finding.object.namespace)
    if (!scopes.has(scope)) scopes.set(scope, { page: { section: OPEN, scope }, findings: [] })
    scopes.get(scope)?.findings.push(finding)
  }
  for (const [scope, { page, findings }] of scopes) {
    const name = namespaceOf(scope)
    const { open, finished } = planProblems(readEntries(page), findings, nowMs, (entry) =>
      tracker.findRecoveryMs(entry, nowMs),
    )
    const described = name === undefined ? open : await describeForTenants(deps, name, open, nowMs)
    // The findings may be those of an earlier namespace with this name.
    const namespace = name && registry.find({ kind: Namespace, namespace: undefined, name })
    if (namespace && namespace.version > revision) continue
    await saveEntries(store, scope, finished)
    await writePage(store, page, described)
  }
  return report.progressing.length === 0 && !report.problems.some(({ isDown }) => isDown)
}

/** Repeats the diagnosis with a tenant's permissions, because a finished message cannot be filtered. */
async function describeForTenants(
  { registry, diagnosis }: RecorderDeps,
  namespace: string,
  entries: readonly StoredEntry[],
  nowMs: number,
): Promise<readonly StoredEntry[]> {
  const isDue = ({ type, forTenants, reason, start, end }: StoredEntry): boolean =>
    type === 'Problem' &&
    !end &&
    !isSameProblem(forTenants?.reason ?? '', reason) &&
    nowMs - Date.parse(start) < TENANT_DELAY_MS
  if (!entries.some(isDue)) return entries
  const report = await diagnosis.fleet(tenantPermissions(namespace))
  if (report.problems.some(isStoreOutage)) throw new Error('the store is unavailable')
  const findings = attributeToCronJobs(registry, listFindings(report))
  return entries.map((entry) => {
    if (!isDue(entry)) return entry
    const own = findings.filter(({ object }) => formatRef(object) === formatRef(entry.object))
    const same = own.find(({ description }) => isSameProblem(description.reason, entry.reason))
    // A trace that ends at a hidden object has another reason.
    const finding = same ?? own.find(({ isAdvisory }) => !isAdvisory)
    const isNew = finding && finding.description.reason !== entry.forTenants?.reason
    return isNew ? { ...entry, forTenants: finding.description } : entry
  })
}
