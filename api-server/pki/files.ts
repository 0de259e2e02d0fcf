/**
 * The installation's keys and certificates in `<data-dir>/pki` (0700): the CA, the serving pair, and one pair per
 * stored client. A certificate is reissued if it is corrupt, about to expire, signed by another CA or missing a name.
 * Only the process that holds the data directory writes here.
 */

import { type KeyObject, X509Certificate } from 'node:crypto'
import { statSync } from 'node:fs'
import { mkdir } from 'node:fs/promises'
import { isIP } from 'node:net'
import { join } from 'node:path'
import type { Logger } from 'pino'
import { limiter } from '../../lib/async/limiter.ts'
import { sameJson } from '../../lib/encoding/same-json.ts'
import { sweepTemporaries } from '../../lib/os/durable-file.ts'
import {
  type CertificateTemplate,
  generatePrivateKey,
  type KeyPair,
  keyHash,
  LEAF_DAYS,
  publicKeyOf,
  readKey,
  readPair,
  renewalDueMs,
  type Subject,
  signLeaf,
  UNIX_EPOCH_MS,
  validity,
  writeCertificate,
  writeKey,
} from '../../lib/pki/certificates.ts'
import { readSubject } from '../../lib/pki/subject.ts'
import { sleepUntilClockStep, systemClock } from '../../lib/time/clock.ts'
import { tokenKeyOf } from '../auth/token-key.ts'
import {
  type Authorities,
  type Authority,
  addAuthority,
  dropOldAuthority,
  openAuthorities,
  renewAuthority,
} from './authorities.ts'

export interface ClientRequest {
  readonly commonName: string
  readonly organizations?: readonly string[]
  /** Lifetime in days. Defaults to 365. */
  readonly days?: number
  /** With any name, the certificate is also a serving certificate, as a machine's is. */
  readonly dnsNames?: readonly string[]
  readonly ipAddresses?: readonly string[]
  /** Presented to peers that may trust only the old CA, so it moves to the new CA last during a rotation. */
  readonly needsOldCaTrust?: boolean
}

export interface ClientCredentials extends KeyPair {
  /** `sha256:<hex>` of the public key, as listed in a Machine's `status.keyHashes`. */
  readonly keyHash: string
}

/** Which certificates the new CA signs at the current rotation stage. */
export type SigningScope = 'nothing' | 'clients' | 'everything'

export interface RotationStep {
  readonly next: KeyPair
  readonly signs: SigningScope
  /** Whether the old CA is no longer trusted. */
  readonly dropsOldCa: boolean
}

export interface Pki {
  /** The PEM trust bundle: the CA, followed by the old CA during a rotation. */
  readonly caCertificate: string
  /** `sha256:<hex>` of the newest CA's public key. */
  readonly caHash: string
  /**
   * The CA keys in PEM, newest first. Data encrypted under derived keys must be readable with each of them, because a
   * server that was down may have only the old one.
   */
  authorityKeys(): readonly string[]
  /** Applies a rotation stage and resolves after all managed certificates are renewed for it. Idempotent. */
  applyRotationStep(rotationStep: RotationStep): Promise<void>
  /**
   * The serving pair, stored on disk. Its chain ends in the CA, which a joining machine checks against `--ca-hash`. It
   * is reissued if a name is missing or two thirds of its lifetime have passed, so call this periodically.
   */
  serverCredentials(names: readonly string[]): Promise<KeyPair>
  /** Issues a client pair without storing it. */
  issueClient(request: ClientRequest): Promise<ClientCredentials>
  /** Signs a client's public key, which must be ECDSA P-256. */
  signClientKey(publicKey: KeyObject, request: ClientRequest): Promise<string>
  /** A client pair that is stored as `<file>.key` and `<file>.crt` and renewed like the serving pair. */
  storedClient(file: string, request: ClientRequest): Promise<ClientCredentials>
  /** The administrator's stored pair: `CN=admin, O=system:masters`. */
  adminCredentials(): Promise<ClientCredentials>
  /** Keys for ServiceAccount tokens: the first signs, and all verify. Identical on all servers with the same CAs. */
  tokenKeys(): readonly KeyObject[]
  /**
   * Calls `renew` periodically, well before certificates expire, and whenever the CAs change or the clock is stepped. `renew` must be
   * idempotent and cheap when nothing is due. The returned function stops it.
   */
  startRenewal(renew: () => Promise<unknown>, log: Logger): () => Promise<void>
}

export interface PkiOptions {
  /** Returns Unix milliseconds. */
  readonly now?: () => number
  /** Lifetime of leaf certificates, for tests. Defaults to one year. */
  readonly leafDays?: number
}

interface Template extends Omit<CertificateTemplate, 'publicKey' | 'notBefore' | 'notAfter'> {
  readonly needsOldCaTrust: boolean
}

const RENEWALS_PER_LIFE = 20
const DAY_MS = 86_400_000
const SERVER = 'server'
const SERVER_SUBJECT: Subject = { commonName: 'flotilla' }
export const ADMIN: ClientRequest = { commonName: 'admin', organizations: ['system:masters'] }

/** A clock that reads earlier than the date of this program's file is wrong, as on a host without a clock battery. */
const PROGRAM_TIME_MS = statSync(import.meta.filename).mtimeMs
const plausibleNow = (): number => Math.max(Date.now(), PROGRAM_TIME_MS)

/** Opens the PKI and creates the CA on first start. Throws if a file cannot be read or repaired. */
export async function openPki(dataDir: string, options: PkiOptions = {}): Promise<Pki> {
  const { now = plausibleNow, leafDays = LEAF_DAYS } = options
  const directory = join(dataDir, 'pki')
  await mkdir(directory, { recursive: true, mode: 0o700 })
  await sweepTemporaries(directory, now())
  let state: State = { authorities: await openAuthorities(directory, now()), signs: 'nothing' }
  const serialized = limiter(1)

  const signClientKey = async (
    publicKey: KeyObject,
    template: Template,
    days = leafDays,
    authority = signerOf(state, template),
  ): Promise<string> => {
    const period = validity(days, now(), days < LEAF_DAYS ? undefined : UNIX_EPOCH_MS)
    const certificate = await signLeaf(authority, { ...template, publicKey, ...period })
    return template.serverAuth ? certificate + authority.chain : certificate
  }
  const stored = (file: string, template: Template, days: number): Promise<KeyPair> =>
    serialized(async () => {
      const found = await readPair(directory, file)
      // etcd starts before the rotation's stage is known, and its peers may have dropped the old CA by then.
      const [newest] = state.authorities
      const signer = found && isSignedBy(found, newest) ? newest : signerOf(state, template)
      if (found && isCurrent(found, template, signer, now())) return found
      // A renewal reuses the key, so that a concurrent reader gets a matching pair. A new CA must not certify it again,
      // because it may have been exposed together with the old CA's key.
      const key = found && isSignedBy(found, signer) ? found.key : await generatePrivateKey()
      return writePair(directory, file, {
        key,
        certificate: await signClientKey(publicKeyOf(key), template, days, signer),
      })
    })
  const storedClient = async (file: string, request: ClientRequest): Promise<ClientCredentials> =>
    withKeyHash(await stored(file, clientTemplate(request), request.days ?? leafDays))
  const renewCa = (): Promise<void> =>
    serialized(async () => {
      state = { ...state, authorities: await renewAuthority(directory, state.authorities, now()) }
    })
  const renewals = renewalsEvery(Math.min((leafDays / RENEWALS_PER_LIFE) * DAY_MS, DAY_MS), renewCa)
  const tokenKeys = memoized((keys: readonly string[]) => keys.map(tokenKeyOf))

  return {
    get caCertificate() {
      return state.authorities[0].trusted
    },
    get caHash() {
      return state.authorities[0].hash
    },
    authorityKeys: () => all(state.authorities).map(({ key }) => key),
    applyRotationStep: async (rotationStep) => {
      state = await serialized(() => applyRotationStep(directory, state, rotationStep, now()))
      await renewals.all()
    },
    serverCredentials: (names) => stored(SERVER, serverTemplate(names), leafDays),
    issueClient: async (request) => {
      const key = await generatePrivateKey()
      return withKeyHash({
        key,
        certificate: await signClientKey(publicKeyOf(key), clientTemplate(request), request.days),
      })
    },
    signClientKey: (publicKey, request) => signClientKey(publicKey, clientTemplate(request), request.days),
    storedClient,
    adminCredentials: () => storedClient('admin', ADMIN),
    tokenKeys: () => tokenKeys(signingFirst(state)),
    startRenewal: renewals.keep,
  }
}

/** Writes the key first, because a certificate without its key is unusable. */
async function writePair(directory: string, file: string, pair: KeyPair): Promise<KeyPair> {
  if ((await readKey(directory, file)) !== pair.key) await writeKey(directory, file, pair.key)
  await writeCertificate(directory, file, pair.certificate)
  return pair
}

interface State {
  readonly authorities: Authorities
  /** Applies to the newest CA. */
  readonly signs: SigningScope
}

async function applyRotationStep(
  directory: string,
  state: State,
  { next, signs, dropsOldCa }: RotationStep,
  nowMs: number,
): Promise<State> {
  let { authorities } = state
  if (authorities[0].key !== next.key) authorities = await addAuthority(directory, authorities, next, nowMs)
  if (dropsOldCa && authorities[1]) authorities = await dropOldAuthority(directory, authorities, nowMs)
  return { authorities, signs }
}

const all = (authorities: Authorities): readonly Authority[] => authorities.filter((one) => one !== undefined)

/** Uses the old CA while any peer may trust only that one. */
function signerOf({ authorities, signs }: State, { needsOldCaTrust }: Pick<Template, 'needsOldCaTrust'>): Authority {
  const [newest, old = newest] = authorities
  return signs === 'everything' || (signs === 'clients' && !needsOldCaTrust) ? newest : old
}

/** The CA keys, starting with the one that signs client certificates. */
function signingFirst(state: State): string[] {
  const { key } = signerOf(state, { needsOldCaTrust: false })
  return [key, ...all(state.authorities).flatMap((one) => (one.key === key ? [] : one.key))]
}

/** Runs the registered renewals serially, on a timer and on demand. The timer renews the CA first. */
function renewalsEvery(everyMs: number, renewCa: () => Promise<void>) {
  const kept = new Set<() => Promise<unknown>>()
  const serialized = limiter(1)
  return {
    all: async () => {
      for (const renew of kept) await serialized(renew)
    },
    keep: (renew: () => Promise<unknown>, log: Logger) => {
      const stop = new AbortController()
      kept.add(renew)
      const renewAfterCa = async (): Promise<void> => {
        await renewCa().catch((err: unknown) => log.error({ err }, 'failed to renew the CA certificate, will retry'))
        await serialized(renew)
      }
      const renewing = repeat(renewAfterCa, everyMs, log, stop.signal)
      return () => {
        kept.delete(renew)
        stop.abort()
        return renewing
      }
    },
  }
}

async function repeat(renew: () => Promise<unknown>, everyMs: number, log: Logger, signal: AbortSignal): Promise<void> {
  while (await sleepUntilClockStep(systemClock, everyMs, signal))
    await renew().catch((error: unknown) => log.error({ err: error }, 'failed to renew a certificate, will retry'))
}

/** Returns the same result until the keys change, so that callers can detect a change by identity. */
function memoized<T>(compute: (keys: readonly string[]) => T): (keys: readonly string[]) => T {
  let last: { readonly of: readonly string[]; readonly made: T } | undefined
  return (keys) => {
    if (last === undefined || !sameJson(last.of, keys)) last = { of: keys, made: compute(keys) }
    return last.made
  }
}

function serverTemplate(names: readonly string[]): Template {
  const uses = { serverAuth: true, clientAuth: false, needsOldCaTrust: true }
  return { subject: SERVER_SUBJECT, names: [...new Set(names)], ...uses }
}

function clientTemplate(request: ClientRequest): Template {
  const { commonName, organizations = [], dnsNames = [], ipAddresses = [], needsOldCaTrust = false } = request
  const names = [...dnsNames, ...ipAddresses]
  return {
    subject: { commonName, organizations },
    names,
    serverAuth: names.length > 0,
    clientAuth: true,
    needsOldCaTrust,
  }
}

function withKeyHash(pair: KeyPair): ClientCredentials {
  return { ...pair, keyHash: keyHash(publicKeyOf(pair.key)) }
}

const FIRST_END = '-----END CERTIFICATE-----\n'

/** Whether a stored pair matches the template, is signed by `signer`, and is not due for renewal. */
function isCurrent(pair: KeyPair, template: Template, signer: Authority, nowMs: number): boolean {
  const leaf = new X509Certificate(pair.certificate)
  const chain = pair.certificate.slice(pair.certificate.indexOf(FIRST_END) + FIRST_END.length)
  return (
    isSignedBy(pair, signer) &&
    chain === (template.serverAuth ? signer.chain : '') &&
    nowMs < renewalDueMs(leaf) &&
    nowMs >= Date.parse(leaf.validFrom) && // false if the clock was set back
    hasSubject(leaf, template.subject) &&
    template.names.every((name) => covers(leaf, name))
  )
}

function isSignedBy(pair: KeyPair, signer: Authority): boolean {
  const leaf = new X509Certificate(pair.certificate)
  const authority = new X509Certificate(signer.certificate)
  return leaf.checkIssued(authority) && leaf.verify(authority.publicKey)
}

function covers(leaf: X509Certificate, name: string): boolean {
  if (isIP(name)) return leaf.checkIP(name) !== undefined
  return leaf.checkHost(name, { subject: 'never' }) !== undefined
}

function hasSubject(leaf: X509Certificate, { commonName, organizations = [] }: Subject): boolean {
  const { CN, O } = readSubject(leaf)
  return JSON.stringify([CN, [O ?? []].flat()]) === JSON.stringify([commonName, organizations])
}
