/** The ACME controller orders and renews the certificates of Ingresses. It is idle until ACME is configured. */
import { isDeepStrictEqual } from 'node:util'
import type { Logger } from 'pino'
import { ACME_ATTEMPTS, ACME_ORDER_FOR, ACME_ORDER_TYPE } from '../../crds/keys/ingress.ts'
import { Secret } from '../../crds/kubernetes/index.ts'
import type { ApiClient } from '../../lib/client/client.ts'
import { createInformer, type Informer } from '../../lib/client/informer.ts'
import { createController, createTrigger, DONE, type Reconcile, type Result } from '../../lib/controller/controller.ts'
import type { EventRecorder } from '../../lib/controller/events.ts'
import { group, type Runnable } from '../../lib/controller/runnable.ts'
import { FIRST_BACKOFF_MS } from '../../lib/domain/acme/attempts.ts'
import { planRequests, type Request } from '../../lib/domain/acme/requests.ts'
import { readAcmeSettings, type Settings } from '../../lib/domain/acme/settings.ts'
import { readZones } from '../../lib/domain/acme/zones.ts'
import { CLASS_NAME, type Ingress, type IngressClass } from '../../lib/domain/ingress/class.ts'
import { errorMessage } from '../../lib/util/errors.ts'
import { ACCOUNT } from './account.ts'
import { createIssuer } from './issuer.ts'
import { loadPending, type Pending } from './pending.ts'
import { ORDER_TIMEOUT_MS, reconcileCertificate } from './reconcile.ts'
import type { RenewalCheck } from './renewal.ts'
import { TLS_TYPE } from './secrets.ts'

export interface AcmeOptions {
  readonly client: ApiClient
  readonly ingresses: Pick<Informer<Ingress>, 'get' | 'list' | 'subscribe'>
  readonly ingressClasses: Pick<Informer<IngressClass>, 'get' | 'list' | 'subscribe'>
  readonly events: Pick<EventRecorder, 'record'>
  readonly log: Logger
  /** The port on which the machines answer challenges. Defaults to 80. */
  readonly httpPort?: number
  /** The delay after the first failed order. Defaults to one minute. */
  readonly firstBackoffMs?: number
}

interface Desired {
  readonly request: Request
  readonly settings: Settings
  /** The recorded attempts; a user removes them to retry immediately. */
  readonly attempts: readonly (string | undefined)[]
}

const WORKERS = 4
const CLEANUP_RETRY_MS = 600_000

export function createAcme(options: AcmeOptions): Runnable {
  const { client, ingresses, ingressClasses, events, log, httpPort = 80, firstBackoffMs = FIRST_BACKOFF_MS } = options
  const shared = { client, events, log, firstBackoffMs, issue: createIssuer(client, httpPort) }
  const checks = new Map<string, RenewalCheck>()
  let desired = new Map<string, Desired>()
  const ingressesOf = ({ namespace, ingresses: names }: Request) =>
    names.map((name) => ingresses.get(`${namespace}/${name}`))

  const reconcile: Reconcile = async ({ name: key }, { signal }) => {
    const wanted = desired.get(key)
    const pending = await loadPending(client, key, signal)
    let result: Result = DONE
    if (wanted !== undefined)
      result = await reconcileCertificate(key, { ...shared, ...wanted, checks, pending, signal })
    else {
      checks.delete(key)
      await pending.save({ order: undefined })
    }
    if (await removeRecords(options, pending, objectOf(key), signal)) return result
    return { requeueAfterMs: Math.min(result.requeueAfterMs ?? Infinity, CLEANUP_RETRY_MS) }
  }
  const objectOf = (key: string) => {
    const request = desired.get(key)?.request
    return request && ingressesOf(request)[0]
  }
  const controller = createController({
    name: 'acme',
    reconcile,
    log,
    workers: WORKERS,
    timeoutMs: ORDER_TIMEOUT_MS + 60_000,
    warnings: { events, objectOf },
  })
  const replan = (): void => {
    const settings = readAcmeSettings(ingressClasses.get(CLASS_NAME)?.metadata)
    const before = desired
    desired = new Map()
    if (settings !== undefined)
      for (const [key, request] of planRequests(ingresses.list(), ingressClasses.list())) {
        const attempts = ingressesOf(request).map((ingress) => ingress?.metadata.annotations?.[ACME_ATTEMPTS])
        desired.set(key, { request, settings, attempts })
      }
    for (const key of new Set([...before.keys(), ...desired.keys()]))
      if (!isDeepStrictEqual(certificateInputs(before.get(key)), certificateInputs(desired.get(key))))
        controller.enqueue(key)
  }
  const onChange = (key: string): void => {
    if (desired.has(key)) controller.enqueue(key)
  }
  const secrets = createInformer({ client, kind: Secret, fieldSelector: `type=${TLS_TYPE}`, log, onChange })
  // Finds the leftovers of Ingresses that were deleted while no controller was running.
  const orders = createInformer({
    client,
    kind: Secret,
    namespace: ACCOUNT.namespace,
    fieldSelector: `type=${ACME_ORDER_TYPE}`,
    log,
  })
  orders.subscribe((name) => {
    const key = orders.get(name)?.metadata.annotations?.[ACME_ORDER_FOR]
    if (key !== undefined && !desired.has(key)) controller.enqueue(key)
  })
  const trigger = createTrigger('acme trigger', [ingresses, ingressClasses], replan)
  return group('acme', [controller, trigger, secrets, orders])
}

/** Returns false if challenge records remain. That is reported, but does not delay the certificate. */
async function removeRecords(
  { client, ingressClasses, events, log }: AcmeOptions,
  pending: Pending,
  ingress: Ingress | undefined,
  signal: AbortSignal,
): Promise<boolean> {
  if (pending.records.length === 0) return true
  const { ChallengeRecords } = await import('./dns/records.ts')
  const zones = readZones(ingressClasses.get(CLASS_NAME)?.metadata)
  try {
    await new ChallengeRecords({ client, zones, pending, signal }).removeAll()
    return true
  } catch (error) {
    signal.throwIfAborted()
    const message = `Failed to remove the TXT records of a challenge, and will retry: ${errorMessage(error)}`
    log.warn({ error: errorMessage(error) }, 'cannot remove challenge records')
    if (ingress) events.record(ingress, { type: 'Warning', reason: 'ChallengeCleanupFailed', message })
    return false
  }
}

/** A machine that comes or goes changes the addresses of every Ingress, but does not affect any certificate. */
function certificateInputs(desired: Desired | undefined): unknown {
  return desired && { ...desired, request: { ...desired.request, addresses: desired.request.addresses.length > 0 } }
}
