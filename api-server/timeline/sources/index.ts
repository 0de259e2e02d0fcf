/** Adds to the timeline what the diagnosis does not report: deployments, single failures, reboots and failovers. */
import { randomUUID } from 'node:crypto'
import type { Logger } from 'pino'
import { Namespace } from '../../../crds/index.ts'
import type { ApiObject, Author, Kind } from '../../../crds/kind/kind.ts'
import { Ingress } from '../../../crds/kubernetes/network.ts'
import { MINUTE_MS } from '../../../lib/domain/usage/points.ts'
import { sleep, systemClock } from '../../../lib/time/clock.ts'
import type { Change } from '../../registry/changes.ts'
import { objectOf, parseShared } from '../../registry/entry.ts'
import { timestamp } from '../../registry/prepare.ts'
import { startInBackground } from '../../registry/reconciler.ts'
import type { Registry } from '../../registry/registry.ts'
import { createRelatedLookup } from '../../registry/related-objects.ts'
import type { UserEventRecorder } from '../../user-events/index.ts'
import type { NewEntry, TimelineSink } from '../source.ts'
import { CONFIGURATION_KINDS, detectConfigurationChange } from './configuration.ts'
import { failedJobs, podCrashes, unitCrashes } from './crashes.ts'
import { detectDeployment, isNewRevision } from './deployments.ts'
import { type Detector, type Finding, findWorkload, toRef, WORKLOADS } from './detector.ts'
import { type BurstDeps, BurstFinder } from './error-bursts.ts'
import {
  dnsWithdrawals,
  evictedPods,
  evictedUnits,
  newLeaders,
  newPrimaries,
  placedUnits,
  startedPods,
} from './failovers.ts'
import { createSessionDetector, isolationChanges } from './isolation.ts'
import { machineChanges } from './machines.ts'
import { RecentEntries } from './recent-entries.ts'
import { failedRollouts } from './rollouts.ts'

interface SourceDeps extends Pick<BurstDeps, 'usage'> {
  readonly registry: Registry
  readonly userEvents: Pick<UserEventRecorder, 'onUnitRestart'>
  readonly sink: TimelineSink
  readonly log: Logger
}

const DETECTORS: readonly Detector[] = [
  podCrashes,
  unitCrashes,
  failedJobs,
  failedRollouts,
  machineChanges,
  isolationChanges,
  newPrimaries,
  evictedPods,
  evictedUnits,
  startedPods,
  placedUnits,
  dnsWithdrawals,
  newLeaders,
]
const FLUSH_INTERVAL_MS = 5_000
/** By this time within a minute, the server has collected the previous minute's usage. */
const POLL_OFFSET_MS = 10_000

/** Call it before the server listens, or its own host's reboot may be missed. Returns a function that stops it. */
export function startSources(deps: SourceDeps): () => Promise<void> {
  return startInBackground((signal) => runSources(deps, signal))
}

async function runSources(deps: SourceDeps, signal: AbortSignal): Promise<void> {
  const recent = new RecentEntries(deps.sink)
  const watches = watchChanges(deps, recent)
  deps.userEvents.onUnitRestart((author, unit) => recordUnitRestart(deps, author, unit))
  const polling = pollErrorBursts(deps, signal)
  while (await sleep(systemClock, FLUSH_INTERVAL_MS, signal)) recent.flush(systemClock.monotonicMs())
  for (const stop of watches) stop()
  await polling
}

/** Returns the functions that stop the watches. */
function watchChanges({ registry, log }: SourceDeps, recent: RecentEntries): (() => void)[] {
  const record = async ({ entry, previous, version }: Change, detect: () => Finding[] | Promise<Finding[]>) => {
    try {
      const namespaceUid = findNamespaceUid(registry, (entry ?? previous)?.namespace)
      // Lets the feed apply the rest of the transaction, which includes the object's history.
      await Promise.resolve()
      for (const [index, finding] of (await detect()).entries()) {
        const id = `${version} ${finding.reason} ${index}`
        recent.add(toEntry(id, finding, namespaceUid), systemClock.monotonicMs())
      }
    } catch (error) {
      log.warn({ err: error }, 'failed to add a change to the timeline')
    }
  }
  const watch = (kind: Kind, deliver: (change: Change) => void): (() => void) =>
    registry.feed.cache(kind).watchers.add({ deliver }, undefined)
  const deployments = WORKLOADS.map((kind) =>
    watch(kind, (change) => {
      if (isNewRevision(change)) void record(change, () => detectDeployment(registry, kind, change))
    }),
  )
  const edits = CONFIGURATION_KINDS.map((kind) =>
    watch(kind, (change) => {
      const isEditOrDeletion = change.previous !== undefined && isNewRevision(change)
      if (isEditOrDeletion) void record(change, () => detectConfigurationChange(registry, kind, change))
    }),
  )
  const detectors: readonly Detector[] = [...DETECTORS, createSessionDetector(registry)]
  const updates = detectors.map(({ kind, isRelevant, detect }) =>
    watch(kind, (change) => {
      const { previous, entry } = change
      if (!previous || !entry || !isRelevant(previous, entry)) return
      const related = createRelatedLookup(registry, entry.namespace)
      void record(change, () => detect(objectOf(previous), parseShared(entry), related))
    }),
  )
  return [...deployments, ...edits, ...updates]
}

/** The restart changes no spec, so only the server that handled the request knows of it. */
function recordUnitRestart({ registry, sink }: SourceDeps, { user }: Author, unit: ApiObject): void {
  const workload = findWorkload(unit, createRelatedLookup(registry, undefined))
  const summary = workload === unit ? 'was restarted' : `had its instance ${unit.metadata.name} restarted`
  sink.add(toEntry(randomUUID(), { type: 'Deployment', object: toRef(workload), reason: 'Restarted', summary, user }))
}

async function pollErrorBursts({ registry, usage, sink, log }: SourceDeps, signal: AbortSignal): Promise<void> {
  const finder = new BurstFinder({ usage, findNamespaceUid: (name) => findNamespaceUid(registry, name) })
  while (await sleep(systemClock, MINUTE_MS - ((Date.now() - POLL_OFFSET_MS) % MINUTE_MS), signal)) {
    if (!sink.isRecording() || registry.feed.cache(Ingress).entries.size === 0) continue
    try {
      for (const entry of await finder.poll(Date.now())) sink.add(entry)
    } catch (error) {
      log.warn({ err: error }, 'failed to check the Ingresses for errors')
    }
  }
}

/** A time that is invalid or in the future comes from a machine's wrong clock, and is replaced. */
function toEntry(id: string, { start, end, ...details }: Finding, namespaceUid?: string): NewEntry {
  const nowMs = Date.now()
  const clamp = (time = ''): string => timestamp(new Date(Math.min(Date.parse(time) || nowMs, nowMs)))
  return { id, namespaceUid, start: clamp(start), end: clamp(end ?? start), ...details }
}

function findNamespaceUid(registry: Registry, name: string | undefined): string | undefined {
  return name && createRelatedLookup(registry, undefined).find(Namespace, name)?.metadata.uid
}
