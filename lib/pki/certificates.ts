/** Generates, signs and stores keys and certificates. */
import {
  createHash,
  createPrivateKey,
  createPublicKey,
  generateKeyPair,
  type KeyObject,
  webcrypto,
  X509Certificate,
} from 'node:crypto'
import { readFile } from 'node:fs/promises'
import { isIP } from 'node:net'
import { join } from 'node:path'
import { promisify } from 'node:util'
import type { Extension, JsonGeneralNames } from '@peculiar/x509'
import { writeDurable } from '../os/durable-file.ts'

/** A certificate (PEM, the leaf first) and its private key (PEM, PKCS #8). */
export interface KeyPair {
  readonly certificate: string
  readonly key: string
}

const KEY_MODE = 0o600
const CERTIFICATE_MODE = 0o644
const generate = promisify(generateKeyPair)

/** A fresh ECDSA P-256 private key, PEM (PKCS #8). */
export async function generatePrivateKey(): Promise<string> {
  const { privateKey } = await generate('ec', { namedCurve: 'P-256' })
  return privateKey.export({ type: 'pkcs8', format: 'pem' }).toString()
}

export function publicKeyOf(key: string): KeyObject {
  return createPublicKey(createPrivateKey(key))
}

/** Reads `<directory>/<name>.key`. Undefined if it is missing or invalid. */
export async function readKey(directory: string, name: string): Promise<string | undefined> {
  const text = await readText(join(directory, `${name}.key`))
  return text !== undefined && parses(() => createPrivateKey(text)) ? text : undefined
}

/** Reads `<directory>/<name>.crt`, including its chain. Undefined if it is missing or invalid. */
export async function readCertificate(directory: string, name: string): Promise<string | undefined> {
  const text = await readText(join(directory, `${name}.crt`))
  return text !== undefined && parses(() => new X509Certificate(text)) ? text : undefined
}

/** Undefined unless both files exist and match; a crash may have updated only one. */
export async function readPair(directory: string, name: string): Promise<KeyPair | undefined> {
  const [key, certificate] = await Promise.all([readKey(directory, name), readCertificate(directory, name)])
  if (key === undefined || certificate === undefined || !keyMatchesCertificate({ certificate, key })) return undefined
  return { certificate, key }
}

export function keyMatchesCertificate({ certificate, key }: KeyPair): boolean {
  return new X509Certificate(certificate).checkPrivateKey(createPrivateKey(key))
}

export function writeKey(directory: string, name: string, key: string): Promise<void> {
  return writeDurable(join(directory, `${name}.key`), key, KEY_MODE)
}

export function writeCertificate(directory: string, name: string, certificate: string): Promise<void> {
  return writeDurable(join(directory, `${name}.crt`), certificate, CERTIFICATE_MODE)
}

async function readText(path: string): Promise<string | undefined> {
  try {
    return await readFile(path, 'utf8')
  } catch (error) {
    if (error instanceof Error && 'code' in error && error.code === 'ENOENT') return undefined
    throw new Error(`reading ${path}`, { cause: error })
  }
}

function parses(parse: () => unknown): boolean {
  try {
    parse()
    return true
  } catch {
    return false
  }
}

/**
 * `sha256:<hex>` of the SubjectPublicKeyInfo, as in `--ca-hash` and `status.keyHashes`. It identifies the key, so it
 * survives certificate renewal.
 */
export function keyHash(publicKey: KeyObject): string {
  const spki = publicKey.export({ type: 'spki', format: 'der' })
  return `sha256:${createHash('sha256').update(spki).digest('hex')}`
}

const DAY_MS = 86_400_000
const CLOCK_SKEW_MS = 5 * 60_000 // backdating, for machines whose clocks are behind

/** The lifetime of the certificates that servers and machines renew themselves. */
export const LEAF_DAYS = 365

/** The lifetime of a CA certificate. */
export const CA_DAYS = 3_650
/** A CA certificate is renewed with half its lifetime left, so that its copies have years to follow. */
export const CA_RENEWAL_DAYS = CA_DAYS / 2

/**
 * The start of a certificate that is renewed automatically. A server cannot tell a wrong clock from a long downtime,
 * so whatever it renews while its clock is ahead must still be valid after the correction.
 */
export const UNIX_EPOCH_MS = 0

export interface Validity {
  readonly notBefore: Date
  readonly notAfter: Date
}

/** Ends `days` from now. By default, it starts slightly in the past. */
export function validity(days: number, nowMs: number, startMs = nowMs - CLOCK_SKEW_MS): Validity {
  return { notBefore: new Date(startMs), notAfter: new Date(nowMs + days * DAY_MS) }
}

/** True if the certificate expires within `days` or is not yet valid (the clock was set back). */
export function expiresWithin(certificate: X509Certificate, days: number, nowMs: number): boolean {
  return Date.parse(certificate.validTo) - nowMs < days * DAY_MS || Date.parse(certificate.validFrom) > nowMs
}

/** When a third of the lifetime is left, which is time to notice and fix a failing renewal. Backdating is ignored. */
export function renewalDueMs({ validFrom, validTo }: Pick<X509Certificate, 'validFrom' | 'validTo'>): number {
  const toMs = Date.parse(validTo)
  return toMs - Math.min(toMs - Date.parse(validFrom), LEAF_DAYS * DAY_MS) / 3
}

/** The ID by which an ACME server knows a certificate (RFC 9773). Undefined without an authority key identifier. */
export async function certificateId(pem: string): Promise<string | undefined> {
  const x509 = await loadX509()
  const leaf = new X509Certificate(pem)
  const keyId = new x509.X509Certificate(leaf.toString()).getExtension(x509.AuthorityKeyIdentifierExtension)?.keyId
  // DER puts a zero byte before a positive integer whose first bit is set.
  const serial = leaf.serialNumber.replace(/^(?=[89A-F])/, '00')
  return keyId && [keyId, serial].map((hex) => Buffer.from(hex, 'hex').toString('base64url')).join('.')
}

/** A certificate subject. Kept structured, so that names are never concatenated and reparsed. */
export interface Subject {
  readonly commonName: string
  readonly organizations?: readonly string[]
}

/** A leaf certificate to sign. `names` are DNS names and IP addresses; `codeSigning` is for OS releases. */
export interface CertificateTemplate {
  readonly subject: Subject
  readonly publicKey: KeyObject
  readonly names: readonly string[]
  readonly serverAuth: boolean
  readonly clientAuth: boolean
  readonly codeSigning?: boolean
  readonly notBefore: Date
  readonly notAfter: Date
}

/** A CA's subject and its ECDSA P-256 private key in PEM format (PKCS #8). */
export interface Issuer {
  readonly subject: Subject
  readonly key: string
}

const ALGORITHM = { name: 'ECDSA', namedCurve: 'P-256', hash: 'SHA-256' } as const

/** Signs an end entity's certificate; PEM. */
export async function signLeaf(issuer: Issuer, template: CertificateTemplate): Promise<string> {
  const x509 = await loadX509()
  const keys = await keyPair(issuer.key)
  const { digitalSignature } = x509.KeyUsageFlags
  const uses = [
    ...(template.serverAuth ? [x509.ExtendedKeyUsage.serverAuth] : []),
    ...(template.clientAuth ? [x509.ExtendedKeyUsage.clientAuth] : []),
    // OpenSSL requires both usages to verify CMS signatures.
    ...(template.codeSigning ? [x509.ExtendedKeyUsage.codeSigning, x509.ExtendedKeyUsage.emailProtection] : []),
  ]
  const publicKey = spki(template.publicKey)
  const extensions: Extension[] = [
    new x509.BasicConstraintsExtension(false, undefined, true),
    new x509.KeyUsagesExtension(digitalSignature, true),
    new x509.ExtendedKeyUsageExtension(uses),
    await x509.SubjectKeyIdentifierExtension.create(publicKey),
    await x509.AuthorityKeyIdentifierExtension.create(keys.publicKey),
  ]
  if (template.names.length > 0) extensions.push(new x509.SubjectAlternativeNameExtension(generalNames(template.names)))
  const certificate = await x509.X509CertificateGenerator.create({
    subject: jsonName(template.subject),
    issuer: jsonName(issuer.subject),
    notBefore: template.notBefore,
    notAfter: template.notAfter,
    signingAlgorithm: ALGORITHM,
    publicKey,
    signingKey: keys.privateKey,
    extensions,
  })
  return `${certificate.toString('pem')}\n`
}

/** A PKCS #10 request (PEM) for the public half of `key`, signed with it. */
export async function createCsr(key: string, subject: Subject): Promise<string> {
  const x509 = await loadX509()
  const keys = await keyPair(key)
  const request = await x509.Pkcs10CertificateRequestGenerator.create({
    name: jsonName(subject),
    signingAlgorithm: ALGORITHM,
    keys,
  })
  return `${request.toString('pem')}\n`
}

/** Parses a PKCS #10 request (PEM) and verifies its signature. Throws if it is invalid. */
export async function parseCsr(pem: string): Promise<{ readonly subject: Subject; readonly publicKey: KeyObject }> {
  const x509 = await loadX509()
  const request = new x509.Pkcs10CertificateRequest(pem)
  const publicKey = createPublicKey({ key: Buffer.from(request.publicKey.rawData), format: 'der', type: 'spki' })
  if (publicKey.asymmetricKeyDetails?.namedCurve !== 'prime256v1') throw new Error('the key is not an ECDSA P-256 key')
  if (!(await request.verify())) throw new Error('the request is not signed by its own key')
  const subject = request.subjectName
  const [commonName = '', ...more] = subject.getField('CN')
  if (more.length > 0) throw new Error('the request has several common names')
  return { subject: { commonName, organizations: subject.getField('O') }, publicKey }
}

/**
 * Self-signs a CA certificate; re-signing the same key keeps existing leaves valid. With `other`, cross-signs that CA
 * instead, so that clients that trust `issuer` can trust it too.
 */
export async function signCaCertificate(
  issuer: Issuer,
  notBefore: Date,
  notAfter: Date,
  other = issuer,
): Promise<string> {
  const x509 = await loadX509()
  const [keys, { publicKey }] = await Promise.all([keyPair(issuer.key), keyPair(other.key)])
  const { keyCertSign, cRLSign } = x509.KeyUsageFlags
  const certificate = await x509.X509CertificateGenerator.create({
    subject: jsonName(other.subject),
    issuer: jsonName(issuer.subject),
    notBefore,
    notAfter,
    signingAlgorithm: ALGORITHM,
    publicKey,
    signingKey: keys.privateKey,
    extensions: [
      new x509.BasicConstraintsExtension(true, 0, true), // path length 0: no intermediate CAs
      new x509.KeyUsagesExtension(keyCertSign | cRLSign, true),
      await x509.SubjectKeyIdentifierExtension.create(publicKey),
      await x509.AuthorityKeyIdentifierExtension.create(keys.publicKey),
    ],
  })
  return `${certificate.toString('pem')}\n`
}

const PEM_CERTIFICATE = /-----BEGIN CERTIFICATE-----[^-]+-----END CERTIFICATE-----\n?/g

export function splitPemCertificates(pem: string): string[] {
  return pem.match(PEM_CERTIFICATE) ?? []
}

/** Skips damaged certificates. */
export function parseCertificates(pem: string): X509Certificate[] {
  return splitPemCertificates(pem).flatMap((one) => {
    try {
      return new X509Certificate(one)
    } catch {
      return []
    }
  })
}

/** Whether two PEM bundles have a CA in common. Compares keys, because each server renews its own CA certificate. */
export function hasCommonCa(bundle: string, otherBundle: string): boolean {
  const others = parseCertificates(otherBundle)
  return parseCertificates(bundle).some(({ publicKey }) => others.some((other) => other.publicKey.equals(publicKey)))
}

/**
 * Returns the CA with this key hash and any CA that it cross-signed; servers present both during a rotation. Empty if
 * no certificate matches the hash.
 */
export function selectPinnedCas(hash: string, shown: readonly X509Certificate[]): X509Certificate[] {
  const all = shown.filter(({ ca }) => ca)
  const known = all.filter(({ publicKey }) => keyHash(publicKey) === hash)
  const crossSigned = all.filter((one) => known.some(({ publicKey }) => one.verify(publicKey)))
  const hashes = new Set([...known, ...crossSigned].map(({ publicKey }) => keyHash(publicKey)))
  return all.filter((one) => hashes.has(keyHash(one.publicKey)) && one.checkIssued(one) && one.verify(one.publicKey))
}

/** Loaded on demand, which saves a quarter of a second when nothing needs signing. */
async function loadX509(): Promise<typeof import('@peculiar/x509')> {
  await import('reflect-metadata') // x509's decorators read it while they load, so it goes first
  return import('@peculiar/x509')
}

function jsonName({ commonName, organizations = [] }: Subject): Record<string, string[]>[] {
  return [...organizations.map((organization) => ({ O: [organization] })), { CN: [commonName] }]
}

function generalNames(names: readonly string[]): JsonGeneralNames {
  return names.map((value) => ({ type: isIP(value) ? 'ip' : 'dns', value }))
}

async function keyPair(pem: string): Promise<webcrypto.CryptoKeyPair> {
  const key = createPrivateKey(pem)
  const pkcs8 = key.export({ type: 'pkcs8', format: 'der' })
  const [privateKey, publicKey] = await Promise.all([
    webcrypto.subtle.importKey('pkcs8', pkcs8, ALGORITHM, false, ['sign']),
    webcrypto.subtle.importKey('spki', spki(createPublicKey(key)), ALGORITHM, true, ['verify']),
  ])
  return { privateKey, publicKey }
}

function spki(publicKey: KeyObject): Buffer {
  return publicKey.export({ type: 'spki', format: 'der' })
}
