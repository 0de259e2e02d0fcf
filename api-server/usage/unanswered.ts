/** Finds the machines whose figures a report lacks, so that missing data is not mistaken for low usage. */
import { Machine, Pod } from '../../crds/index.ts'
import { findCondition } from '../../lib/controller/conditions.ts'
import { INGRESS_READY } from '../../lib/domain/ingress/class.ts'
import type { UsageQuery, UsageReport } from '../../lib/domain/usage/api.ts'
import { HOUR_MS, hourOf, MINUTE_MS } from '../../lib/domain/usage/points.ts'
import type { UsageStore } from '../../lib/domain/usage/store.ts'
import type { Registry } from '../registry/registry.ts'
import { createRelatedLookup } from '../registry/related-objects.ts'
import { selectablePaths } from '../registry/selectors.ts'

/** A point takes up to a minute to be recorded, and another to be collected. */
const MAX_LAG_MS = 2.25 * MINUTE_MS

/** By machine: the hours that this server has yet to copy, because it is new or its disk is full. */
export type MissingHours = ReadonlyMap<string, readonly number[]>

interface ReportScope {
  readonly query: UsageQuery
  readonly nowMs: number
  readonly sinceMs: number
  readonly untilMs: number
  readonly contributors: ReadonlySet<string>
  readonly canReadMachines: boolean
}

export async function findUnanswered(
  registry: Registry,
  store: UsageStore,
  missingHours: MissingHours,
  scope: ReportScope,
): Promise<UsageReport['unanswered']> {
  const expectedMs = Math.min(scope.untilMs, scope.nowMs - MAX_LAG_MS)
  const isInPeriod = (hour: number): boolean => hour >= hourOf(scope.sinceMs) && hour * HOUR_MS < scope.untilMs
  const unanswered: { machine: string; since: string | undefined }[] = []
  for (const machine of createRelatedLookup(registry, undefined).list(Machine) as Machine[]) {
    const { name, creationTimestamp } = machine.metadata
    if (machine.status?.agent === undefined || Date.parse(creationTimestamp ?? '') > expectedMs) continue
    const lastMs = missingHours.get(name)?.some(isInPeriod) ? 0 : await lastRecordedMs(store, name)
    if (lastMs >= expectedMs) continue
    const isRelevant =
      scope.contributors.has(name) || (lastMs <= scope.sinceMs && mayHaveData(registry, machine, scope))
    if (isRelevant) unanswered.push({ machine: name, since: lastMs > 0 ? new Date(lastMs).toISOString() : undefined })
  }
  return unanswered
}

/** Zero if the store has nothing from the machine. */
export async function lastRecordedMs(store: UsageStore, machine: string): Promise<number> {
  for (const hour of store.hours()) {
    const revision = (await store.revisions(hour)).get(machine)
    if (revision !== undefined) return Math.min(revision, (hour + 1) * HOUR_MS)
  }
  return 0
}

/** A namespace's report names only the machines that its pods and Ingress logs name as well. */
function mayHaveData(registry: Registry, { metadata, status }: Machine, scope: ReportScope): boolean {
  const { kind, namespace, name = metadata.name } = scope.query
  if (kind === Machine.kind) return name === metadata.name
  if (namespace === undefined) return scope.canReadMachines
  if (kind === 'Ingress') return findCondition(status?.conditions, INGRESS_READY)?.status === 'True'
  const nodeName = selectablePaths(Pod).indexOf('spec.nodeName')
  const pods = [...registry.feed.cache(Pod).entries.from('', `${namespace}/`)]
  return pods.some(({ fields }) => fields[nodeName] === metadata.name)
}
