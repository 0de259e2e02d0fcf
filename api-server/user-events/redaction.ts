/**
 * A user action Event quotes the old and new values of its object, so these require permission to get that object.
 * They are removed when the Event is read, which also covers the Events that earlier releases stored.
 */

import type { Identity } from '../../crds/access/identity.ts'
import { DIFF_ANNOTATION, USER_ANNOTATION } from '../../crds/keys/server.ts'
import type { ApiObject, Kind } from '../../crds/kind/kind.ts'
import { recordAt } from '../../crds/kind/record.ts'
import { Event } from '../../crds/kubernetes/event.ts'
import type { ResourceAttributes } from '../auth/authorize.ts'
import type { Authorizer } from '../auth/rbac/authorizer.ts'
import { objectOf, type RenderedObject } from '../registry/entry.ts'
import type { Registry } from '../registry/registry.ts'

export type Redact = (entry: RenderedObject) => RenderedObject

export interface EventReader {
  readonly registry: Registry
  readonly authorizer: Authorizer
  readonly identity: Identity
}

/** The values follow this in a message. A user name that contains it only causes more to be removed. */
const BEFORE_VALUES = ' it: '
const ANY = '*'

export const isEventKind = (kind: Kind): boolean => (kind.view?.of ?? kind).key === Event.key

/** For Events of either API. Returns undefined if the reader may see all values. */
export function createRedactor(reader: EventReader): Redact | undefined {
  if (mayGet(reader, { group: ANY, resource: ANY })) return undefined
  return (entry) => {
    const redacted = entry.bytes.includes(USER_ANNOTATION) ? redactEvent(reader, objectOf(entry)) : undefined
    return redacted ? { version: entry.version, bytes: Buffer.from(JSON.stringify(redacted)) } : entry
  }
}

/** Returns undefined if the Event has no values that the reader must not see. */
export function redactEvent(reader: EventReader, event: ApiObject): ApiObject | undefined {
  const { [DIFF_ANNOTATION]: diff, ...annotations } = event.metadata.annotations ?? {}
  if (annotations[USER_ANNOTATION] === undefined) return undefined
  const [messageField, objectField] = 'regarding' in event ? ['note', 'regarding'] : ['message', 'involvedObject']
  const message = String(event[messageField] ?? '')
  const valuesAt = message.indexOf(BEFORE_VALUES)
  if ((valuesAt < 0 && diff === undefined) || mayGetObject(reader, recordAt(event, objectField) ?? {})) return undefined
  return {
    ...event,
    metadata: { ...event.metadata, annotations },
    [messageField]: valuesAt < 0 ? message : `${message.slice(0, valuesAt)} it`,
  }
}

/** The resource name of a deleted CRD is unknown, so its objects require a rule for the whole group. */
function mayGetObject(reader: EventReader, { apiVersion = '', kind, namespace, name }: Event['involvedObject']) {
  const group = apiVersion.slice(0, Math.max(apiVersion.indexOf('/'), 0))
  const served = reader.registry.feed.kinds.all.find((each) => each.kind === kind && each.group === group)
  return mayGet(reader, { group, resource: served?.plural ?? ANY, namespace, name })
}

function mayGet({ authorizer, identity }: EventReader, target: Omit<ResourceAttributes, 'verb'>): boolean {
  const decision = authorizer.decide(identity, { verb: 'get', ...target })
  return decision.allowed && decision.condition === undefined
}
