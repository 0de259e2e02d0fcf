/**
 * Extracts the unverified identity of a rejected client for the audit log. Only the public parts of a token are
 * included.
 */
import type { IncomingMessage } from 'node:http'
import { TLSSocket } from 'node:tls'
import { parseToken } from '../../lib/domain/access/bootstrap-token.ts'
import { parseUserToken } from '../../lib/domain/access/user-token.ts'
import { tryParseObject } from '../../lib/encoding/json.ts'
import { readPeerCertificate } from '../../lib/pki/peer-certificate.ts'
import { bearerToken } from './bearer.ts'

const MAX_LENGTH = 200

export type ClaimedIdentity = Readonly<Record<string, string>>

/** Returns undefined if the client presented no credential. */
export function readClaimedIdentity({
  socket,
  headers,
}: Pick<IncomingMessage, 'socket' | 'headers'>): ClaimedIdentity | undefined {
  const certificate = socket instanceof TLSSocket ? readPeerCertificate(socket) : undefined
  if (certificate) {
    const { subject, issuer, validTo } = certificate
    return texts({ certificate: subject, issuer, ends: validTo })
  }
  const token = bearerToken(headers.authorization)
  return token === undefined ? undefined : readTokenIdentity(token)
}

function readTokenIdentity(token: string): ClaimedIdentity {
  const known = parseUserToken(token) ?? parseToken(token)
  if (known) return { token: known.id }
  const [head, body] = token.split('.').map(jsonOf)
  if (!head || !body) return { token: 'of no known form' }
  const { alg, kid } = head
  const { iss, sub, jti } = body
  return texts({ token: 'JWT', alg, kid, iss, sub, jti })
}

function jsonOf(part: string): Record<string, unknown> | undefined {
  return tryParseObject(Buffer.from(part, 'base64url').toString())
}

function texts(all: Readonly<Record<string, unknown>>): ClaimedIdentity {
  const found = Object.entries(all).filter((pair): pair is [string, string] => typeof pair[1] === 'string')
  return Object.fromEntries(found.map(([name, text]) => [name, text.replaceAll('\n', ', ').slice(0, MAX_LENGTH)]))
}
