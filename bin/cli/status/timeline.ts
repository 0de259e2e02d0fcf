/** `flotilla status --since`: the problems of a period, between the deployments, reboots and failovers. */

import { isApiError } from '../../../lib/client/api-error.ts'
import { NAMESPACES, PODS, type ResourceType } from '../../../lib/client/resources.ts'
import { CONTROL_PLANE } from '../../../lib/domain/diagnosis/report.ts'
import { assess } from '../../../lib/domain/operations/client/diagnosis.ts'
import { requireFeature } from '../../../lib/domain/operations/client/fleet-info.ts'
import { warnIfForbidden } from '../../../lib/domain/operations/client/forbidden.ts'
import { callRoute, type Route, readObject } from '../../../lib/domain/operations/client/objects.ts'
import { permissionFor, requirePermissions } from '../../../lib/domain/operations/client/permissions.ts'
import { MAX_LIMIT, TIMELINE_PATH, type TimelineQuery, type TimelineReport } from '../../../lib/domain/timeline/api.ts'
import { OWNED_KINDS } from '../../../lib/domain/workloads/owner-chain.ts'
import { resolveKindWord } from '../client/kind-word.ts'
import type { Session } from '../client/session.ts'
import { type PeriodFlags, parsePeriod } from '../journal/since.ts'
import { checkFormat, resolveTarget } from './assessment-text.ts'
import { formatTimeline } from './timeline-text.ts'

const TIMELINE: Route<TimelineReport> = { method: 'GET', path: TIMELINE_PATH }

interface TimelineOptions extends PeriodFlags {
  readonly output?: string
  readonly namespace?: string
  readonly all?: boolean
  readonly check?: boolean
}

interface Scope extends Pick<TimelineQuery, 'namespace' | 'kind' | 'name'> {
  /** Set if it names an API object. */
  readonly type?: ResourceType
}

const DEFAULT_LIMIT = 200

/** With `check`, returns 1 if the period had a problem, or a gap that may hide one. */
export async function showTimeline(
  session: Session,
  words: readonly string[],
  options: TimelineOptions,
): Promise<number> {
  const { out } = session
  const { output, all, check } = options
  checkFormat(output)
  const nowMs = Date.now()
  const { sinceMs, untilMs } = parsePeriod(options, nowMs)
  if (sinceMs === undefined) throw new Error('--until requires --since')
  if (sinceMs > nowMs) throw new Error(`--since ${options.since} is in the future`)
  await requireFeature(session, 'Timeline')

  const scope = await resolveScope(session, words, options)
  const report = await readReport(session, {
    ...scope,
    since: new Date(sinceMs).toISOString(),
    until: untilMs === undefined ? undefined : new Date(untilMs).toISOString(),
    limit: all || check || output === 'json' ? MAX_LIMIT : DEFAULT_LIMIT,
  })
  if (scope.kind === CONTROL_PLANE) await verifyCheck(session, scope.name ?? '', report)
  else if (!mentionsObjects(report)) await verifyScope(session, scope)
  if (output === 'json') await out.json(report)
  else await out.line(formatTimeline(report, { sinceMs, untilMs, nowMs }, out.paint).join('\n'))
  return Number(check === true && report.entries.some(({ type }) => type === 'Problem' || type === 'Gap'))
}

async function readReport({ api, signal }: Session, request: TimelineQuery): Promise<TimelineReport> {
  const { since, until, namespace, kind, name, limit } = request
  const query = { since, until, namespace, kind, name, limit: limit?.toString() }
  return await callRoute(api, TIMELINE, { query, signal })
}

/** Gaps and outages of the store are listed for every scope. */
function mentionsObjects({ entries }: TimelineReport): boolean {
  return entries.some(({ type, object }) => type !== 'Gap' && object.kind !== CONTROL_PLANE)
}

/** Rejects on a misspelled name or a missing permission, which must not look like a quiet period. */
async function verifyScope(session: Session, scope: Scope): Promise<void> {
  const { api, out, signal } = session
  const { type, namespace, kind, name } = scope
  if (!kind) await requirePermissions(session, [permissionFor('list', PODS, { namespace: namespace ?? api.namespace })])
  else if (OWNED_KINDS.includes(kind)) out.warn(`a ${kind} with an owner is listed under that owner`)
  try {
    if (type && name) await readObject(api, type, name, { namespace, signal })
    else if (namespace)
      await readObject(api, NAMESPACES, namespace, { signal }).catch(
        warnIfForbidden(session, 'the namespace may not exist'),
      )
  } catch (error) {
    if (!isApiError(error, 404)) throw error
    const hasExisted = mentionsObjects(await readReport(session, { ...scope, since: new Date(0).toISOString() }))
    if (!hasExisted) throw error
  }
}

/** The same for a check of the control plane. */
async function verifyCheck(session: Session, name: string, { entries }: TimelineReport): Promise<void> {
  if (entries.some(({ object }) => object.name === name)) return
  const [assessment] = await assess(session, [{ kind: CONTROL_PLANE, name }])
  if (assessment?.cause?.reason === 'NotFound') throw new Error(`controlplane/${name} ${assessment.verdict}`)
}

/** The object may have been deleted. */
async function resolveScope(session: Session, words: readonly string[], options: TimelineOptions): Promise<Scope> {
  const [word, ...others] = await resolveKindWord(session, words, options)
  if (word === undefined) return { namespace: options.namespace || undefined }
  if (others.length > 0) throw new Error('--since takes at most one object; use --namespace for an application')
  const target = await resolveTarget(session, word)
  if (!('type' in target)) return target
  if (target.type.kind === NAMESPACES.kind) return { namespace: target.name }
  await requirePermissions(session, [permissionFor('get', target.type, target)])
  const kind = target.type.kind === 'Node' ? 'Machine' : target.type.kind
  return { type: target.type, kind, namespace: target.namespace, name: target.name }
}
