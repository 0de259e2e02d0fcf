/**
 * The etcd v2 API for legacy clients. It sees API objects only through its projections. The listener that serves it is
 * responsible for authentication.
 */

import type { IncomingMessage, ServerResponse } from 'node:http'
import { hostname } from 'node:os'
import type { Logger } from 'pino'
import { ETCD_USER } from '../../../crds/keys/access.ts'
import { withoutQuery } from '../../../lib/http/query.ts'
import { onResponseEnd } from '../../../lib/http/response-end.ts'
import { type AuditedWrite, beginLegacyWrite, isWriteMethod } from '../../audit/legacy-writes.ts'
import type { AuditLog } from '../../audit/log.ts'
import { RESTORE_GAP } from '../../store/snapshot/file.ts'
import type { Store } from '../../store/store.ts'
import { createAccess, etcdUserName } from './auth/access.ts'
import { createAccounts } from './auth/accounts.ts'
import { createPasswords } from './auth/passwords.ts'
import { type AuthDeps, isAuthPath, refuseCredentials, serveAuth } from './auth/serve.ts'
import { isDiscoveryPath, serveDiscovery } from './discovery.ts'
import type { PlainRequest, Respond } from './fast-path.ts'
import { type FleetLockDeps, isFleetLockPath, serveFleetLock } from './fleet-lock.ts'
import { isKeysPath, type KeysDeps, type KeysExchange, keyOf, LOCAL, serveKeys, serveKeysFastPath } from './keys.ts'
import { LOG_BOUNDS, type LogBounds, startMaintenance } from './maintenance.ts'
import { clusterIdOf, memberFor, memberOf, serveMachines, serveMembers } from './members.ts'
import { textOf } from './projection/decision.ts'
import { createProjectionLayer, type ObjectAccess } from './projection/index.ts'
import { CLUSTER_KEY, decodeHead, encodeHead, INDEX_KEY, INITIAL_HEAD } from './records.ts'
import { createCatchUp, Replica } from './replica.ts'
import { send, sendMoved, sendNotFound, sendText, TEXT_HEADERS } from './reply.ts'
import { type Caller, createBodyReader, parseTarget } from './request.ts'
import { createCounters, type ProbeDeps, serveProbe } from './stats.ts'
import { createHistory, createWatchService } from './watch.ts'
import { createWriter } from './writer.ts'

export interface EtcdV2Options {
  readonly store: Store
  /** Limits watch history to 1000 events, as etcd does. Otherwise all retained history is served. */
  readonly strict?: boolean
  /** The URLs advertised to clients. Called on every request. */
  readonly clientUrls: () => readonly string[]
  /** The member's name. */
  readonly name?: string
  readonly log: Logger
  /** If omitted, no keys are projected from objects. */
  readonly objects?: ObjectAccess
  readonly audit?: AuditLog | undefined
  readonly logBounds?: LogBounds
}

export interface EtcdV2Api {
  /** Handles any request, with 404 for unknown paths. Never throws. */
  handle(request: IncomingMessage, response: ServerResponse, caller?: Caller): void
  /**
   * The fast path for key requests on the dedicated listener. Returns false, without side effects, if `handle` must
   * serve the request. Never throws.
   */
  handleFastPath(request: PlainRequest, answer: Respond): boolean
  /** Closes all open watches, so that clients reconnect. */
  closeWatches(): void
  /** Closes the watches and waits for in-flight writes. Does not close the store. */
  close(): Promise<void>
}

/** Rejects when the store cannot be read. */
export async function createEtcdV2Api(options: EtcdV2Options): Promise<EtcdV2Api> {
  const { store, log, strict = false } = options
  const stop = new AbortController()
  const replica = new Replica(store, log)
  await skipLostIndexes(store, log)
  const clusterId = await clusterIdOf(store)
  await replica.load(stop.signal)
  const following = replica.follow(stop.signal).catch((error: unknown) => {
    log.fatal({ err: error }, 'the etcd v2 API lost its connection to the store; restart the server')
  })
  const projections = options.objects && createProjectionLayer(options.objects, replica, log)
  const writer = createWriter(store, replica, log, projections?.projector)
  const maintenance = startMaintenance(store, replica, writer, log, options.logBounds ?? LOG_BOUNDS)
  const routes = routesOf(options, replica, clusterId, { writer, strict, projections })
  const projected = await projections?.follow(writer)
  return {
    handle: (request, response, caller = {}) => handle(routes, { request, response, caller }, log),
    handleFastPath: (request, answer) => handleFastPath(routes, request, answer, log),
    closeWatches: () => replica.hub.endAll(),
    close: async () => {
      replica.hub.endAll()
      projected?.close()
      await writer.close()
      await maintenance.close()
      stop.abort()
      await following
    },
  }
}

interface Routes {
  readonly keys: KeysDeps
  readonly probes: ProbeDeps
  readonly auth: AuthDeps
  /** Undefined if `objects` was omitted. */
  readonly fleetLock: FleetLockDeps | undefined
  readonly auditor: EtcdV2Auditor | undefined
}

function routesOf(
  { store, clientUrls, name = hostname(), log, objects, audit }: EtcdV2Options,
  replica: Replica,
  clusterId: string,
  { strict, ...given }: Pick<KeysDeps, 'writer' | 'projections'> & { strict: boolean },
): Routes {
  const headers = (index: number) => [
    ...['Content-Type', 'application/json', 'X-Etcd-Cluster-Id', clusterId, 'X-Etcd-Index', String(index)],
    ...['X-Raft-Index', String(store.revision), 'X-Raft-Term', '2'],
  ]
  const counters = createCounters()
  const catchUp = createCatchUp(store, replica)
  const watches = createWatchService(replica, createHistory(store, replica, strict), headers)
  const member = memberOf(name, clusterId, clientUrls)
  const bodies = createBodyReader()
  const passwords = createPasswords()
  const access = createAccess(replica, passwords)
  const accounts = createAccounts({ replica, writer: given.writer, passwords, catchUp })
  const keys = { replica, ...given, watches, bodies, counters, clusterId, catchUp, headers, access }
  return {
    keys,
    auditor: audit && createAuditor(audit, keys),
    auth: { replica, access, accounts, bodies, clusterId, log },
    probes: { member, clusterId, replica, counters, startedMs: Date.now(), catchUp },
    fleetLock: objects && { registry: objects.registry, access, bodies },
  }
}

function handle(routes: Routes, exchange: KeysExchange, log: Logger): void {
  const { request, response } = exchange
  try {
    route(routes, exchange)
  } catch (error) {
    log.error({ err: error, method: request.method, url: withoutQuery(request.url) }, 'an etcd v2 request failed')
    if (response.headersSent) response.destroy()
    else sendText(response, 500, 'Internal Server Error')
  }
}

function handleFastPath({ keys, auditor }: Routes, request: PlainRequest, answer: Respond, log: Logger): boolean {
  const target = parseTarget(request.url)
  if (target === undefined || 'moved' in target || !isKeysPath(target.path)) return false
  if (auditor?.isAudited(request.method, target.path)) return false
  try {
    return serveKeysFastPath(keys, request, target, answer)
  } catch (error) {
    log.error({ err: error, method: request.method, url: withoutQuery(request.url) }, 'an etcd v2 request failed')
    answer(500, TEXT_HEADERS, 'Internal Server Error\n')
    return true
  }
}

function route({ keys, probes, auth, fleetLock, auditor }: Routes, exchange: KeysExchange): void {
  const { request, response, caller } = exchange
  const target = parseTarget(request.url ?? '/')
  const audited = target && 'path' in target ? auditor?.follow(exchange, target.path) : undefined
  if (request.method === 'OPTIONS') send(response, 200, [], '')
  else if (target === undefined) sendText(response, 400, '400 Bad Request')
  else if ('moved' in target) sendMoved(request, response, target.moved)
  else if (isKeysPath(target.path)) serveKeys(keys, exchange, target)
  else if (target.path === '/v2/members' || target.path.startsWith('/v2/members/'))
    asRoot(auth, exchange, () =>
      serveMembers({ ...auth, member: memberFor(probes.member, caller, request) }, exchange, target.path),
    )
  else if (isAuthPath(target.path)) serveAuth(auth, exchange, target)
  else if (target.path === '/v2/machines') serveMachines(memberFor(probes.member, caller, request), request, response)
  else if (fleetLock && isFleetLockPath(target.path)) serveFleetLock(fleetLock, { ...exchange, audited }, target.path)
  else if (serveProbe(probes, request, response, target.path)) return
  else if (!serveDiscovery(keys, exchange, target)) sendNotFound(response)
}

/** Requires the root role, except for reads. */
function asRoot({ access }: AuthDeps, exchange: KeysExchange, serve: () => void): void {
  const { request, response } = exchange
  if (!access.enabled || request.method === 'GET' || request.method === 'HEAD') serve()
  else
    access.isRoot(exchange).then(
      (isRoot) => (isRoot ? serve() : refuseCredentials(response)),
      () => refuseCredentials(response),
    )
}

interface EtcdV2Auditor {
  /** Ordinary keys are audited only on request, because some clients write thousands a second. */
  isAudited(method: string | undefined, path: string): boolean
  /** Logs the request when its response ends. Returns undefined if it is not audited. */
  follow(exchange: KeysExchange, path: string): AuditedWrite | undefined
}

/** Selects the etcd v2 and FleetLock requests that go to the audit log. */
function createAuditor(audit: AuditLog, { projections, access }: KeysDeps): EtcdV2Auditor {
  const isAudited: EtcdV2Auditor['isAudited'] = (method, path) => {
    if (!isWriteMethod(method)) return false
    if (audit.includesEtcdKeys) return true
    return isKeysPath(path) ? (projections?.projector.ownsKey(keyOf(path)) ?? false) : !isDiscoveryPath(path)
  }
  return {
    isAudited,
    follow: (exchange, path) => {
      const { request, response, caller } = exchange
      if (!isAudited(request.method, path)) return undefined
      const api = isFleetLockPath(path) ? 'fleetlock' : 'etcd-v2'
      const write = beginLegacyWrite(audit, { api, request, author: caller.identity ?? LOCAL, path: textOf(path) })
      const etcdUser = access.enabled ? etcdUserName(exchange) : undefined
      if (etcdUser !== undefined) write.annotations = { [ETCD_USER]: etcdUser.slice(0, MAX_USER_LENGTH) }
      const findObjects = () => (isKeysPath(path) ? projections?.objectsAt(keyOf(path)) : undefined)
      const before = findObjects()
      onResponseEnd(request, response, (code) => {
        if (code === 201) write.verb = 'create'
        Object.assign(write, before?.names.length ? before : findObjects())
        write.end(code)
      })
      return write
    },
  }
}

const MAX_USER_LENGTH = 200

/** More events than the store's 16 MiB log can hold. */
const INDEX_GAP = 10_000_000

/**
 * When the embedded store drops writes from a damaged log, their etcd v2 indexes must not be assigned again. Raises the
 * index if the store has skipped revisions since the last etcd v2 write. Raising it is itself such a write, so this
 * happens once per loss. A restore shifts all revisions equally and keeps the index. Call this before any other write.
 */
async function skipLostIndexes(store: Store, log: Logger): Promise<void> {
  if (store.shared) return
  const { revision, kv } = await store.get(INDEX_KEY)
  const lastWrite = kv ?? (await store.get(CLUSTER_KEY)).kv
  if (revision - (lastWrite?.modified ?? 0n) < RESTORE_GAP) return
  const head = kv === undefined ? INITIAL_HEAD : decodeHead(kv.value)
  const index = head.index + INDEX_GAP
  await store.txn({
    compare: [{ key: INDEX_KEY, modified: kv?.modified ?? 0n }],
    operations: [{ do: 'put', key: INDEX_KEY, value: encodeHead({ ...head, index }) }],
  })
  log.warn({ kept: head.index, index }, 'the store skipped revisions, so the etcd v2 index skips ahead too')
}
