/** Parses the Events in which the API server records users' changes (source `people`). */

import { DIFF_ANNOTATION, USER_ANNOTATION } from '../../../../crds/keys/server.ts'
import type { Event } from '../../../../crds/kubernetes/event.ts'
import type { ObjectRef } from '../../../../lib/domain/diagnosis/report.ts'
import { groupOf } from '../kinds.ts'

export interface UserChange {
  readonly key: string
  readonly atMs: number
  /** The message, split around the object's name: `bob scaled`, `web@.service`, `: spec.replicas 3 → 5`. */
  readonly before: string
  /** Undefined for a summary of many changes. */
  readonly object: ObjectRef | undefined
  readonly after: string
  readonly diff: string | undefined
}

export function parseUserChange({ message = '', involvedObject, metadata, ...event }: Event): UserChange {
  const user = metadata.annotations?.[USER_ANNOTATION] ?? ''
  // Skips the user name, which may itself contain " it".
  const begin = message.startsWith(user) ? user.length : 0
  const at = message.slice(begin).search(/ it(?::|$)/)
  const cut = at < 0 ? message.length : begin + at
  const { apiVersion, kind = '', namespace, name = '' } = involvedObject
  return {
    key: `${metadata.namespace}/${metadata.name}`,
    atMs: Date.parse(String(event.lastTimestamp ?? event.eventTime ?? metadata.creationTimestamp)) || 0,
    before: message.slice(0, cut),
    object: at < 0 ? undefined : { kind, group: groupOf(apiVersion), namespace, name },
    after: message.slice(cut + ' it'.length),
    diff: metadata.annotations?.[DIFF_ANNOTATION],
  }
}

export function newestOf(changes: Iterable<UserChange>, most: number): UserChange[] {
  return [...changes].sort((a, b) => b.atMs - a.atMs || (a.key < b.key ? -1 : 1)).slice(0, most)
}
