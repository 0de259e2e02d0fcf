/** `flotilla token`: manages join tokens. */

import { X509Certificate } from 'node:crypto'
import { networkInterfaces } from 'node:os'
import { humanDuration } from '../../../crds/kind/age.ts'
import { parseDurationMs } from '../../../crds/kind/duration.ts'
import type { ApiObject } from '../../../crds/kind/kind.ts'
import { isApiError } from '../../../lib/client/api-error.ts'
import { ENDPOINT_SLICES, SECRETS } from '../../../lib/client/resources.ts'
import { formatServerUrl } from '../../../lib/client/server-addresses.ts'
import {
  admittedHosts,
  hasExpired,
  MACHINE_BOOTSTRAPPERS_GROUP,
  newToken,
  readTokenSecret,
  SERVER_BOOTSTRAPPERS_GROUP,
  type StoredToken,
  TOKEN_NAMESPACE,
  TOKEN_TYPE,
  tokenSecret,
  tokenSecretName,
} from '../../../lib/domain/access/bootstrap-token.ts'
import { formatJoinCommand, formatJoinUrl } from '../../../lib/domain/join/credentials.ts'
import { callRoute, createObject, deleteObject, listObjects } from '../../../lib/domain/operations/client/objects.ts'
import { type Permission, requirePermissions } from '../../../lib/domain/operations/client/permissions.ts'
import { ETCD_MEMBERS } from '../../../lib/domain/operations/client/routes.ts'
import { keyHash } from '../../../lib/pki/certificates.ts'
import type { Session } from '../client/session.ts'
import type { OutputOptions } from '../terminal/options.ts'
import { tablePrinter } from '../terminal/table.ts'

export interface TokenOptions {
  readonly ttl: string
  readonly uses?: string
  readonly server?: boolean
  readonly url?: boolean
  readonly description?: string
}

/** Every server registers in this Service, whatever its store. */
const SERVER_SLICES_SELECTOR = 'kubernetes.io/service-name=kubernetes'
const LOOPBACK = /^(?:127\.|::1$|localhost$)/

/** Creates a token and prints the join command. */
export async function createToken(session: Session, options: TokenOptions): Promise<void> {
  const { api, out, signal } = session
  const ttlMs = parseDurationMs(options.ttl)
  const uses = parseUses(options.uses)
  const parts = newToken()
  const secret = tokenSecret(parts, {
    expiresAt: ttlMs === 0 ? undefined : new Date(Date.now() + ttlMs),
    uses,
    groups: [options.server ? SERVER_BOOTSTRAPPERS_GROUP : MACHINE_BOOTSTRAPPERS_GROUP],
    description: options.description,
  })
  if (options.server) await requireManagedEtcd(session)
  const [server, caHash] = [
    await reachableServer(session),
    keyHash(new X509Certificate(requireCaCertificate(session)).publicKey),
  ]
  await createObject(api, SECRETS, secret, { signal })
  const token = `${parts.id}.${parts.secret}`
  const invitation = { server: new URL(server), token, caHash, asServer: options.server === true }
  await out.line(options.url ? formatJoinUrl(invitation) : formatJoinCommand(invitation))
  const times = uses === undefined ? '' : uses === 1 ? ', single use' : `, ${uses} uses`
  out.note(
    `${options.url ? 'run "flotilla join URL" with it' : 'run it'} as root on the new ${options.server ? 'server' : 'machine'}; valid ${ttlMs === 0 ? 'until deleted' : `for ${options.ttl}`}${times}`,
  )
}

async function requireManagedEtcd({ api, signal }: Session): Promise<void> {
  await callRoute(api, ETCD_MEMBERS, { signal }).catch((error: unknown) => {
    if (!isApiError(error, 404)) throw error
    throw new Error(
      'servers cannot join this one, because it runs no managed etcd. To migrate an embedded store: stop the server, flotilla backup FILE, flotilla restore FILE --store etcd --cluster-init, and start it with --store etcd --cluster-init',
      { cause: error },
    )
  })
}

function parseUses(text: string | undefined): number | undefined {
  if (text === undefined) return undefined
  const uses = Number(text)
  if (!Number.isInteger(uses) || uses < 1) throw new Error(`--uses ${text}: expected a whole number, at least 1`)
  return uses
}

/** The server's CA certificate in PEM format. Throws if the kubeconfig has none. */
export function requireCaCertificate({ api }: Session): string {
  if (api.caCertificate !== undefined) return api.caCertificate
  throw new Error("the kubeconfig has no CA certificate: use the one in the server's data directory")
}

/** An advertised server address that other hosts can reach. Warns if there is only loopback. */
export async function reachableServer({ api, out, signal }: Session): Promise<string> {
  const selection = { namespace: 'default', labelSelector: SERVER_SLICES_SELECTOR, signal }
  const slices = await listObjects(api, ENDPOINT_SLICES, selection)
  const urls = slices.items.flatMap(({ endpoints = [], ports = [] }) =>
    endpoints.flatMap(({ addresses = [] }) => addresses.map((host) => ({ host, port: ports[0]?.port ?? 6443 }))),
  )
  const own = Object.values(networkInterfaces()).flatMap((infos = []) => infos.map(({ address }) => address))
  const remote = urls.filter(({ host }) => !LOOPBACK.test(host))
  // Prefers the server that has just responded, because a lost one stays listed for some seconds.
  const responding = (await api.refreshServers())?.self?.url ?? api.server
  const local = remote.find(({ host }) => own.includes(host))
  const found = remote.find((address) => formatServerUrl(address) === responding) ?? local ?? remote[0]
  if (found) return formatServerUrl(found)
  if (LOOPBACK.test(new URL(api.server).hostname.replace(/^\[(.*)\]$/, '$1')))
    out.note('the server listens only on loopback: start it with --listen 0.0.0.0:6443 before other hosts join')
  return api.server
}

export function tokenPermissions(...verbs: readonly string[]): Permission[] {
  return verbs.map((verb) => ({ verb, resource: 'secrets', namespace: TOKEN_NAMESPACE }))
}

export async function listTokenSecrets({ api, signal }: Session, type: string): Promise<readonly ApiObject[]> {
  const selection = { namespace: TOKEN_NAMESPACE, fieldSelector: `type=${type}`, signal }
  return (await listObjects(api, SECRETS, selection)).items
}

async function readTokens(session: Session): Promise<StoredToken[]> {
  return (await listTokenSecrets(session, TOKEN_TYPE)).flatMap((secret) => readTokenSecret(secret) ?? [])
}

export async function listTokens(session: Session, { output }: OutputOptions): Promise<void> {
  const { out } = session
  const tokens = await readTokens(session)
  if (output === 'json') return await out.json(tokens.map(describeToken))
  if (tokens.length === 0) return out.note('there are no tokens: create one with flotilla token create')
  const columns = ['id', 'ends in', 'used', 'admits', 'description'].map((name) => ({ name }))
  await out.write(tablePrinter(columns, { paint: out.paint }).print(tokens.map((token) => ({ cells: cellsOf(token) }))))
}

/** `expiresAt` and `maxUses` are null if there is no limit. */
function describeToken(token: StoredToken) {
  const { id, expiresAt, uses, usedBy, groups, description = '' } = token
  return {
    id,
    expiresAt: expiresAt ?? null,
    expired: hasExpired(token, Date.now()),
    used: usedBy.length,
    maxUses: uses ?? null,
    admits: admittedHosts(groups) ?? null,
    groups,
    description,
  }
}

function cellsOf(token: StoredToken): string[] {
  const { id, expiresAt, uses, usedBy, description = '' } = token
  const nowMs = Date.now()
  const life = expiresAt === undefined ? 'never' : humanDuration(expiresAt.getTime() - nowMs)
  const admits = admittedHosts(token.groups) ?? 'by hand'
  const used = `${usedBy.length}${uses === undefined ? '' : ` of ${uses}`}`
  return [id, hasExpired(token, nowMs) ? 'ended' : life, used, admits, description]
}

/** Takes an id or a whole token. */
export async function deleteToken({ api, out, signal }: Session, token: string): Promise<void> {
  const [id = ''] = token.split('.')
  await deleteObject(api, SECRETS, tokenSecretName(id), { namespace: TOKEN_NAMESPACE, signal }).catch((error) => {
    throw isApiError(error, 404) ? new Error(`there is no token ${id}`) : error
  })
  await out.line(`token ${id} deleted`)
}

export async function deleteAllTokens(session: Session): Promise<void> {
  await requirePermissions(session, tokenPermissions('list', 'delete'))
  const tokens = await readTokens(session)
  if (tokens.length === 0) session.out.note('there are no tokens')
  for (const { id } of tokens) await deleteToken(session, id)
}
