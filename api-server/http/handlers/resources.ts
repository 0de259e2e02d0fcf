/** The routes of all resources, including `metrics.k8s.io`. Handlers are generic, so a new kind needs no new route. */

import type { FastifyInstance, FastifyReply, FastifyRequest } from 'fastify'
import { HISTORY_SUBRESOURCE } from '../../../crds/machine/resource-metrics.ts'
import { REVISIONS, UNDO } from '../../../lib/client/history.ts'
import { warningHeaders } from '../../../lib/http/warning-headers.ts'
import { admitConnect } from '../../admission/unstored-requests.ts'
import { definitionTerminating, methodNotAllowed } from '../../registry/errors.ts'
import { namespaceLocation } from '../../registry/namespaces.ts'
import type { UserEventRecorder } from '../../user-events/index.ts'
import { isSmallJson, limitsFor } from '../body-limits.ts'
import { authorOf, type Call, type ResourceDeps } from '../call.ts'
import { type ResourceRequest, type Verb, verbOf } from '../request.ts'
import { getHistory } from '../routes/resource-metrics-history.ts'
import { authorizeUnrouted, rejectUnlessProtobuf } from '../server/not-found.ts'
import { addRoute } from '../server/route.ts'
import type { AgentProxy } from '../subresources/agent-proxy.ts'
import { bind } from '../subresources/binding.ts'
import { evict } from '../subresources/eviction.ts'
import { getRevisions, historyVerbOf, objectTargetOf, postUndo } from '../subresources/history.ts'
import { isImageRecovery, serveImageRecovery } from '../subresources/image-recovery.ts'
import { isNamespaceImages, serveNamespaceImages } from '../subresources/namespace-images.ts'
import { getRolloutLog } from '../subresources/rollout-log.ts'
import { createToken } from '../subresources/token-request.ts'
import { type AuthorizedSetAction, authorizeSetAction, serveSetAction } from '../subresources/unit-set-action.ts'
import { patch } from './patch.ts'
import { get, list, watch } from './read.ts'
import { create, remove, removeAll, update } from './write.ts'

const HANDLERS: Readonly<Record<Verb, (call: Call) => Promise<void> | void>> = {
  get,
  list,
  watch,
  create,
  update,
  patch,
  delete: remove,
  deletecollection: removeAll,
}

/** Handlers of subresources that are not part of the object. */
const SUBRESOURCE_HANDLERS: ReadonlyMap<string | undefined, (call: Call) => Promise<void>> = new Map([
  ['binding', bind],
  ['eviction', evict],
  [HISTORY_SUBRESOURCE.name, getHistory],
  // The logs of other kinds come from an agent.
  ['log', getRolloutLog],
  [REVISIONS, getRevisions],
  ['token', createToken],
  [UNDO, postUndo],
])

const SUBRESOURCE_VERBS: ReadonlyMap<string, readonly Verb[]> = new Map([
  ['status', ['get', 'update', 'patch']],
  ['scale', ['get', 'update', 'patch']],
])

/** An authorized resource request, before its body is read. */
interface Plan {
  readonly target: ResourceRequest
  readonly query: URLSearchParams
  readonly verb: Verb
  readonly guard: Call['guard']
  readonly setAction?: AuthorizedSetAction
}

interface ResourceOptions {
  readonly resources: ResourceDeps
  readonly proxy: AgentProxy
  readonly userEvents: Pick<UserEventRecorder, 'recordUnitAction'>
}

export async function resourceRoutes(app: FastifyInstance, options: ResourceOptions) {
  for (const url of ['/api/*', '/apis/*'])
    addRoute(app, {
      method: 'ALL',
      url,
      authorize: (request) => planResource(options, request),
      serve: (request, reply, plan) => {
        if (plan === undefined) return reply.callNotFound()
        if (plan.setAction)
          return serveSetAction(options.resources.registry, options.userEvents, plan.setAction, request, reply)
        if (isNamespaceImages(plan.target))
          return serveNamespaceImages({ ...plan, registry: options.resources.registry, reply }, plan.verb)
        if (isImageRecovery(plan.target))
          return serveImageRecovery({ ...plan, registry: options.resources.registry, request, reply }, plan.verb)
        if (options.proxy.handles(plan.target)) return forwardToAgent(options, plan, request, reply)
        return serveResource(options.resources, plan, request, reply)
      },
    })
}

/** Returns undefined to pass the request to the not-found handler. Throws 401, 403, 404 or 405. */
function planResource(
  { resources: { access, registry }, proxy }: ResourceOptions,
  request: FastifyRequest,
): Plan | undefined {
  const { record, method, raw } = request
  const { target, query } = record
  if (target === undefined) return authorizeUnrouted(access, request)
  const verb = verbOf(method, target, query)
  if (isNamespaceImages(target) || isImageRecovery(target))
    return { target, query, verb, guard: access.authorize(raw, verb, target) }
  if (proxy.handles(target)) {
    const setAction = authorizeSetAction({ registry, access }, raw, target, query)
    if (setAction) return { target, query, verb, guard: undefined, setAction }
    record.isLongRunning = true
    return { target, query, verb, guard: access.authorize(raw, verb, target) }
  }
  const historyVerb = historyVerbOf(target)
  if (historyVerb !== undefined) {
    // An undo authorizes its write once it knows whether the object exists.
    access.authorize(raw, 'get', objectTargetOf(target))
    if (verb !== historyVerb) throw methodNotAllowed()
    return { target, query, verb, guard: undefined }
  }
  const guard = access.authorize(raw, verb, target, query)
  if (!serves(target)) return rejectUnlessProtobuf(request)
  const { kind, namespace, name } = target
  if (kind.isTerminating && verb === 'create') throw definitionTerminating()
  if (!allows(target, verb)) throw methodNotAllowed(unsupportedVerbMessage(target, verb))
  if (name !== undefined && (verb === 'update' || verb === 'patch') && !isSmallJson(raw.headers))
    request.limits = limitsFor(registry.find({ kind, namespace, name })?.bytes)
  return { target, query, verb, guard }
}

async function forwardToAgent(
  { proxy, userEvents, resources }: ResourceOptions,
  { target, query }: Plan,
  request: FastifyRequest,
  reply: FastifyReply,
): Promise<void> {
  const author = authorOf({ request })
  if (isUncached(resources, target)) await resources.registry.cacheSync.ensure()
  await admitConnect(resources.registry, target, query, author)
  await proxy.forward(target, query, request.method, author?.user ?? '', reply)
  if (author && target.subresource === 'action' && reply.raw.statusCode === 200)
    userEvents.recordUnitAction(author, target.name ?? '', query.get('do') ?? '')
}

async function serveResource(
  deps: ResourceDeps,
  { verb, target, query, guard }: Plan,
  request: FastifyRequest,
  reply: FastifyReply,
): Promise<void> {
  const { kind, subresource } = target
  if (kind.deprecation) reply.raw.setHeader('warning', warningHeaders([kind.deprecation]).warning ?? [])
  const handle = SUBRESOURCE_HANDLERS.get(subresource) ?? HANDLERS[verb]
  const { registry, access, accountTokens, streams, resourceMetrics, predictEffects } = deps
  if (!READS.has(verb) && isUncached(deps, target)) await registry.cacheSync.ensure()
  // Listed explicitly: spreading both objects takes V8 longer than reading the body.
  await handle({
    registry,
    access,
    accountTokens,
    streams,
    resourceMetrics,
    predictEffects,
    target,
    query,
    guard,
    request,
    reply,
  })
}

/** These refresh the cache themselves, unless the client accepts a stale result. */
const READS: ReadonlySet<Verb> = new Set(['get', 'list', 'watch'])

/** Another server may just have created the object or its namespace, so only a refreshed cache justifies a 404. */
function isUncached({ registry }: ResourceDeps, { kind, namespace, name }: ResourceRequest): boolean {
  if (name !== undefined) return registry.find({ kind, namespace, name }) === undefined
  return namespace !== undefined && registry.find(namespaceLocation(namespace)) === undefined
}

function serves({ kind, name, subresource }: ResourceRequest): boolean {
  if (subresource === undefined) return true
  if (name === undefined) return false
  if (kind.subresources.some((one) => one.name === subresource)) return true
  return subresource === 'status' ? kind.status === true : subresource === 'scale' && kind.scale !== undefined
}

function allows({ kind, subresource }: ResourceRequest, verb: Verb): boolean {
  if (subresource === undefined) return kind.verbs.includes(verb)
  const own = kind.subresources.find((one) => one.name === subresource)
  return (own?.verbs ?? SUBRESOURCE_VERBS.get(subresource))?.includes(verb) ?? false
}

/** Names the kind in the error, because kubectl create does not. */
function unsupportedVerbMessage({ kind, subresource }: ResourceRequest, verb: Verb): string | undefined {
  return verb === 'create' && subresource === undefined ? `no ${kind.kind} can be created here` : undefined
}
