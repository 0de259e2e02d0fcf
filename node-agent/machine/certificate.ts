/**
 * Requests a host's certificate, and renews a machine's before it expires or when the fleet's CA is rotated. The
 * private key never leaves the host.
 */

import { randomBytes, X509Certificate } from 'node:crypto'
import type { Logger } from 'pino'
import { MACHINE_SIGNER } from '../../crds/keys/access.ts'
import { CertificateSigningRequest } from '../../crds/kubernetes/index.ts'
import { backoffMs, createBackoff } from '../../lib/async/backoff.ts'
import type { ApiReader, ApiWriter } from '../../lib/client/client.ts'
import type { Result } from '../../lib/controller/controller.ts'
import { AGAIN, createLoop, type Loop } from '../../lib/controller/loop.ts'
import type { Runnable } from '../../lib/controller/runnable.ts'
import { admittedHosts } from '../../lib/domain/access/bootstrap-token.ts'
import { writeDurable } from '../../lib/os/durable-file.ts'
import { createCsr, keyHash, renewalDueMs, type Subject, splitPemCertificates } from '../../lib/pki/certificates.ts'
import { sleep, sleepUntilClockStep, systemClock } from '../../lib/time/clock.ts'
import { withDeadline } from '../../lib/time/deadline.ts'
import { errorMessage } from '../../lib/util/errors.ts'

export interface CertificateOptions {
  /** Authenticated with a join token or as the machine. */
  readonly client: Pick<ApiReader & ApiWriter, 'get' | 'create'>
  /** Prefix of the request's name. */
  readonly host: string
  readonly signerName: string
  readonly subject: Subject
  /** PEM (PKCS #8), ECDSA P-256. */
  readonly key: string
  /** Called once if the request of a joining host waits for an administrator. */
  readonly onWaiting?: (request: string) => void
  readonly signal: AbortSignal
}

/** The request was denied. The message gives the cause and the next step. */
export class RequestDenied extends Error {
  /** The reason of the request's condition, such as NameTaken. */
  readonly reason: string | undefined

  constructor(message: string, reason: string | undefined) {
    super(message)
    this.reason = reason
  }
}

const POLL_MS = 50
const SLOW_POLL_MS = 1_000
const AUTO_APPROVAL_MS = 3_000

/** The certificate with its chain, PEM. Rejects with a RequestDenied, an ApiError, or the signal's reason. */
export async function requestCertificate(options: CertificateOptions): Promise<string> {
  const { client, host, signerName, subject, key, onWaiting, signal } = options
  const { metadata, spec } = await client.create(
    CertificateSigningRequest,
    {
      metadata: { name: `${host}-${randomBytes(4).toString('hex')}` },
      spec: {
        request: Buffer.from(await createCsr(key, subject)).toString('base64'),
        signerName,
        usages: ['digital signature', 'client auth', 'server auth'],
      },
    },
    { signal },
  )
  const needsAdministrator = admittedHosts(spec.groups ?? []) === undefined
  const begun = performance.now()
  for (let isSlow = false; ; ) {
    const { status } = await client.get(CertificateSigningRequest, metadata.name, { signal })
    if (status?.certificate) return Buffer.from(status.certificate, 'base64').toString()
    const denied = status?.conditions?.find(({ type }) => type === 'Denied' || type === 'Failed')
    if (denied) throw new RequestDenied(denied.message || `the request ${metadata.name} was denied`, denied.reason)
    if (!isSlow && performance.now() - begun > AUTO_APPROVAL_MS) {
      isSlow = true
      if (needsAdministrator) onWaiting?.(metadata.name)
    }
    if (!(await sleep(systemClock, isSlow ? SLOW_POLL_MS : POLL_MS, signal))) throw signal.reason
  }
}

/** PEM: the machine's certificate and key, and the CA for verifying peers. */
export interface MachineTls {
  readonly cert: string | Buffer
  readonly key: string | Buffer
  readonly ca: string | Buffer
}

export interface RenewalOptions {
  /** Authenticated as the machine. */
  readonly client: CertificateOptions['client']
  readonly machineName: string
  readonly subject: Subject
  readonly tls: MachineTls
  /** Clients that read this file pick up the renewed certificate. */
  readonly certificateFile: string
  /** Persists the trusted CAs (PEM) for `client` and for the next start. */
  readonly saveTrustBundle: (ca: string) => Promise<void>
  readonly log: Logger
}

interface RenewalFailure {
  readonly expiryMs: number
  readonly cause: string
}

export interface Renewal extends Runnable {
  /** Key hashes of the trusted CAs. The first signed the machine's certificate. */
  readonly authorities: readonly string[]
  /** Sets the fleet's CAs. If the machine's differ, it requests a new certificate, which includes them. */
  setAuthorities(authorities: readonly string[]): void
  /** Calls `listener` after every renewal, and immediately if one has already happened. */
  subscribe(listener: (tls: MachineTls) => void): void
  /** Set while the renewal fails repeatedly. */
  readonly failure: RenewalFailure | undefined
  /** Calls `listener` after every check of the expiry, which includes each attempt and each step of the clock. */
  onCheck(listener: () => void): void
}

const RETRIES_PER_LIFE = 100
const RETRY_BACKOFF = { firstMs: 1_000, maxMs: 600_000 }
/** A single failure is normal when the agent starts before a server. */
const REPORTED_FAILURES = 3
const RENEWAL_TIMEOUT_MS = 60_000
const EXPIRED_RETRY_MS = 10_000
const MAX_SLEEP_MS = 86_400_000
/** Backoff while a CA rotation waits for this machine. */
const CA_ROTATION_BACKOFF = { firstMs: 1_000, maxMs: 300_000 }

/** Renews the machine's certificate after two thirds of its lifetime, and when the fleet's CAs change. */
export function certificateRenewal(options: RenewalOptions): Renewal {
  const { tls, log } = options
  const listeners: ((tls: MachineTls) => void)[] = []
  const loop = createLoop()
  const checkListeners: (() => void)[] = []
  let own = tls
  let failures = 0
  let failure: RenewalFailure | undefined
  let wanted: string | undefined
  const isRotationPending = () => wanted !== undefined && wanted !== authoritiesOf(own).join()
  /** Resolves with whether it succeeded. */
  const tryRenew = async (signal: AbortSignal): Promise<boolean> => {
    const { validTo: until } = new X509Certificate(own.cert)
    try {
      own = await withDeadline(signal, RENEWAL_TIMEOUT_MS, (deadline) => renewCertificate(options, own, deadline))
      failures = 0
      failure = undefined
      log.info({ until: new X509Certificate(own.cert).validTo }, "renewed the machine's certificate")
      for (const listener of listeners) listener(own)
      return true
    } catch (error) {
      failures += 1
      if (failures >= REPORTED_FAILURES) failure = { expiryMs: Date.parse(until), cause: errorMessage(error) }
      // The heartbeat reports an expired certificate.
      const level = Date.parse(until) <= Date.now() ? 'debug' : 'warn'
      if (!signal.aborted) log[level]({ err: error, until }, "failed to renew the machine's certificate; will retry")
      return false
    }
  }
  const rotationBackoff = createBackoff(CA_ROTATION_BACKOFF)
  const sync = async (signal: AbortSignal): Promise<Result> => {
    const current = new X509Certificate(own.cert)
    const dueInMs = renewalDueMs(current) - Date.now()
    if (dueInMs > 0 && !isRotationPending()) {
      rotationBackoff.reset()
      failures = 0
      failure = undefined
      return { requeueAfterMs: Math.min(dueInMs, MAX_SLEEP_MS) }
    }
    const isRenewed = await tryRenew(signal)
    if (isRotationPending()) {
      // The signing server may not know all CAs yet. Every `setAuthorities` would cut a requeue delay short.
      await sleep(systemClock, rotationBackoff.nextMs(), signal)
      return AGAIN
    }
    if (!isRenewed) return { requeueAfterMs: Math.min(backoffMs(RETRY_BACKOFF, failures), retryMs(current)) }
    // A new certificate is due at once if this host's clock is far ahead.
    const isStillDue = renewalDueMs(new X509Certificate(own.cert)) <= Date.now()
    return isStillDue ? { requeueAfterMs: retryMs(current) } : AGAIN
  }
  return {
    name: 'certificate renewal',
    get authorities() {
      return authoritiesOf(own)
    },
    setAuthorities: (authorities) => {
      wanted = authorities.join()
      if (isRotationPending()) loop.wake()
    },
    subscribe: (listener) => {
      listeners.push(listener)
      if (own !== tls) listener(own)
    },
    get failure() {
      return failure
    },
    onCheck: (listener) => void checkListeners.push(listener),
    start: (signal) => runChecks(loop, () => sync(signal), checkListeners, signal),
  }
}

/** Timers follow neither a step of the clock nor the time that the host was suspended. */
async function runChecks(
  loop: Loop,
  check: () => Promise<Result>,
  listeners: readonly (() => void)[],
  signal: AbortSignal,
): Promise<void> {
  const sync = async (): Promise<Result> => {
    const result = await check()
    for (const listener of listeners) listener()
    return result
  }
  const wakeOnClockSteps = async (): Promise<void> => {
    while (await sleepUntilClockStep(systemClock, MAX_SLEEP_MS, signal)) loop.wake()
  }
  await Promise.all([loop.run({ sync, isLongRunning: true }, signal), wakeOnClockSteps()])
}

function retryMs({ validFrom, validTo }: X509Certificate): number {
  if (Date.parse(validTo) <= Date.now()) return EXPIRED_RETRY_MS
  return Math.min((Date.parse(validTo) - Date.parse(validFrom)) / RETRIES_PER_LIFE, MAX_SLEEP_MS)
}

/** Stores the CAs first, so that after a crash in between the machine and the server still trust each other. */
async function renewCertificate(options: RenewalOptions, own: MachineTls, signal: AbortSignal): Promise<MachineTls> {
  const { client, machineName: host, subject, certificateFile, saveTrustBundle } = options
  const key = String(own.key)
  const cert = await requestCertificate({ client, host, signerName: MACHINE_SIGNER, subject, key, signal })
  const shown = splitPemCertificates(cert).slice(1)
  const authorities = shown.filter((one) => new X509Certificate(one).checkIssued(new X509Certificate(one))).join('')
  const ca = authorities || String(own.ca)
  if (ca !== String(own.ca)) await saveTrustBundle(ca)
  await writeDurable(certificateFile, cert, 0o644)
  return { ...own, cert, ca }
}

function authoritiesOf({ cert, ca }: MachineTls): string[] {
  const leaf = new X509Certificate(cert)
  const keys = splitPemCertificates(String(ca)).map((one) => new X509Certificate(one).publicKey)
  const signed = keys.filter((key) => leaf.verify(key))
  return [...new Set([...signed, ...keys].map(keyHash))]
}
