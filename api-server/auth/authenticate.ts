/**
 * Client certificate authentication. The certificate is parsed once per connection. Its expiry and a machine's key hash
 * are checked on every request, so revocation also affects open connections.
 *
 * The server must be created with `requestCert: true, rejectUnauthorized: false` and the CA as `ca`.
 */
import type { PeerCertificate, TLSSocket } from 'node:tls'
import {
  ANONYMOUS,
  AUTHENTICATED_GROUP,
  claimsToBeMachine,
  type Identity,
  machineOf,
} from '../../crds/access/identity.ts'
import { isPeerCertificateExpired } from '../../lib/http/serve.ts'
import { keyHash } from '../../lib/pki/certificates.ts'
import { readPeerCertificate } from '../../lib/pki/peer-certificate.ts'
import { readSubject } from '../../lib/pki/subject.ts'

export interface AuthenticationDeps {
  /** `status.keyHashes` of the named Machine, or undefined if it does not exist. Must not block. */
  readonly machineKeyHashes: (name: string) => readonly string[] | undefined
}

interface Credential {
  readonly identity: Identity
  /** Set for machines. The credential is valid only while the Machine lists this hash. */
  readonly machine?: { readonly name: string; readonly keyHash: string }
}

/** Cached per socket, whose certificate never changes. */
const known = new WeakMap<TLSSocket, Credential | 'refused'>()

/**
 * Returns `system:anonymous` if there is no client certificate, and undefined (401) if it is untrusted, expired,
 * ambiguous or belongs to a removed machine.
 */
export function identify(socket: TLSSocket, deps: AuthenticationDeps): Identity | undefined {
  let credential = known.get(socket)
  if (credential === undefined) {
    credential = parsePeerCertificate(socket)
    known.set(socket, credential)
  }
  if (credential === 'refused' || isPeerCertificateExpired(socket)) return undefined
  const { identity, machine } = credential
  if (machine && !deps.machineKeyHashes(machine.name)?.includes(machine.keyHash)) return undefined
  return identity
}

export function revokeConnection(socket: TLSSocket): void {
  known.set(socket, 'refused')
}

function parsePeerCertificate(socket: TLSSocket): Credential | 'refused' {
  const certificate = readPeerCertificate(socket)
  // Checked before `authorized`, which Node.js also sets on a resumed TLS 1.3 session without a certificate.
  if (!certificate) return { identity: ANONYMOUS }
  if (!socket.authorized) return 'refused'
  const identity = parseIdentity(readSubject(certificate))
  if (!identity) return 'refused'
  if (!claimsToBeMachine(identity)) return { identity }
  const name = machineOf(identity)
  return name === undefined ? 'refused' : { identity, machine: { name, keyHash: keyHash(certificate.publicKey) } }
}

/** As in Kubernetes, CN is the user and O the groups. Multiple common names are ambiguous and rejected. */
export function parseIdentity(subject: Partial<PeerCertificate['subject']>): Identity | undefined {
  const { CN, O }: { CN?: string | readonly string[]; O?: string | readonly string[] } = subject
  if (typeof CN !== 'string' || CN === '') return undefined
  return { user: CN, groups: [...[O ?? []].flat(), AUTHENTICATED_GROUP] }
}
