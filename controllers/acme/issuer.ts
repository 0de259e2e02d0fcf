/** Obtains a certificate: loads the account, prepares the responses to its challenges, and places the order. */

import { setMaxListeners } from 'node:events'
import { ACME_THUMBPRINT } from '../../crds/keys/ingress.ts'
import { IngressClass } from '../../crds/kubernetes/network.ts'
import { forEachConcurrently } from '../../lib/async/concurrently.ts'
import type { ApiClient } from '../../lib/client/client.ts'
import { EAB_KEY } from '../../lib/domain/acme/credentials.ts'
import type { Request } from '../../lib/domain/acme/requests.ts'
import { checkSettings, type Settings } from '../../lib/domain/acme/settings.ts'
import { checkNamespace, findZone } from '../../lib/domain/acme/zones.ts'
import { CHALLENGE_PATH } from '../../lib/domain/ingress/acme.ts'
import { CLASS_NAME } from '../../lib/domain/ingress/class.ts'
import { bracketed } from '../../lib/http/host.ts'
import { httpRequest } from '../../lib/http/request.ts'
import { certificateId, type KeyPair } from '../../lib/pki/certificates.ts'
import { sleep, systemClock } from '../../lib/time/clock.ts'
import { delayAccount, loadAccount, readCredential } from './account.ts'
import { RefusedError } from './errors.ts'
import type { OrderOptions } from './order.ts'
import type { Pending } from './pending.ts'
import { RetryAfterError } from './retry-after.ts'

interface Job {
  readonly request: Request
  readonly settings: Settings
  readonly pending: Pending
  /** The PEM chain that the order replaces, if the same CA issued it. */
  readonly current: string | undefined
}

export type Issuer = (job: Job, signal: AbortSignal) => Promise<KeyPair>

/** Limits the retries of an order that the CA neither finishes nor rejects. */
const MAX_ORDER_AGE_MS = 7 * 86_400_000

/** `port` is where the machines serve plain HTTP. */
export function createIssuer(client: ApiClient, port: number): Issuer {
  /** Shared by concurrent orders, which would otherwise race to create the account. */
  let registration: { readonly inputs: string; readonly url: Promise<string> } | undefined
  return async (job, signal) => {
    const { request, settings, pending } = job
    // Requests for several hosts and machines run concurrently, and each listens to the signal.
    setMaxListeners(0, signal)
    checkJob(job)
    const { key: accountKey, thumbprint } = await loadAccount(client, settings.directory, signal)
    const body = { metadata: { annotations: { [ACME_THUMBPRINT]: thumbprint } } }
    await client.patch(IngressClass, CLASS_NAME, { type: 'merge', body, signal })
    const options = await prepareOrder(client, job, thumbprint, signal)
    const hosts = request.hosts.filter((host) => !options.dnsHosts.includes(host))
    const silent = await waitForChallengeAnswers({ addresses: request.addresses, port, hosts, thumbprint }, signal)
    const { register, orderCertificate } = await import('./order.ts')
    const { eabKeyId: kid } = settings
    const binding = kid && { externalAccountBinding: { kid, hmacKey: await readCredential(client, EAB_KEY, signal) } }
    const connection = { settings, accountKey, signal, ...binding }
    const inputs = JSON.stringify([settings, thumbprint])
    let accountUrl: string | undefined
    try {
      if (registration?.inputs !== inputs) registration = { inputs, url: register(connection) }
      accountUrl = await registration.url
      return await orderCertificate({ ...connection, accountUrl }, options)
    } catch (error) {
      // The CA may have lost or deactivated the account.
      registration = undefined
      if (error instanceof RefusedError && accountUrl !== undefined) await pending.save({ order: undefined })
      if (error instanceof RetryAfterError && error.isAccountWide)
        await delayAccount(client, settings.directory, error.retryAtMs, signal).catch(() => {
          // The delay is still recorded for this certificate, and the CA repeats it for the next one.
        })
      if (error instanceof RetryAfterError || silent.length === 0) throw error
      const note = `the controller got no challenge response from ${silent.slice(0, 3).join(', ')} on port ${port}`
      throw new Error(`${(error as Error).message} (${note})`, { cause: error })
    }
  }
}

function checkJob({ request, settings }: Job): void {
  const invalid = checkSettings(settings)
  if (invalid !== undefined) throw new Error(`${invalid}; run "flotilla acme enable" with valid settings`)
  const denied = checkNamespace(settings.zones, request.namespace, request.hosts)
  if (denied !== undefined) throw new Error(denied)
}

async function prepareOrder(
  client: ApiClient,
  job: Job,
  thumbprint: string,
  signal: AbortSignal,
): Promise<OrderOptions> {
  const { request, settings, pending, current } = job
  const { hosts, namespace } = request
  const inputs = JSON.stringify([settings.directory, thumbprint, hosts])
  const { order } = pending
  return {
    hosts,
    dnsHosts: hosts.filter((host) => findZone(settings.zones, host) !== undefined),
    replaces: current && (await certificateId(current)),
    previous: order?.inputs === inputs && order.createdMs > Date.now() - MAX_ORDER_AGE_MS ? order : undefined,
    save: (created) => pending.save({ order: { ...created, inputs, createdMs: Date.now() } }),
    publish: async (challenges) => {
      const { ChallengeRecords } = await import('./dns/records.ts')
      await new ChallengeRecords({ client, zones: settings.zones, pending, signal }).publish(namespace, challenges)
    },
  }
}

const TOKEN = 'flotilla-self-check'
const WAIT_MS = 15_000
const REQUEST_TIMEOUT_MS = 2_000
const POLL_MS = 250
const CONCURRENCY = 16
const MAX_BODY_LENGTH = 256

interface SelfCheck {
  readonly addresses: readonly string[]
  readonly port: number
  readonly hosts: readonly string[]
  readonly thumbprint: string
}

/**
 * Waits until the machines answer challenges, because a CA validates only once and limits failures. Returns the
 * addresses that did not answer in time. They do not prevent an order: the CA may reach machines that the controller
 * cannot, and DNS may not list them at all.
 */
async function waitForChallengeAnswers(check: SelfCheck, signal: AbortSignal): Promise<string[]> {
  const deadlineMs = systemClock.monotonicMs() + WAIT_MS
  const pending = new Map(check.addresses.map((address) => [address, [...check.hosts]]))
  const isInTime = () => systemClock.monotonicMs() < deadlineMs
  do {
    await forEachConcurrently([...pending], CONCURRENCY, async ([address, hosts]) => {
      while (hosts[0] !== undefined && isInTime() && (await answers(check, address, hosts[0], signal))) hosts.shift()
      if (hosts.length === 0) pending.delete(address)
    })
  } while (pending.size > 0 && isInTime() && (await sleep(systemClock, POLL_MS, signal)))
  signal.throwIfAborted()
  return [...pending.keys()]
}

async function answers(
  { port, thumbprint }: SelfCheck,
  address: string,
  host: string,
  signal: AbortSignal,
): Promise<boolean> {
  const url = `http://${bracketed(address)}:${port}${CHALLENGE_PATH}${TOKEN}`
  const options = { headers: { host }, timeoutMs: REQUEST_TIMEOUT_MS, connection: { agent: false }, signal }
  const body = await httpRequest(url, options, (response) => response.readTruncatedText(MAX_BODY_LENGTH)).catch(
    () => '',
  )
  return body.trim() === `${TOKEN}.${thumbprint}`
}
