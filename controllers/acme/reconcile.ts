/** Reconciles one certificate: observes its Secret, orders when it is due, and records the outcome. */
import { X509Certificate } from 'node:crypto'
import { isDeepStrictEqual } from 'node:util'
import type { Logger } from 'pino'
import { ACME_ATTEMPTS } from '../../crds/keys/ingress.ts'
import type { ObjectOf } from '../../crds/kind/kind.ts'
import type { Secret } from '../../crds/kubernetes/index.ts'
import { Ingress } from '../../crds/kubernetes/network.ts'
import { retry } from '../../lib/async/retry.ts'
import { isApiError } from '../../lib/client/api-error.ts'
import type { ApiClient } from '../../lib/client/client.ts'
import { DONE, type Result } from '../../lib/controller/controller.ts'
import type { EventDetails, EventRecorder } from '../../lib/controller/events.ts'
import { type Attempt, lastAttempt, nextAttempt, nextOrderMs, readAttempts } from '../../lib/domain/acme/attempts.ts'
import type { Request } from '../../lib/domain/acme/requests.ts'
import type { Settings } from '../../lib/domain/acme/settings.ts'
import { findZone } from '../../lib/domain/acme/zones.ts'
import { withDeadline } from '../../lib/time/deadline.ts'
import { findSecret } from './account.ts'
import type { Issuer } from './issuer.ts'
import type { Pending } from './pending.ts'
import { decide } from './plan.ts'
import { checkRenewal, issuedCertificate, type RenewalCheck } from './renewal.ts'
import { RetryAfterError } from './retry-after.ts'
import { isClaimedByCertManager, storeCertificate, TLS_TYPE } from './secrets.ts'

/** Includes two minutes for DNS records to reach all name servers. */
export const ORDER_TIMEOUT_MS = 300_000
/** For changes that are not watched: Secrets of other types, and cert-manager's Certificates. */
const RECHECK_MS = 60_000
const RESYNC_MS = 3_600_000
const MAX_ERROR_LENGTH = 800
const MAX_WRITE_ATTEMPTS = 5

export interface Context {
  readonly client: ApiClient
  readonly events: Pick<EventRecorder, 'record'>
  readonly issue: Issuer
  readonly firstBackoffMs: number
  readonly checks: Map<string, RenewalCheck>
  readonly pending: Pending
  readonly log: Logger
  readonly settings: Settings
  readonly request: Request
  readonly signal: AbortSignal
}

export async function reconcileCertificate(key: string, context: Context): Promise<Result> {
  const { client, request, settings, checks, pending, signal } = context
  const found = await findSecret(client, request, signal)
  const secret = found && (await checkRenewal(key, found, context))
  const decision = decide(request.hosts, secret, settings, Date.now())
  if (decision.do !== 'order' || (await isClaimedByCertManager(client, request, signal))) {
    if (pending.order) await pending.save({ order: undefined })
    await recordAttempt(context, undefined)
    if (decision.do === 'wait')
      return { requeueAfterMs: Math.min(decision.untilMs, checks.get(key)?.nextMs ?? Infinity) - Date.now() }
    return { requeueAfterMs: decision.do === 'leave' && secret?.type === TLS_TYPE ? RESYNC_MS : RECHECK_MS }
  }
  const { namespace } = request
  const ingresses = await Promise.all(request.ingresses.map((name) => client.get(Ingress, name, { namespace, signal })))
  // The CA could not reach any machine yet. A change of the status triggers the next reconcile.
  if (request.addresses.length === 0 && !request.hosts.every((host) => findZone(settings.zones, host))) return DONE
  const last = lastAttempt(ingresses, request.name)
  const waitMs = nextOrderMs(last, request.hosts, settings) - Date.now()
  // Resuming after a restart costs no new order, so it need not wait.
  const wasInterrupted = pending.order !== undefined && last?.error === undefined
  if (waitMs > 0 && !wasInterrupted) return { requeueAfterMs: waitMs }
  await order(context, { ingresses, secret, reason: decision.reason })
  return { requeueAfterMs: 0 }
}

interface Observed {
  readonly ingresses: readonly ObjectOf<typeof Ingress>[]
  readonly secret: Secret | undefined
  readonly reason: string
}

/** A failure to store the certificate is an ordinary failed attempt: the next one downloads it again. */
async function order(context: Context, { ingresses, secret, reason }: Observed): Promise<void> {
  const { client, request, settings, pending, firstBackoffMs, signal } = context
  const report = (details: EventDetails): void => {
    for (const ingress of ingresses) context.events.record(ingress, details)
  }
  const last = lastAttempt(ingresses, request.name)
  const attemptNow = () => nextAttempt(last, request.hosts, settings, { nowMs: Date.now(), firstBackoffMs })
  await recordAttempt(context, attemptNow())
  const ordering = `Ordering a certificate for ${request.hosts.join(', ')} because ${reason}`
  report({ type: 'Normal', reason: 'OrderingCertificate', message: ordering })
  try {
    const job = { request, settings, pending, current: issuedCertificate(secret, settings) }
    const pair = await withDeadline(signal, ORDER_TIMEOUT_MS, (each) => context.issue(job, each))
    await storeCertificate(client, request, secret, { ...pair, directory: settings.directory }, signal)
    const expiry = new Date(new X509Certificate(pair.certificate).validTo).toISOString()
    const message = `Stored a certificate in Secret ${request.name}; it expires at ${expiry}`
    report({ type: 'Normal', reason: 'CertificateIssued', message })
    await pending.save({ order: undefined })
  } catch (cause) {
    signal.throwIfAborted()
    const error = (cause as Error).message.slice(0, MAX_ERROR_LENGTH)
    const retryAfter = cause instanceof RetryAfterError ? new Date(cause.retryAtMs).toISOString() : undefined
    const attempt = { ...attemptNow(), error, ...(retryAfter && { retryAfter }) }
    await recordAttempt(context, attempt)
    const next = new Date(nextOrderMs(attempt, request.hosts, settings)).toISOString()
    const message = `Failed to obtain a certificate for Secret ${request.name}: ${error}. Next attempt at ${next}`
    report({ type: 'Warning', reason: 'CertificateFailed', message })
  }
}

/** Sets or removes the attempt on each Ingress of the request. */
async function recordAttempt({ client, request, signal }: Context, attempt: Attempt | undefined): Promise<void> {
  const { namespace } = request
  const write = async (name: string): Promise<void> => {
    const { metadata, spec } = await client.get(Ingress, name, { namespace, signal })
    const before = readAttempts(metadata)
    const others = new Set(spec?.tls?.map(({ secretName }) => secretName).filter((one) => one !== request.name))
    const after = new Map([...before].filter(([secretName]) => others.has(secretName)))
    if (attempt !== undefined) after.set(request.name, attempt)
    if (isDeepStrictEqual(before, after)) return
    const annotations = { [ACME_ATTEMPTS]: after.size === 0 ? null : JSON.stringify(Object.fromEntries(after)) }
    const body = { metadata: { resourceVersion: metadata.resourceVersion, annotations } }
    await client.patch(Ingress, name, { namespace, type: 'merge', body, signal })
  }
  const isStale = (error: unknown): boolean => isApiError(error, 404, 409)
  for (const name of request.ingresses) {
    try {
      await retry(() => write(name), { attempts: MAX_WRITE_ATTEMPTS, isRetryable: isStale })
    } catch (error) {
      throw isStale(error) ? new Error(`Ingress ${namespace}/${name} was deleted or keeps changing`) : error
    }
  }
}
