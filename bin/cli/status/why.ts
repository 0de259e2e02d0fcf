/** `flotilla why`: prints the diagnosis of one object, with the evidence for its cause and its Events. */

import { EVENT_NAMESPACE, USER_ACTION_SOURCE } from '../../../crds/group.ts'
import { age } from '../../../crds/kind/age.ts'
import type { ApiObject } from '../../../crds/kind/kind.ts'
import type { Event } from '../../../crds/kubernetes/index.ts'
import { ApiError, isApiError } from '../../../lib/client/api-error.ts'
import { EVENTS, PODS, SERVICES } from '../../../lib/client/resources.ts'
import { formatUndoCommand } from '../../../lib/domain/diagnosis/evidence.ts'
import type { Assessment, ObjectRef } from '../../../lib/domain/diagnosis/report.ts'
import { assess, readEvidence } from '../../../lib/domain/operations/client/diagnosis.ts'
import { warnIfForbidden } from '../../../lib/domain/operations/client/forbidden.ts'
import { listObjects, readObject } from '../../../lib/domain/operations/client/objects.ts'
import type { Reference } from '../../../lib/domain/operations/client/reference.ts'
import { probeEndpoints } from '../../../lib/domain/operations/workloads/probe-endpoints.ts'
import { fieldEquals } from '../../../lib/http/query.ts'
import { abbreviateList } from '../../../lib/util/text.ts'
import type { Session } from '../client/session.ts'
import { checkFormat, formatAssessment, formatSection, resolveTarget } from './assessment-text.ts'

const SHOWN_EVENTS = 8
/** User actions have their own quota, or newer Events would always displace them. */
const SHOWN_USER_EVENTS = 4
const SHOWN_LOG_LINES = 10
const SHOWN_NAMESPACES = 5

export async function why(
  session: Session,
  word: string,
  options: { readonly output?: string; readonly namespace?: string } = {},
): Promise<void> {
  const { out } = session
  const { output } = options
  checkFormat(output)
  const named = await resolveTarget(session, word)
  const hasNamespace = Boolean(options.namespace) || word.split('/').length > 2
  const target = hasNamespace ? named : await withDefaultFallback(session, named)
  const object = 'type' in target ? await readTarget(session, target, hasNamespace) : undefined
  const { probes: _, ...assessment } = await assessWithProbes(session, target)
  const cause = assessment.cause ?? assessment.waitingFor
  if (object === undefined && cause?.reason === 'NotFound') throw new Error(`${word} ${assessment.verdict}`)
  const [evidence, events] = await Promise.all([
    cause && readEvidence(session, cause, SHOWN_LOG_LINES),
    object ? listEvents(session, object) : [],
  ])
  const { change } = evidence ?? {}
  const isRevertible = assessment.cause && change?.canUndo && change.action !== 'Created'
  const next = [
    ...assessment.next,
    ...(isRevertible ? [`to revert the last change: ${formatUndoCommand(change)}`] : []),
  ]
  if (output === 'json') return await out.json({ ...assessment, next, ...evidence })
  const now = new Date()
  const lines = [
    ...formatAssessment(assessment, evidence, out.paint),
    ...formatSection(
      'Events (newest last)',
      newest(events).map((event) => eventLine(event, now)),
      out.paint,
    ),
    ...formatSection('Next', next, out.paint),
  ]
  await out.line(lines.join('\n'))
}

/** `pod/NAME` and `service/NAME` also find an object in `default` if the kubeconfig's namespace has none. */
async function withDefaultFallback(
  { api, signal }: Session,
  target: Reference | ObjectRef,
): Promise<Reference | ObjectRef> {
  if (!('type' in target) || (target.type !== PODS && target.type !== SERVICES)) return target
  if (target.namespace === 'default') return target
  const isReadableIn = (namespace: string | undefined) =>
    readObject(api, target.type, target.name, { namespace, signal }).then(
      () => true,
      () => false,
    )
  const isOnlyInDefault = !(await isReadableIn(target.namespace)) && (await isReadableIn('default'))
  return isOnlyInDefault ? { ...target, namespace: 'default' } : target
}

/** If the object is missing and the user has chosen no namespace, the error says where else to look. */
async function readTarget(session: Session, target: Reference, hasNamespace: boolean): Promise<ApiObject> {
  const { api, signal } = session
  const { type, namespace, name } = target
  try {
    return await readObject(api, type, name, { namespace, signal })
  } catch (error) {
    if (hasNamespace || !type.namespaced || !isApiError(error, 404)) throw error
    const message = `${error.message} in the namespace ${namespace}${await suggestNamespace(session, target)}`
    throw new ApiError(error.code, { reason: error.reason, message })
  }
}

/** Empty if no namespace has such an object. The search is optional, so its failure is not reported. */
async function suggestNamespace({ api, signal }: Session, { type, name }: Reference): Promise<string> {
  const fieldSelector = fieldEquals('metadata.name', name)
  const list = await listObjects(api, type, { fieldSelector, signal }).catch(() => undefined)
  if (list === undefined) return '; if it is in another one, add -n NAMESPACE'
  const namespaces = list.items.flatMap(({ metadata }) => metadata.namespace ?? [])
  if (namespaces.length === 0) return ''
  const choice = namespaces.length === 1 ? namespaces[0] : 'NAMESPACE'
  return `; it exists in ${abbreviateList(namespaces, SHOWN_NAMESPACES)}: add -n ${choice}`
}

/** Connections are tested with the user's permission to exec, so the client does it and asks again with the results. */
async function assessWithProbes(session: Session, target: Reference | ObjectRef): Promise<Assessment> {
  const [first] = await assess(session, [target], { detailed: true })
  if (first === undefined) throw new Error('the server returned no assessment')
  const attempts = first.probes && (await probeEndpoints(session, first.probes.machines, first.probes.endpoints))
  if (attempts === undefined) return first
  const [second = first] = await assess(session, [target], { detailed: true, attempts })
  return second
}

function newest(events: readonly Readonly<Event>[]): readonly Readonly<Event>[] {
  const isUserAction = ({ source }: Readonly<Event>) => source?.component === USER_ACTION_SOURCE
  const others = events.filter((event) => !isUserAction(event)).slice(-SHOWN_EVENTS)
  const shown = new Set([...others, ...events.filter(isUserAction).slice(-SHOWN_USER_EVENTS)])
  return events.filter((event) => shown.has(event))
}

function eventLine(event: Readonly<Event>, now: Date): string {
  const { lastTimestamp, eventTime, count = 1, reason = '', message = '', metadata } = event
  const when = age(lastTimestamp ?? eventTime ?? metadata.creationTimestamp, now)
  const times = count > 1 ? ` (${count} times)` : ''
  return `${when.padStart(6)} ago${times}  ${reason}: ${message}`
}

async function listEvents({ api, out, signal }: Session, object: ApiObject): Promise<Readonly<Event>[]> {
  const { kind, metadata } = object
  const fieldSelector = [
    fieldEquals('involvedObject.kind', kind),
    fieldEquals('involvedObject.name', metadata.name),
  ].join(',')
  const namespace = metadata.namespace ?? EVENT_NAMESPACE
  const list = await listObjects(api, EVENTS, { fieldSelector, namespace, signal }).catch(
    warnIfForbidden({ out }, 'Events are not shown'),
  )
  const events = list?.items ?? []
  // Skip Events of an earlier object with the same name.
  const own = events.filter(({ involvedObject: { uid } }) => uid === undefined || uid === metadata.uid)
  return own.toSorted((a, b) => lastSeenMs(a) - lastSeenMs(b))
}

function lastSeenMs(event: Readonly<Event>): number {
  return Date.parse(event.lastTimestamp ?? event.eventTime ?? event.metadata.creationTimestamp ?? '') || 0
}
