/**
 * Lets a machine whose certificate expired while it was off request a new one, and nothing else. The TLS handshake
 * proves that it has the key, and the Machine must still list that key.
 */
import type { IncomingMessage } from 'node:http'
import type { TLSSocket } from 'node:tls'
import { type Identity, machineOf } from '../../crds/access/identity.ts'
import { splitUrl } from '../../lib/http/query.ts'
import { isPeerCertificateExpired } from '../../lib/http/serve.ts'
import { keyHash, LEAF_DAYS, parseCertificates } from '../../lib/pki/certificates.ts'
import { readPeerCertificate } from '../../lib/pki/peer-certificate.ts'
import { type AuthenticationDeps, parseIdentity } from './authenticate.ts'

interface ReturningMachineDeps extends AuthenticationDeps {
  /** The fleet's current CAs, in PEM format. */
  readonly trustedCas: () => string
}

const SIGNING_REQUEST_PATH = /^\/apis\/certificates\.k8s\.io\/v1\/certificatesigningrequests(?:\/[\w.-]+)?$/
const DEFAULT_LIFETIME_MS = LEAF_DAYS * 86_400_000

/** Whether the request creates a signing request, or polls for its result. */
export function isRenewalRequest({ method, url = '' }: IncomingMessage): boolean {
  return (method === 'POST' || method === 'GET') && SIGNING_REQUEST_PATH.test(splitUrl(url).path)
}

/** The machine that presented an expired certificate, if it may renew it. */
export function identifyReturningMachine(socket: TLSSocket, deps: ReturningMachineDeps): Identity | undefined {
  const certificate = readPeerCertificate(socket)
  if (certificate === undefined || !isPeerCertificateExpired(socket)) return undefined
  const identity = parseIdentity(certificate.toLegacyObject().subject)
  const name = identity && machineOf(identity)
  if (name === undefined || !deps.machineKeyHashes(name)?.includes(keyHash(certificate.publicKey))) return undefined
  // A shorter lifetime was requested on purpose.
  if (Date.parse(certificate.validTo) - Date.parse(certificate.validFrom) < DEFAULT_LIFETIME_MS) return undefined
  // The handshake reports only its last error, so "expired" does not imply a trusted issuer.
  const isTrusted = parseCertificates(deps.trustedCas()).some(({ publicKey }) => certificate.verify(publicKey))
  return isTrusted ? identity : undefined
}
