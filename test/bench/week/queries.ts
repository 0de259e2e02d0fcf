/** The requests of the console and the CLI, and the responses that the generated week must produce. */
import { ok, strictEqual } from 'node:assert'
import { TIMELINE_PATH, type TimelineReport } from '../../../lib/domain/timeline/api.ts'
import { USAGE_PATH, type UsageReport } from '../../../lib/domain/usage/api.ts'
import { COLUMN, HOUR_MS } from '../../../lib/domain/usage/points.ts'
import { type FleetSize, NAMESPACES } from '../flotilla/stored-fleet.ts'
import { listObjects } from './fleet.ts'
import { typicalValue } from './usage.ts'

export interface Query {
  readonly name: string
  /** Requested one after the other. */
  readonly paths: readonly string[]
  /** Throws if a response is wrong. */
  readonly check: (response: unknown) => void
}

type Scope = Readonly<Record<string, string>>

const CHART_POINTS = 360
const TOP_TOTAL_POINTS = 60_000
const TIMELINE_LIMIT = 500
const TOLERANCE = 0.06
const CHECKED_FIELDS: Readonly<Record<string, 'requests' | 'diskUsed'>> = {
  Ingress: 'requests',
  PersistentVolumeClaim: 'diskUsed',
}

export function listQueries(size: FleetSize, hours: number, endMs: number): Query[] {
  const period = { since: new Date(endMs - hours * HOUR_MS).toISOString(), until: new Date(endMs).toISOString() }
  const usage = (name: string, scope: Scope, subjects: number, points = [CHART_POINTS]): Query => ({
    name,
    paths: points.map((count) => `${USAGE_PATH}?${new URLSearchParams({ ...scope, ...period, points: `${count}` })}`),
    check: (response) => checkUsage(response as UsageReport, subjects, hours),
  })
  const timeline = (name: string, scope: Scope, deployments: number): Query => ({
    name,
    paths: [`${TIMELINE_PATH}?${new URLSearchParams({ ...scope, ...period, limit: `${TIMELINE_LIMIT}` })}`],
    check: (response) => checkTimeline(response as TimelineReport, (2 * deployments * hours) / 24),
  })
  const objectCount = listObjects(size).length
  const subjectCount = objectCount + size.machines
  const namespace = 'team-70'
  return [
    usage("a workload's chart", { kind: 'Deployment', namespace, name: 'app-70' }, 1),
    usage("a namespace's chart", { namespace }, objectCount / NAMESPACES),
    usage("a machine's chart", { kind: 'Machine', name: 'machine-1' }, 1),
    usage("an Ingress's chart", { kind: 'Ingress', namespace, name: 'app-70' }, 1),
    timeline("a namespace's timeline", { namespace }, size.deployments / NAMESPACES),
    timeline("the fleet's timeline", {}, size.deployments),
    usage('top of all workloads', {}, subjectCount, [1, Math.ceil(TOP_TOTAL_POINTS / subjectCount)]),
  ]
}

function checkUsage({ subjects, stepSeconds }: UsageReport, expectedSubjects: number, hours: number): void {
  strictEqual(subjects.length, expectedSubjects)
  for (const { object, series } of subjects) {
    const field = CHECKED_FIELDS[object.kind] ?? 'cpu'
    const values = series[field] ?? []
    const coveredHours = (values.length * stepSeconds) / 3_600
    ok(coveredHours > 0.99 * hours && !values.includes(null), `the ${field} of ${object.name} has gaps`)
    const sum = values.reduce((total: number, value) => total + (value ?? 0), 0)
    const mean = sum / (field === 'requests' ? hours * 60 : values.length)
    const expected = typicalValue(object.kind, COLUMN[field])
    ok(Math.abs(mean / expected - 1) < TOLERANCE, `the ${field} of ${object.name} is ${mean}, not about ${expected}`)
  }
}

/** The period's edges may cut off an entry, and the server records its own restarts. */
function checkTimeline({ entries, omitted }: TimelineReport, expected: number): void {
  const found = entries.filter(({ object }) => object.kind === 'Deployment').length + omitted
  ok(Math.abs(found - expected) <= 1 + expected / 100, `the timeline has ${found} entries, not about ${expected}`)
  strictEqual(entries.length, Math.min(TIMELINE_LIMIT, entries.length + omitted))
}
