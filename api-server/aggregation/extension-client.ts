/** Requests to the extension server of one APIService, on behalf of a user or of the API server itself. */

import { once } from 'node:events'
import type { ClientRequest, IncomingMessage, OutgoingHttpHeaders } from 'node:http'
// biome-ignore lint/style/noRestrictedImports: proxies streams, including watches and upgrades
import { type Agent, request } from 'node:https'
import { type Identity, MASTERS_GROUP } from '../../crds/access/identity.ts'
import type { APIService } from '../../crds/kubernetes/api-service.ts'
import { readResponseBody } from '../../lib/http/response-body.ts'
import type { KeyPair } from '../../lib/pki/certificates.ts'
import { withDeadline } from '../../lib/time/deadline.ts'
import { scaledTimeout } from '../../lib/time/timeouts.ts'
import type { BackendDialer, ServicePort } from '../backends/dialer.ts'
import { createServiceAgent, serviceHost } from '../backends/service-agent.ts'
import { badRequest } from '../registry/errors.ts'
import type { FrontProxy } from './front-proxy.ts'

export interface ExtensionRequest {
  readonly method: string
  /** With the query. */
  readonly path: string
  readonly headers: OutgoingHttpHeaders
  readonly identity: Identity
}

export interface ExtensionClient {
  /** Starts a request. The caller ends it and limits its time. */
  open(request: ExtensionRequest): Promise<ClientRequest>
  /** Sends the API server's own request and parses the JSON response. Rejects unless the status is 2xx. */
  requestJson(method: string, path: string, signal: AbortSignal): Promise<unknown>
  /** Closes all connections, including watches. */
  close(): void
}

/** The identity that extension servers know from Kubernetes. */
const AGGREGATOR: Identity = { user: 'system:kube-aggregator', groups: [MASTERS_GROUP] }
const TIMEOUT_MS = 5_000
const MAX_RESPONSE_BYTES = 8 * 1024 * 1024

export function createExtensionClient(
  { dialer, frontProxy }: { readonly dialer: BackendDialer; readonly frontProxy: FrontProxy },
  service: ServicePort,
  { caBundle, insecureSkipTLSVerify }: NonNullable<APIService['spec']>,
): ExtensionClient {
  const trust = { rejectUnauthorized: !insecureSkipTLSVerify, ...(caBundle && { ca: Buffer.from(caBundle, 'base64') }) }
  let pool: { readonly pair: KeyPair; readonly agent: Agent } | undefined
  const open: ExtensionClient['open'] = async ({ method, path, headers, identity }) => {
    const pair = await frontProxy.client()
    if (pool?.pair !== pair) {
      pool?.agent.destroy()
      pool = { pair, agent: createServiceAgent(dialer, service, { ...trust, cert: pair.certificate, key: pair.key }) }
    }
    const host = `${serviceHost(service)}:${service.port}`
    return request({ agent: pool.agent, method, path, headers: { ...headers, host, ...identityHeaders(identity) } })
  }
  return {
    open,
    requestJson: (method, path, signal) =>
      withDeadline(signal, scaledTimeout(TIMEOUT_MS), async (deadline) => {
        const outgoing = await open({ method, path, headers: { accept: 'application/json' }, identity: AGGREGATOR })
        return readJson(outgoing, deadline)
      }),
    close: () => pool?.agent.destroy(),
  }
}

async function readJson(outgoing: ClientRequest, signal: AbortSignal): Promise<unknown> {
  outgoing.on('error', () => outgoing.destroy())
  if (signal.aborted) outgoing.destroy()
  signal.addEventListener('abort', () => outgoing.destroy(), { once: true })
  const [incoming] = (await once(outgoing.end(), 'response', { signal })) as [IncomingMessage]
  const body = await readResponseBody(incoming, MAX_RESPONSE_BYTES)
  const { statusCode = 0 } = incoming
  if (statusCode >= 300) throw new Error(`the extension server responded with status ${statusCode}`)
  try {
    return JSON.parse(body.toString())
  } catch {
    throw new Error('the response is not JSON')
  }
}

function identityHeaders({ user, groups, uid, extra = {} }: Identity): OutgoingHttpHeaders {
  const extras = Object.entries(extra).map(([key, values]) => [
    `x-remote-extra-${escapeKey(key)}`,
    values.map(headerValue),
  ])
  return {
    'x-remote-user': headerValue(user),
    'x-remote-group': groups.map(headerValue),
    ...(uid && { 'x-remote-uid': headerValue(uid) }),
    ...Object.fromEntries(extras),
  }
}

/** Header names are case-insensitive and allow few characters. */
function escapeKey(key: string): string {
  return encodeURIComponent(key).replace(/[()]/g, (one) => `%${one.charCodeAt(0).toString(16)}`)
}

/** Throws 400 for a name that HTTP would change into another. Node.js writes headers as latin1. */
function headerValue(text: string): string {
  if (text !== text.trim() || /\p{Cc}/u.test(text))
    throw badRequest(
      `${JSON.stringify(text)} cannot be sent to an aggregated API: it has a control character or outer spaces`,
    )
  return Buffer.from(text).toString('latin1')
}
