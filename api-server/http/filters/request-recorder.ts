/** Records completed requests in the metrics, and writes and rejected clients in the audit log. */

import { EventEmitter, once } from 'node:events'
import type { IncomingMessage, ServerResponse } from 'node:http'
import type { Duplex } from 'node:stream'
import { setTimeout as delay } from 'node:timers/promises'
import { onResponseEnd } from '../../../lib/http/response-end.ts'
import { isAuditedByLegacyApi } from '../../audit/legacy-writes.ts'
import { type AuditLog, elapsedMs, MAX_PATH_LENGTH, nextRequestId } from '../../audit/log.ts'
import type { AuditRecord } from '../../audit/record.ts'
import { readClaimedIdentity } from '../../auth/claimed-identity.ts'
import type { RequestRecord } from '../request.ts'
import type { Metrics } from '../server/metrics.ts'
import { RejectionLimiter } from './rejection-limiter.ts'

const REFUSED: ReadonlySet<number> = new Set([401, 403, 408, 413, 431])

export interface Rejection {
  /** Undefined if the connection failed before HTTP. */
  readonly code: number | undefined
  readonly why: string
}

export class RequestRecorder {
  readonly #metrics: Pick<Metrics, 'requestEnded'>
  readonly #audit: AuditLog | undefined
  /** Unauthenticated clients can cause rejections, so these are rate-limited per address. */
  readonly #rejections = new RejectionLimiter<AuditRecord>((record) => this.#audit?.write(record))
  readonly #open = new WeakMap<Duplex, RequestRecord>()

  constructor({
    metrics,
    audit,
  }: { readonly metrics: Pick<Metrics, 'requestEnded'>; readonly audit?: AuditLog | undefined }) {
    this.#metrics = metrics
    this.#audit = audit
  }

  track(record: RequestRecord, request: IncomingMessage, response: ServerResponse): void {
    const { socket } = request
    this.#open.set(socket, record)
    onResponseEnd(request, response, (code) => {
      if (this.#open.get(socket) === record) this.#open.delete(socket)
      record.seat?.release()
      this.recordCompleted(record, request, record.aborted?.code ?? code)
    })
  }

  recordCompleted(record: RequestRecord, request: IncomingMessage, code: number): void {
    this.#metrics.requestEnded(record, code)
    if (this.#audit === undefined) return
    const isKnown = code !== 401
    if (isWrite(record) && isKnown) this.#audit.write(auditRecordOf(record, request, code))
    else if (REFUSED.has(code) && !isAuditedByLegacyApi(request))
      this.#rejections.add({
        ...auditRecordOf(record, request, code),
        claimed: isKnown ? undefined : readClaimedIdentity(request),
      })
  }

  /** Flushes the pending summaries. */
  close(): void {
    this.#rejections.close()
  }

  /** Records that the server closed a connection, before a request arrived or while waiting for its body. */
  recordClosedConnection(socket: Duplex & { readonly remoteAddress?: string | undefined }, refusal: Rejection): void {
    const record = this.#open.get(socket)
    if (record) record.aborted ??= refusal
    else this.#rejections.add({ time: new Date().toISOString(), ...refusal, source: socket.remoteAddress })
  }
}

/** Sets the `audit-id` header of a write. Call it after the verb is known and before responding. */
export function assignAuditId(record: RequestRecord, response: ServerResponse): void {
  if (!isWrite(record)) return
  record.id = nextRequestId()
  response.setHeader('audit-id', record.id)
}

/** Counts unfinished responses, for graceful shutdown. */
export class InFlightRequests {
  readonly #settled = new EventEmitter()
  #count = 0

  add(response: ServerResponse): void {
    this.#count++
    response.once('close', () => {
      this.#count--
      if (this.#count === 0) this.#settled.emit('idle')
    })
  }

  /** Resolves when no request is in flight, or after `timeoutMs`. */
  async waitUntilIdle(timeoutMs: number): Promise<void> {
    if (this.#count === 0) return
    const stop = new AbortController()
    const { signal } = stop
    const idle = once(this.#settled, 'idle', { signal })
    await Promise.race([idle, delay(timeoutMs, undefined, { signal })]).catch(() => undefined)
    idle.catch(() => undefined)
    stop.abort()
  }
}

const WRITES: ReadonlySet<string> = new Set(['create', 'update', 'patch', 'delete', 'deletecollection'])

/** Reviews have no target, so they are not writes. */
function isWrite({ target, isAggregated, isAudited, verb }: RequestRecord): boolean {
  return isAudited || ((target !== undefined || isAggregated) && WRITES.has(verb))
}

const MAX_NAMES = 100

/** Turns a request to the TLS port into a line of the audit log. */
function auditRecordOf(
  {
    caller,
    verb,
    target,
    writtenObject,
    deleted,
    query,
    id,
    startedMs,
    errorMessage,
    aborted,
    source,
    annotations,
  }: RequestRecord,
  request: IncomingMessage,
  code: number,
): AuditRecord {
  return {
    time: new Date().toISOString(),
    requestId: id,
    user: caller?.identity.user,
    groups: caller?.identity.groups,
    pod: caller?.identity.extra?.['authentication.kubernetes.io/pod-name']?.[0],
    impersonatedBy: caller?.impersonatedBy?.user,
    verb,
    path: target === undefined ? request.url?.replace(/\?.*/s, '').slice(0, MAX_PATH_LENGTH) : undefined,
    group: target?.kind.group,
    resource: target?.kind.plural,
    subresource: target?.subresource,
    namespace: target?.namespace,
    name: writtenObject?.name ?? target?.name,
    deleted: deleted?.slice(0, MAX_NAMES),
    deletedCount: deleted?.length,
    dryRun: query.getAll('dryRun').includes('All') ? true : undefined,
    code,
    why: aborted?.why ?? errorMessage,
    annotations,
    resourceVersion: writtenObject?.resourceVersion,
    latencyMs: elapsedMs(startedMs),
    source,
  }
}
