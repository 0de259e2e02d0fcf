/** The `proxy` subresources of pods, Services and nodes: `…/[SCHEME:]NAME[:PORT]/proxy/PATH`. */
// biome-ignore lint/style/noRestrictedImports: a streaming proxy
import { type ClientRequest, request as httpRequest, type IncomingMessage, type OutgoingHttpHeaders } from 'node:http'
import { Machine, Node, Pod } from '../../../crds/index.ts'
import { MONITORING_PATHS } from '../../../lib/domain/agent-api/stats-summary.ts'
import { scaledTimeout } from '../../../lib/time/timeouts.ts'
import { admitConnect } from '../../admission/unstored-requests.ts'
import { startTls } from '../../backends/service-agent.ts'
import { objectOf } from '../../registry/entry.ts'
import { badRequest, methodNotAllowed, StatusError, tooManyRequests } from '../../registry/errors.ts'
import type { Registry } from '../../registry/registry.ts'
import type { Backends } from '../../running-backends.ts'
import { parseResourcePath, type ResourceRequest, type Verb } from '../request.ts'
import { rewriteLinks } from './links.ts'
import type { FindRelay, Relay } from './relay.ts'

const PROXY_PATH = /^\/api\/v1\/(?:namespaces\/[^/]+\/(?:pods|services)|nodes)\/[^/]+\/proxy(?=\/|$)/
const VERBS: ReadonlyMap<string | undefined, Verb> = new Map([
  ['GET', 'get'],
  ['HEAD', 'get'],
  ['OPTIONS', 'get'],
  ['POST', 'create'],
  ['PUT', 'update'],
  ['PATCH', 'patch'],
  ['DELETE', 'delete'],
])
/** Allows for long polling. */
const WORKLOAD_TIMEOUT_MS = 300_000
const AGENT_TIMEOUT_MS = 15_000
/** A quarter of an agent's tunnels, so that one user cannot cut off the webhooks on a machine. */
const MAX_OPEN_PER_USER = 128

interface ProxyCall {
  readonly request: IncomingMessage
  readonly target: ResourceRequest
  /** The path up to and including `/proxy`. */
  readonly prefix: string
  /** The rest of the path, as sent. */
  readonly path: string
  /** The query with its `?`, as sent. */
  readonly search: string
}

export function createProxyRelays(registry: Registry, backends: Backends): FindRelay {
  const limit = createUserLimit()
  return (request, trimmedPath, query) => {
    const [prefix] = PROXY_PATH.exec(trimmedPath) ?? []
    const target = prefix && parseResourcePath(prefix, registry.feed.kinds)
    if (!prefix || !target) return undefined
    const { method, url = '' } = request
    const verb = VERBS.get(method)
    if (verb === undefined) throw methodNotAllowed()
    const [path = ''] = url.slice(prefix.length).split('?', 1)
    const call = { request, target, prefix, path, search: url.slice(prefix.length + path.length) }
    const destination = target.kind === Node ? toAgent(registry, backends, call) : toWorkload(backends, call, limit)
    return {
      ...destination,
      record: { target, verb, isLongRunning: true },
      authorize: (access) => void access.authorize(request, verb, target),
      open: async (headers, caller, signal) => {
        await admitConnect(registry, { ...target, subresource: `proxy${path}` }, query, caller.identity)
        return destination.open(headers, caller, signal)
      },
    }
  }
}

type Destination = Omit<Relay, 'record' | 'authorize'>

function toWorkload(backends: Backends, call: ProxyCall, limit: UserLimit): Destination {
  const { request, prefix, path, search } = call
  const isRead = request.method === 'GET' || request.method === 'HEAD'
  return {
    timeoutMs: WORKLOAD_TIMEOUT_MS,
    // Relative links resolve correctly only below the trailing slash.
    redirect: path === '' && isRead ? `${prefix}/${search}` : undefined,
    open: (headers, { identity, impersonatedBy = identity }, signal) =>
      limit(impersonatedBy.user, () => openWorkload(backends, call, headers, signal)),
    filter: (response) => rewriteLinks(response, prefix, request.headers.host ?? ''),
  }
}

async function openWorkload(
  { dialer }: Backends,
  { request, target, prefix, path, search }: ProxyCall,
  headers: OutgoingHttpHeaders,
  signal: AbortSignal,
): Promise<ClientRequest> {
  const { scheme, name, port } = splitName(target)
  const { namespace = '' } = target
  const number = /^\d{1,5}$/.test(port) ? Number(port) : undefined
  if (target.kind === Pod && port !== '' && !(number && number <= 65_535))
    throw badRequest(`invalid port "${port}": the port of a pod must be a number from 1 to 65535`)
  const dialed = await (target.kind === Pod
    ? dialer.dialPod({ namespace, name, port: number }, signal)
    : dialer.dialService({ namespace, name, port: number ?? port }, signal))
  // As in Kubernetes, the certificate is not verified: no CA is known for it.
  const socket = scheme === 'https' ? await startTls(dialed, { rejectUnauthorized: false }, signal) : dialed
  const forwarded = { 'x-forwarded-uri': prefix + path, 'x-forwarded-host': request.headers.host ?? '' }
  try {
    return httpRequest({
      createConnection: () => socket,
      method: request.method,
      path: (path || '/') + search,
      headers: { connection: 'close', ...headers, ...forwarded, 'x-forwarded-proto': 'https' },
    })
  } catch (error) {
    socket.destroy()
    throw error
  }
}

/** Reaches only the read-only endpoints. Logs and exec on a machine have their own subresources and permissions. */
function toAgent(registry: Registry, { proxy }: Backends, { request, target, path, search }: ProxyCall): Destination {
  return {
    timeoutMs: scaledTimeout(AGENT_TIMEOUT_MS),
    open: async () => {
      const { name, port } = splitName(target)
      registry.get({ kind: target.kind, namespace: undefined, name })
      const { status } = objectOf(registry.get({ kind: Machine, namespace: undefined, name })) as Readonly<Machine>
      if (port !== '' && port !== String(status?.agent?.port))
        throw badRequest(`port ${port} of node "${name}" is not its agent's; use a pod or a Service to reach it`)
      const known = [...MONITORING_PATHS.keys()].find((one) => path === one || path === `${one}/`)
      if (known === undefined)
        throw new StatusError(404, 'NotFound', `the proxy of a node serves ${[...MONITORING_PATHS.keys()].join(', ')}`)
      if (request.method !== 'GET' && request.method !== 'HEAD') throw methodNotAllowed()
      if (request.headers['transfer-encoding'] || Number(request.headers['content-length']))
        throw badRequest('a request to a node must not have a body')
      return proxy.open(name, known + search)
    },
  }
}

function splitName({ name: text = '' }: ResourceRequest): Record<'scheme' | 'name' | 'port', string> {
  const parts = text.split(':')
  const [scheme = '', name = '', port = ''] = parts.length === 3 ? parts : ['', ...parts]
  if (parts.length > 3 || name === '' || !['', 'http', 'https'].includes(scheme))
    throw badRequest(`invalid proxy target "${text}": use NAME, NAME:PORT, http:NAME:PORT or https:NAME:PORT`)
  return { scheme, name, port }
}

/** Rejects with 429 if the user has too many open connections. */
type UserLimit = (user: string, open: () => Promise<ClientRequest>) => Promise<ClientRequest>

function createUserLimit(): UserLimit {
  const counts = new Map<string, number>()
  const add = (user: string, change: number): void => {
    const count = (counts.get(user) ?? 0) + change
    if (count === 0) counts.delete(user)
    else counts.set(user, count)
  }
  return async (user, open) => {
    if ((counts.get(user) ?? 0) >= MAX_OPEN_PER_USER) throw tooManyRequests()
    const release = () => add(user, -1)
    add(user, 1)
    try {
      const outgoing = await open()
      // An upgraded connection outlives its request.
      return outgoing.once('close', () => {
        if (outgoing.socket?.destroyed === false) outgoing.socket.once('close', release)
        else release()
      })
    } catch (error) {
      release()
      throw error
    }
  }
}
