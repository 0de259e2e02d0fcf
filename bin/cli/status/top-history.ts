/** `flotilla top --since`: the usage of a period, also of objects that have been deleted. */
import type { ApiObject } from '../../../crds/kind/kind.ts'
import { ignoreApiError } from '../../../lib/client/api-error.ts'
import {
  CLAIMS,
  INGRESSES,
  JOBS,
  knownType,
  MACHINES,
  PODS,
  REPLICA_SETS,
  type ResourceType,
  SERVICES,
  UNITS,
} from '../../../lib/client/resources.ts'
import { formatRef } from '../../../lib/domain/diagnosis/report.ts'
import { requireFeature } from '../../../lib/domain/operations/client/fleet-info.ts'
import { callRoute, listObjects, type Route } from '../../../lib/domain/operations/client/objects.ts'
import { parseReference } from '../../../lib/domain/operations/client/reference.ts'
import { hasPods, readMembers } from '../../../lib/domain/operations/workloads/members.ts'
import { USAGE_PATH, type UsageQuery, type UsageReport } from '../../../lib/domain/usage/api.ts'
import { HOUR_MS, MINUTE_MS } from '../../../lib/domain/usage/points.ts'
import { ownerChain } from '../../../lib/domain/workloads/owner-chain.ts'
import type { Session } from '../client/session.ts'
import { type PeriodFlags, parsePeriod } from '../journal/since.ts'
import { formatUsageTable, formatWhen, NO_SAMPLE_MARK, summarizeUsage, type UsageSummary } from './usage-summary.ts'

export interface TopOptions extends PeriodFlags {
  readonly sortBy: string
  readonly selector?: string
  readonly namespace?: string
  readonly allNamespaces?: boolean
  readonly once?: boolean
  readonly output?: string
}

/** Without a kind, it selects all workloads. */
type Scope = Pick<UsageQuery, 'kind' | 'namespace' | 'name'>

const NON_WORKLOADS: readonly ResourceType[] = [MACHINES, UNITS, INGRESSES, CLAIMS]
/** The usage of their pods may be filed under another object. */
const INDIRECT_TYPES: readonly ResourceType[] = [PODS, SERVICES, REPLICA_SETS, JOBS]
/** Divided among the rows, so that a short table has one-minute steps. */
const TOTAL_POINTS = 60_000
const SAMPLE_MS = 5 * MINUTE_MS

/** Ingresses and volumes have no live figures. */
export function needsHistory(words: readonly string[], { since, until }: PeriodFlags): boolean {
  const kindWords = words.filter((word, index) => index === 0 || word.includes('/'))
  const types = kindWords.map((word) => knownType(expandAlias(word).split('/')[0] ?? ''))
  return since !== undefined || until !== undefined || types.includes(INGRESSES) || types.includes(CLAIMS)
}

export function expandAlias(word: string): string {
  return word.replace(/^nodes?(?=\/|$)/, MACHINES.plural).replace(/^volumes?(?=\/|$)/, CLAIMS.plural)
}

export async function topHistory(session: Session, words: readonly string[], options: TopOptions): Promise<number> {
  const { out } = session
  const { untilMs, sinceMs = (untilMs ?? Date.now()) - HOUR_MS } = parsePeriod(options, Date.now())
  const since = new Date(sinceMs).toISOString()
  const until = untilMs === undefined ? undefined : new Date(untilMs).toISOString()
  await requireFeature(session, 'UsageHistory')
  const scopes = new Map((await selectScopes(session, words, options)).map((scope) => [keyOf(scope), scope]))
  const rows: UsageSummary[] = []
  for (const scope of scopes.values()) rows.push(...(await readSummaries(session, { ...scope, since, until })))
  rows.sort((one, other) => weightOf(other, options.sortBy) - weightOf(one, options.sortBy) || byName(one, other))
  const [first] = rows
  if (options.output === 'json') await out.json(rows)
  else if (first === undefined) out.note('No usage was recorded in this period')
  else {
    const listedKind = knownType(expandAlias(words[0] ?? MACHINES.plural))?.kind
    const nameOf = ({ kind, name }: UsageSummary) => (kind === listedKind ? name : `${kind.toLowerCase()}/${name}`)
    const named = rows.map((row) => ({ ...row, name: nameOf(row) }))
    await out.write(formatUsageTable(named, out.paint))
    out.note(
      `since ${formatWhen(first.start)}, in steps of ${first.stepSeconds / 60} min; ${NO_SAMPLE_MARK} means no data`,
    )
  }
  return 0
}

/** Accepts `KIND`, `KIND NAME…` and references. */
async function selectScopes(session: Session, words: readonly string[], options: TopOptions): Promise<Scope[]> {
  const [first = MACHINES.plural, ...rest] = words
  const type = knownType(expandAlias(first))
  if (type && rest.length === 0) return selectKind(session, type, options)
  if (options.selector !== undefined || options.allNamespaces)
    throw new Error('-l and -A apply to a kind, such as "pods", and cannot be combined with names')
  const references = type ? rest.map((name) => `${first}/${name}`) : words
  const namespace = options.namespace ?? session.api.namespace
  return (await Promise.all(references.map((word) => selectObject(session, word, namespace)))).flat()
}

async function selectKind({ api, out, signal }: Session, type: ResourceType, options: TopOptions): Promise<Scope[]> {
  if (!hasHistory(type)) throw unknownSubject(type.plural)
  if (!type.namespaced && (options.namespace || options.allNamespaces))
    out.warn(`${type.plural} have no namespace; for workloads, use "flotilla top pods"`)
  const namespace = type.namespaced && !options.allNamespaces ? (options.namespace ?? api.namespace) : undefined
  if (options.selector === undefined) return [{ kind: type === PODS ? undefined : type.kind, namespace }]
  const { items } = await listObjects(api, type, { namespace, labelSelector: options.selector, signal })
  return items.map((object) => scopeOf(type.kind, object))
}

async function selectObject(session: Session, word: string, defaultNamespace: string): Promise<Scope[]> {
  const reference = parseReference(expandAlias(word), defaultNamespace)
  if (reference === undefined || !(hasHistory(reference.type) || reference.type === SERVICES))
    throw unknownSubject(word)
  const { type, namespace, name } = reference
  const members = INDIRECT_TYPES.includes(type) ? await readMembers(session, reference).catch(ignoreApiError(404)) : []
  return members?.length
    ? members.map((member) => scopeOf(member.kind, member))
    : [{ kind: type.kind, namespace, name }]
}

function hasHistory(type: ResourceType): boolean {
  return type === PODS || hasPods(type) || NON_WORKLOADS.includes(type)
}

export function unknownSubject(word: string): Error {
  return new Error(
    `cannot show usage of "${word}"; use machines, units or pods, a workload kind such as deployments, ingresses, volumes, or KIND/NAME`,
  )
}

function scopeOf(kind: string, object: ApiObject): Scope {
  const { namespace, name } = object.metadata
  return kind === PODS.kind ? { namespace, ...ownerChain(object).at(-1) } : { kind, namespace, name }
}

function keyOf({ kind, namespace, name }: Scope): string {
  return `${namespace}/${name}/${kind}`
}

/** Warns of the figures that are missing. */
async function readSummaries(session: Session, query: UsageQuery): Promise<UsageSummary[]> {
  const { kind, namespace, name } = query
  const report = await readFittedReport(session, query)
  for (const { machine, since } of report.unanswered) {
    const suffix = since === undefined ? '' : ` since ${formatWhen(since)}`
    session.out.warn(`usage from machine ${machine} is missing${suffix}`)
  }
  if (report.isTruncated) session.out.warn('too many objects match, and some are omitted; select a namespace or names')
  if (kind && name && report.subjects.length === 0)
    session.out.warn(`found no usage of ${formatRef({ kind, namespace, name })}; check the name and the period`)
  return report.subjects
    .filter(({ object }) => kind !== undefined || !NON_WORKLOADS.some((type) => type.kind === object.kind))
    .map((subject) => summarizeUsage(subject, report))
}

/** Estimates the number of rows from the end of the period, so that the server normally reads the period only once. */
async function readFittedReport(session: Session, query: UsageQuery): Promise<UsageReport> {
  if (query.name !== undefined) return readReport(session, { ...query, points: TOTAL_POINTS })
  const readForRowsSince = async (since: string): Promise<UsageReport> => {
    const { subjects } = await readReport(session, { ...query, since, points: 1 })
    return readReport(session, { ...query, points: Math.ceil(TOTAL_POINTS / Math.max(1, subjects.length)) })
  }
  const untilMs = query.until === undefined ? Date.now() : Math.min(Date.parse(query.until), Date.now())
  const report = await readForRowsSince(new Date(untilMs - SAMPLE_MS).toISOString())
  return report.isTruncated ? readForRowsSince(query.since) : report
}

const USAGE: Route<UsageReport> = { method: 'GET', path: USAGE_PATH }

async function readReport({ api, signal }: Session, query: UsageQuery): Promise<UsageReport> {
  const parameters = { ...query, points: query.points?.toString() }
  return await callRoute(api, USAGE, { query: parameters, signal })
}

/** Ingresses are ordered by their requests, and volumes by their size. */
function weightOf({ cpu, memory, requests, diskUsed, kind }: UsageSummary, sortBy: string): number {
  if (sortBy === 'name') return 0
  if (kind === CLAIMS.kind) return diskUsed?.last ?? -1
  return requests?.total ?? (sortBy === 'memory' ? memory?.peak : cpu?.mean) ?? -1
}

function byName(one: Scope, other: Scope): number {
  return keyOf(one).localeCompare(keyOf(other), 'en', { numeric: true })
}
