/**
 * The CA on disk: `ca.key` and `ca.crt`, plus `old-ca.…` during a rotation. `ca.crt` then holds both certificates,
 * newest first, so that its readers trust both.
 */
import { X509Certificate } from 'node:crypto'
import { join } from 'node:path'
import { removeDurable } from '../../lib/os/durable-file.ts'
import {
  CA_DAYS,
  CA_RENEWAL_DAYS,
  expiresWithin,
  generatePrivateKey,
  type Issuer,
  type KeyPair,
  keyHash,
  keyMatchesCertificate,
  publicKeyOf,
  readCertificate,
  readKey,
  readPair,
  signCaCertificate,
  splitPemCertificates,
  UNIX_EPOCH_MS,
  validity,
  writeCertificate,
  writeKey,
} from '../../lib/pki/certificates.ts'

export interface Authority extends Issuer {
  /** PEM. */
  readonly certificate: string
  /** `sha256:<hex>` of its public key: what `--ca-hash` pins. */
  readonly hash: string
  /** The PEM bundle of all trusted CAs. */
  readonly trusted: string
  /** The PEM chain that a server sends after a leaf from this CA. It validates against either CA. */
  readonly chain: string
}

/** The newest CA and, during a rotation, the old one. */
export type Authorities = readonly [Authority, Authority?]

const NEWEST = 'ca'
/** Base name of the old CA's files. */
export const OLD_CA_NAME = 'old-ca'

/** Loads the CAs, creating or repairing the newest if needed. Throws if its certificate exists without its key. */
export async function openAuthorities(directory: string, nowMs: number): Promise<Authorities> {
  const [storedKey, text, old] = await Promise.all([
    readKey(directory, NEWEST),
    readCertificate(directory, NEWEST),
    readPair(directory, OLD_CA_NAME),
  ])
  // A crash during `addAuthority` can leave the old certificate with the new key.
  const isHalfWritten =
    text !== undefined && old !== undefined && keyMatchesCertificate({ certificate: text, key: old.key })
  const stored = isHalfWritten ? undefined : text
  if (
    stored !== undefined &&
    (storedKey === undefined || !keyMatchesCertificate({ certificate: stored, key: storedKey }))
  )
    throw new Error(
      `${directory}/ca.crt has no matching ca.key; restore the key from a backup, or remove ca.crt and ca.key to create a new CA, after which every machine must join again`,
    )
  const key = storedKey ?? (await createKey(directory))
  const issuer = issuerOf(key)
  if (old === undefined || old.key === key) {
    const certificate = text !== undefined && !expires(text, nowMs) ? text : await certify(issuer, nowMs)
    if (certificate !== text) await writeCertificate(directory, NEWEST, certificate)
    return [{ ...issuer, certificate, trusted: certificate, chain: certificate }]
  }
  const [own = ''] = splitPemCertificates(stored ?? '')
  const certificate = own !== '' && !expires(own, nowMs) ? own : await certify(issuer, nowMs)
  const [oldCertificate = '', ...crossSigned] = splitPemCertificates(old.certificate)
  const both = certificate + oldCertificate
  if (both !== text) await writeCertificate(directory, NEWEST, both)
  const oldChain = [oldCertificate, ...crossSigned, certificate].join('')
  return [
    { ...issuer, certificate, trusted: both, chain: both },
    { ...issuerOf(old.key), certificate: oldCertificate, trusted: both, chain: oldChain },
  ]
}

/** Renews the certificate of the newest CA if it is due. The key stays, so everything that it signed remains valid. */
export async function renewAuthority(directory: string, authorities: Authorities, nowMs: number): Promise<Authorities> {
  const [newest] = authorities
  if (!expires(newest.certificate, nowMs)) return authorities
  // `openAuthorities` would create or adopt another CA, which no client of the running server trusts.
  if ((await readKey(directory, NEWEST)) !== newest.key)
    throw new Error(`${directory}/ca.key is missing or was replaced; restore it from another server or a backup`)
  return openAuthorities(directory, nowMs)
}

/** Generates a CA without storing it. */
export async function newAuthority(nowMs: number): Promise<KeyPair> {
  const key = await generatePrivateKey()
  return { key, certificate: await certify(issuerOf(key), nowMs) }
}

/** Makes `next` the newest CA. `openAuthorities` repairs the files after a crash. */
export async function addAuthority(directory: string, [current]: Authorities, next: KeyPair, nowMs: number) {
  const { notBefore, notAfter } = validity(CA_DAYS, nowMs, UNIX_EPOCH_MS)
  const crossSigned = await signCaCertificate(issuerOf(next.key), notBefore, notAfter, current)
  await writeKey(directory, OLD_CA_NAME, current.key)
  await writeCertificate(directory, OLD_CA_NAME, current.certificate + crossSigned)
  await writeKey(directory, NEWEST, next.key)
  await writeCertificate(directory, NEWEST, next.certificate + current.certificate)
  return openAuthorities(directory, nowMs)
}

export async function dropOldAuthority(directory: string, [{ certificate }]: Authorities, nowMs: number) {
  await writeCertificate(directory, NEWEST, certificate)
  for (const extension of ['key', 'crt']) await removeDurable(join(directory, `${OLD_CA_NAME}.${extension}`))
  return openAuthorities(directory, nowMs)
}

function issuerOf(key: string): Issuer & Pick<Authority, 'hash'> {
  const hash = keyHash(publicKeyOf(key))
  return { subject: { commonName: `Flotilla CA ${hash.slice('sha256:'.length, 15)}` }, key, hash }
}

function expires(certificate: string, nowMs: number): boolean {
  return expiresWithin(new X509Certificate(certificate), CA_RENEWAL_DAYS, nowMs)
}

async function createKey(directory: string): Promise<string> {
  const key = await generatePrivateKey()
  await writeKey(directory, NEWEST, key)
  return key
}

function certify(issuer: Issuer, nowMs: number): Promise<string> {
  const { notBefore, notAfter } = validity(CA_DAYS, nowMs, UNIX_EPOCH_MS)
  return signCaCertificate(issuer, notBefore, notAfter)
}
