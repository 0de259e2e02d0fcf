/** `flotilla status --since`: the problems of a period, between the deployments, reboots and failovers. */
import { PODS } from '../../../lib/client/resources.ts'
import type { ObjectRef } from '../../../lib/diagnosis/report.ts'
import { TIMELINE_PATH, type TimelineReport } from '../../../lib/timeline/api.ts'
import { requireFeature } from '../client/fleet-info.ts'
import { permissionFor, requirePermissions } from '../client/permissions.ts'
import { resolveKindWord } from '../client/reference.ts'
import type { Session } from '../client/session.ts'
import { type PeriodFlags, parsePeriod } from '../journal/since.ts'
import { checkFormat, resolveTarget } from './assessment-text.ts'
import { formatTimeline } from './timeline-text.ts'

interface TimelineOptions extends PeriodFlags {
  readonly output?: string
  readonly namespace?: string
  readonly all?: boolean
  readonly check?: boolean
}

const OWNED_KINDS = ['Pod', 'ReplicaSet', 'Job']
const DEFAULT_LIMIT = 200
const MAX_LIMIT = 5_000

/** With `check`, returns 1 if the period had a problem. */
export async function showTimeline(
  session: Session,
  words: readonly string[],
  options: TimelineOptions,
): Promise<number> {
  const { api, out, signal } = session
  const { output, all, check } = options
  checkFormat(output)
  const nowMs = Date.now()
  const { sinceMs, untilMs } = parsePeriod(options, nowMs)
  if (sinceMs === undefined) throw new Error('--until requires --since')
  if (sinceMs > nowMs) throw new Error(`--since ${options.since} is in the future`)
  await requireFeature(session, 'Timeline')

  const object = await resolveObject(session, words, options)
  const namespace = object ? object.namespace : options.namespace
  const query = {
    since: new Date(sinceMs).toISOString(),
    limit: String(all || check || output === 'json' ? MAX_LIMIT : DEFAULT_LIMIT),
    ...(untilMs !== undefined && { until: new Date(untilMs).toISOString() }),
    ...(namespace && { namespace }),
    ...(object && { kind: object.kind, name: object.name }),
  }
  const { value } = await api.request('GET', TIMELINE_PATH, { query, signal })
  const report = value as TimelineReport
  if (report.entries.every(({ type }) => type === 'Gap')) {
    // The server omits what the user may not read, which must not look like a quiet period.
    const scope = { namespace: namespace ?? api.namespace }
    if (!object) await requirePermissions(session, [permissionFor('list', PODS, scope)])
    else if (OWNED_KINDS.includes(object.kind)) out.warn(`a ${object.kind} with an owner is listed under that owner`)
  }
  if (output === 'json') await out.json(report)
  else await out.line(formatTimeline(report, { sinceMs, nowMs }, out.paint).join('\n'))
  return Number(check === true && report.entries.some(({ type }) => type === 'Problem'))
}

/** The object may have been deleted. */
async function resolveObject(
  session: Session,
  words: readonly string[],
  options: TimelineOptions,
): Promise<ObjectRef | undefined> {
  const [word, ...others] = await resolveKindWord(session, words, options)
  if (word === undefined) return undefined
  if (others.length > 0) throw new Error('--since takes at most one object; use --namespace for an application')
  const target = await resolveTarget(session, word)
  if (!('type' in target)) return target
  await requirePermissions(session, [permissionFor('get', target.type, target)])
  const kind = target.type.kind === 'Node' ? 'Machine' : target.type.kind
  return { kind, namespace: target.namespace, name: target.name }
}
