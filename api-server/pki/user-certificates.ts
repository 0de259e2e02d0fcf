/** Renews the administrator's certificate, and records the users' certificates that are in use for the diagnosis. */
import type { X509Certificate } from 'node:crypto'
import type { TLSSocket } from 'node:tls'
import type { Logger } from 'pino'
import { CONTROLLERS_USER, claimsToBeMachine, MASTERS_GROUP } from '../../crds/access/identity.ts'
import { Lease } from '../../crds/index.ts'
import { CREDENTIAL_ANNOTATION } from '../../crds/keys/access.ts'
import type { ApiObject, Kind } from '../../crds/kind/kind.ts'
import type { CredentialStatus } from '../../lib/client/client-config.ts'
import {
  CREDENTIAL_NAMESPACE,
  CREDENTIAL_PREFIX,
  type CredentialRecord,
  describeRenewal,
  readCredentialRecord,
} from '../../lib/domain/access/credential-record.ts'
import { keyHash, LEAF_DAYS, parseCertificates, renewalDueMs, UNIX_EPOCH_MS } from '../../lib/pki/certificates.ts'
import { describeExpiry, needsReplacement } from '../../lib/pki/expiry.ts'
import { readPeerCertificate } from '../../lib/pki/peer-certificate.ts'
import { readSubject } from '../../lib/pki/subject.ts'
import { memoize, memoizeByObject } from '../../lib/util/memoize.ts'
import { parseAddress } from '../address.ts'
import { objectOf } from '../registry/entry.ts'
import { forbidden, ignoreStatus } from '../registry/errors.ts'
import type { ObjectLocation, Registry } from '../registry/registry.ts'
import { ADMIN, type Pki } from './files.ts'

interface Deps {
  readonly registry: Registry
  readonly pki: Pki
  /** As `HOST:PORT`. */
  readonly listServers: () => readonly string[]
  readonly log: Logger
}

interface PresentedCertificate {
  readonly certificate: X509Certificate
  readonly record: CredentialRecord
  /** The name of its Lease. */
  readonly name: string
  /** When its use was last recorded, in Unix milliseconds. */
  recordedMs: number
}

const DAY_MS = 86_400_000
/** Any use leaves a kubeconfig valid for eleven more months, and it is rewritten at most monthly. */
const RENEWAL_REMAINING_MS = (LEAF_DAYS - 30) * DAY_MS
/** A shorter certificate is meant to expire. */
const MIN_LIFETIME_MS = 7 * DAY_MS
/** Before 0.3.0, servers backdated certificates by five minutes. */
const LEGACY_LIFETIME_MS = LEAF_DAYS * DAY_MS + 300_000
const RECORD_INTERVAL_MS = 3_600_000
const MAX_CACHED_BUNDLE_LENGTH = 16_384

// Every new connection needs these results, which take public-key operations.
const recordNameOf = memoizeByObject(
  ({ publicKey }: X509Certificate) => CREDENTIAL_PREFIX + keyHash(publicKey).slice(-12),
)
const createSignatureCheck = memoize((caBundle) => {
  const [newestCa] = parseCertificates(caBundle)
  return memoizeByObject(
    (certificate: X509Certificate) => newestCa !== undefined && certificate.verify(newestCa.publicKey),
  )
}, MAX_CACHED_BUNDLE_LENGTH)

/** Every method takes the connection of an authenticated request. */
export class UserCertificates {
  readonly #deps: Deps
  readonly #presented = new WeakMap<TLSSocket, PresentedCertificate | undefined>()
  readonly #writing = new Set<string>()

  constructor(deps: Deps) {
    this.#deps = deps
  }

  describe(socket: TLSSocket): CredentialStatus {
    const record = this.#read(socket)?.record
    const isRenewalDue = record?.isRenewable === true && Date.parse(record.validTo) - Date.now() < RENEWAL_REMAINING_MS
    return { caCertificate: this.#deps.pki.caCertificate, isRenewalDue, warning: record && describeWarning(record) }
  }

  /** Records the use in the background. Returns a warning for the client if the certificate is about to expire. */
  recordUse(socket: TLSSocket): string | undefined {
    const presented = this.#read(socket)
    if (presented === undefined) return undefined
    const { name, record, recordedMs } = presented
    if (Date.now() - recordedMs > RECORD_INTERVAL_MS && !this.#writing.has(name)) {
      presented.recordedMs = Date.now()
      if (!this.#mayBeServerFile(socket, presented)) void this.#save(presented)
    }
    return describeWarning(record)
  }

  /** Signs the same key for another year. Rejects with 403 unless the certificate is renewable. */
  async renew(socket: TLSSocket): Promise<string> {
    const presented = this.#read(socket)
    // Checked again, because a CA rotation may have begun since the connection was opened.
    if (presented === undefined || !this.#isRenewable(presented.certificate))
      throw forbidden("only the administrator's kubeconfig from the current CA is renewed")
    const { certificate, name, record } = presented
    const renewed = await this.#deps.pki.signClientKey(certificate.publicKey, ADMIN)
    // The record of a copy with an older certificate stays.
    if (this.#findExpiryMs(name) >= Date.parse(record.validTo)) await this.#delete(name)
    return renewed
  }

  /** Deletes the records of certificates that expired long ago, or whose CA was replaced. */
  async prune(): Promise<void> {
    const { registry, pki } = this.#deps
    const issuers = parseCertificates(pki.caCertificate).map(({ subject }) => subject)
    const entries = [...registry.feed.cache(Lease).entries.from('', `${CREDENTIAL_NAMESPACE}/${CREDENTIAL_PREFIX}`)]
    for (const entry of entries) {
      const record = readCredentialRecord(objectOf(entry).metadata, Date.now())
      if (record === undefined || !issuers.includes(record.issuer)) await this.#delete(entry.name)
    }
  }

  #read(socket: TLSSocket): PresentedCertificate | undefined {
    if (!this.#presented.has(socket)) this.#presented.set(socket, this.#parse(socket))
    return this.#presented.get(socket)
  }

  /** Undefined for the fleet's own components, which renew their certificates. */
  #parse(socket: TLSSocket): PresentedCertificate | undefined {
    const certificate = socket.authorized ? readPeerCertificate(socket) : undefined
    if (certificate === undefined) return undefined
    const { issuer, validFrom, validTo } = certificate
    const user = String(readSubject(certificate).CN)
    if (user === CONTROLLERS_USER || claimsToBeMachine({ user, groups: [] })) return undefined
    if (Date.parse(validTo) - Date.parse(validFrom) < MIN_LIFETIME_MS) return undefined
    const source = socket.remoteAddress?.replace(/^::ffff:/, '') ?? ''
    const record = { user, issuer, validFrom, validTo, source, isRenewable: this.#isRenewable(certificate) }
    return { certificate, record, name: recordNameOf(certificate), recordedMs: 0 }
  }

  /** A rotation revokes the certificates of the old CA, so they must not be exchanged for new ones. */
  #isRenewable(certificate: X509Certificate): boolean {
    const { CN, O } = readSubject(certificate)
    if (CN !== ADMIN.commonName || O !== MASTERS_GROUP || !hasDefaultLifetime(certificate)) return false
    const isSignedByNewestCa = createSignatureCheck(this.#deps.pki.caCertificate)
    return isSignedByNewestCa(certificate)
  }

  /** A server renews the kubeconfig in its data directory. Until then, that file and its copies are identical. */
  #mayBeServerFile(socket: TLSSocket, { certificate, record }: PresentedCertificate): boolean {
    if (Date.now() > renewalDueMs(certificate) + DAY_MS) return false
    if (socket.remoteAddress === socket.localAddress || record.source.startsWith('127.')) return true
    return this.#deps.listServers().some((address) => parseAddress(address)?.host === record.source)
  }

  /** Of the certificates for one key, the record keeps the valid one that expires first. */
  async #save({ name, record }: PresentedCertificate): Promise<void> {
    const { registry, log } = this.#deps
    const recordedExpiryMs = this.#findExpiryMs(name)
    if (recordedExpiryMs > Date.now() && recordedExpiryMs <= Date.parse(record.validTo)) return
    const annotations = { [CREDENTIAL_ANNOTATION]: JSON.stringify(record) }
    const lease = { apiVersion: Lease.apiVersion, kind: Lease.kind, metadata: { name, annotations }, spec: {} }
    const annotate = (current: ApiObject): ApiObject => ({ ...current, metadata: { ...current.metadata, annotations } })
    this.#writing.add(name)
    try {
      if (registry.find(locate(name))) await registry.update(locate(name), annotate, undefined)
      else await registry.create(Lease as Kind, CREDENTIAL_NAMESPACE, lease).catch(ignoreStatus(409))
    } catch (err) {
      log.warn({ err, user: record.user }, 'cannot record the use of a certificate, will retry at its next use')
    } finally {
      this.#writing.delete(name)
    }
  }

  /** Zero without a record. */
  #findExpiryMs(name: string): number {
    const entry = this.#deps.registry.find(locate(name))
    const record = entry && readCredentialRecord(objectOf(entry).metadata, Date.now())
    return record ? Date.parse(record.validTo) : 0
  }

  async #delete(name: string): Promise<void> {
    await this.#deps.registry.delete(locate(name)).catch(ignoreStatus(404))
  }
}

/** The servers' own certificates start at the epoch. Any other lifetime was chosen on purpose. */
function hasDefaultLifetime({ validFrom, validTo }: X509Certificate): boolean {
  const startMs = Date.parse(validFrom)
  return startMs === UNIX_EPOCH_MS || Date.parse(validTo) - startMs === LEGACY_LIFETIME_MS
}

function locate(name: string): ObjectLocation {
  return { kind: Lease as Kind, namespace: CREDENTIAL_NAMESPACE, name }
}

function describeWarning(record: CredentialRecord): string | undefined {
  const nowMs = Date.now()
  if (!needsReplacement(record, nowMs)) return undefined
  const expiry = describeExpiry(Date.parse(record.validTo), nowMs)
  return `the client certificate of your kubeconfig ${expiry}; ${describeRenewal(record)}`
}
