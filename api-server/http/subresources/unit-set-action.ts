/**
 * `POST units/SET/action?do=restart` and `do=cancel-restart`. They only write the set's `status.restart`, which the
 * unit-set controller carries out. The caller needs the permission to act on each instance, and none to edit the set.
 */
import type { IncomingMessage } from 'node:http'
import type { FastifyReply, FastifyRequest } from 'fastify'
import type { ApiObject } from '../../../crds/kind/kind.ts'
import { Unit } from '../../../crds/unit/unit.ts'
import { isParent, parentUid } from '../../../crds/unit/unit-set.ts'
import { maxUnavailableOf } from '../../../lib/domain/workloads/max-unavailable.ts'
import {
  findUnfinishedRestart,
  isRestartAdvancing,
  type Restart,
  type SetAction,
} from '../../../lib/domain/workloads/unit-restart-request.ts'
import { admitConnect } from '../../admission/unstored-requests.ts'
import { objectOf } from '../../registry/entry.ts'
import { conflict, methodNotAllowed } from '../../registry/errors.ts'
import type { Registry } from '../../registry/registry.ts'
import { createRelatedLookup } from '../../registry/related-objects.ts'
import type { UserEventRecorder } from '../../user-events/index.ts'
import { authorOf, type ResourceDeps } from '../call.ts'
import { sendBytes } from '../reply.ts'
import type { ResourceRequest } from '../request.ts'

export interface AuthorizedSetAction {
  readonly action: SetAction
  readonly set: Readonly<Unit>
  /** The requests to the instances that the action stands for. */
  readonly targets: readonly ResourceRequest[]
}

/** Returns undefined for any other request. Throws 401, 403 or 405. */
export function authorizeSetAction(
  { registry, access }: Pick<ResourceDeps, 'registry' | 'access'>,
  request: IncomingMessage,
  target: ResourceRequest,
  query: URLSearchParams,
): AuthorizedSetAction | undefined {
  const { kind, name = '', subresource } = target
  const action = query.get('do')
  if (kind !== Unit || subresource !== 'action' || (action !== 'restart' && action !== 'cancel-restart'))
    return undefined
  const entry = registry.find({ kind, namespace: undefined, name })
  const set = entry && (objectOf(entry) as Readonly<Unit>)
  if (set === undefined || !isParent(set)) return undefined

  // The response is the set, and a denial names one of its instances.
  access.authorize(request, 'get', { ...target, subresource: undefined })
  const units = createRelatedLookup(registry, undefined).list(Unit)
  const instances = units.filter((unit) => parentUid(unit) === set.metadata.uid)
  const targets =
    instances.length === 0 ? [target] : instances.map(({ metadata }) => ({ ...target, name: metadata.name }))
  for (const each of targets) access.authorize(request, 'create', each)
  if (request.method !== 'POST') throw methodNotAllowed()
  return { action, set, targets }
}

/** Responds with the set. Rejects with 409 if the set cannot be restarted. */
export async function serveSetAction(
  registry: Registry,
  userEvents: Pick<UserEventRecorder, 'recordUnitAction'>,
  { action, set, targets }: AuthorizedSetAction,
  request: FastifyRequest,
  reply: FastifyReply,
): Promise<void> {
  const { name, uid } = set.metadata
  const author = authorOf({ request })
  for (const target of targets) await admitConnect(registry, target, request.record.query, author)

  let isChanged = false
  const change = (object: ApiObject): ApiObject => {
    const current = object as Readonly<Unit>
    if (current.metadata.uid !== uid || !isParent(current)) throw conflict(Unit, name)
    const restart = action === 'restart' ? requestRestart(current, new Date()) : cancelRestart(current)
    isChanged = restart !== undefined
    return isChanged ? { ...object, status: { ...current.status, restart } } : object
  }
  // An action that changes nothing in a stale copy would otherwise be lost.
  await registry.cacheSync.ensure()
  const { bytes } = await registry.update({ kind: Unit, namespace: undefined, name }, change, 'status')
  if (author && isChanged) userEvents.recordUnitAction(author, name, action)
  sendBytes(reply, 200, bytes)
}

/** Undefined while a restart is advancing. A stalled one is replaced, because its cause may have been fixed. */
function requestRestart(set: Readonly<Unit>, now: Date): Restart | undefined {
  const { metadata, spec, status } = set
  if (isRestartAdvancing(set)) return undefined
  if (metadata.deletionTimestamp) throw conflict(Unit, metadata.name, 'it is being deleted')
  if (spec.desiredState !== 'launched')
    throw conflict(Unit, metadata.name, `it is not launched: flotilla start ${metadata.name}`)
  if (maxUnavailableOf(spec.maxUnavailable, status?.desiredReplicas || 1) === 0)
    throw conflict(Unit, metadata.name, 'it has maxUnavailable 0, which blocks restarts: restart its instances by name')
  // Agents ignore an older stamp, and the clocks of the servers may differ.
  const previousMs = Date.parse(status?.restart?.requestedAt ?? '') || 0
  const requestedAt = new Date(Math.max(now.getTime(), previousMs + 1)).toISOString()
  return { requestedAt, phase: 'Pending', restartedReplicas: 0, message: 'waiting for the controllers' }
}

function cancelRestart(set: Readonly<Unit>): Restart | undefined {
  const restart = findUnfinishedRestart(set)
  return restart && { ...restart, phase: 'Canceled', message: 'a user canceled it' }
}
