/** Upgraded connections: sessions proxied to an agent, agents' tunnels, relayed requests, and watches over WebSocket. */
import type { IncomingMessage } from 'node:http'
import type { Duplex } from 'node:stream'
import type { Logger } from 'pino'
import { machineOf } from '../../../crds/access/identity.ts'
import { VolumeTransfer } from '../../../crds/index.ts'
import { REVERSE_TUNNEL_PATH, REVERSE_TUNNEL_PROTOCOL } from '../../../lib/domain/agent-api/reverse-tunnel.ts'
import { splitUrl } from '../../../lib/http/query.ts'
import { admitConnect } from '../../admission/unstored-requests.ts'
import { nextRequestId } from '../../audit/log.ts'
import type { ReverseTunnels } from '../../backends/reverse-tunnels.ts'
import { objectOf } from '../../registry/entry.ts'
import { badRequest, noSuchPath, StatusError } from '../../registry/errors.ts'
import type { Call, ResourceDeps } from '../call.ts'
import type { RequestRecorder } from '../filters/request-recorder.ts'
import { streamWatch } from '../handlers/read.ts'
import { acceptWebSocket, isWebSocket } from '../handlers/watches.ts'
import { type FindRelay, relayUpgrade } from '../relay/relay.ts'
import { parseResourcePath, RequestRecord, trimTrailingSlashes, type Verb, verbOf } from '../request.ts'
import type { AgentProxy } from '../subresources/agent-proxy.ts'
import { endWithFailure } from './tls-server.ts'

interface UpgradeDeps extends Pick<ResourceDeps, 'registry' | 'access' | 'streams'> {
  readonly recorder: RequestRecorder
  readonly proxy: AgentProxy
  readonly reverseTunnels: ReverseTunnels
  readonly findRelay: FindRelay
  readonly log: Logger
}

export async function serveUpgrade(
  deps: UpgradeDeps,
  request: IncomingMessage,
  socket: Duplex,
  head: Buffer,
): Promise<void> {
  const { access, recorder, log } = deps
  socket.on('error', () => socket.destroy())
  const { path, query } = splitUrl(request.url ?? '/')
  const record = new RequestRecord(query, request.socket.remoteAddress)
  record.isLongRunning = true
  try {
    await access.prepare(request)
    const code = await dispatch(deps, record, trimTrailingSlashes(path), request, socket, head)
    if (!socket.destroyed)
      socket.once(
        'close',
        access.onCredentialEnd(request, () => socket.destroy()),
      )
    recorder.recordCompleted(record, request, code)
  } catch (error) {
    const status = endWithFailure(socket, error, log)
    record.errorMessage = status?.message
    recorder.recordCompleted(record, request, status?.code ?? 500)
  }
}

/** Returns the status code of the response. */
async function dispatch(
  deps: UpgradeDeps,
  record: RequestRecord,
  path: string,
  ...connection: [request: IncomingMessage, socket: Duplex, head: Buffer]
): Promise<number> {
  const { registry, access, proxy, findRelay } = deps
  const [request] = connection
  const { query } = record
  if (path === REVERSE_TUNNEL_PATH) return acceptReverseTunnel(deps, record, ...connection)
  const relay = findRelay(request, path, query)
  if (relay) {
    Object.assign(record, relay.record, { id: nextRequestId(), isLongRunning: true })
    record.caller = access.caller(request)
    relay.authorize(access)
    return relayUpgrade(relay, record.caller, ...connection)
  }
  const target = parseResourcePath(path, registry.feed.kinds)
  if (target === undefined) throw noSuchPath()
  const isSession = proxy.handles(target)
  if (!isSession && !(isWebSocket(request) && verbOf('GET', target, query) === 'watch')) throw noSuchPath()
  const verb: Verb = isSession ? proxy.upgradeVerb(target, query, request) : 'watch'
  Object.assign(record, { target, verb, id: nextRequestId(), isAudited: isSession && target.subresource !== 'log' })
  record.caller = access.caller(request)
  const guard = access.authorize(request, verb, target, query)
  // A machine may read only the volume that it receives.
  if (isSession && target.kind === VolumeTransfer)
    guard?.(objectOf(registry.get({ ...target, name: target.name ?? '' })))
  if (isSession) await admitConnect(registry, target, query, record.caller.identity)
  if (isSession) await proxy.upgrade(target, query, ...connection)
  else await watchOverSocket(deps, { target, query, caller: record.caller }, ...connection)
  return 101
}

/** The request names no machine: the certificate does, so a machine can register only as itself. */
function acceptReverseTunnel(
  { access, reverseTunnels }: UpgradeDeps,
  record: RequestRecord,
  request: IncomingMessage,
  ...connection: [socket: Duplex, head: Buffer]
): number {
  record.caller = access.caller(request)
  const { identity, impersonatedBy } = record.caller
  const machine = impersonatedBy ? undefined : machineOf(identity)
  if (machine === undefined) throw new StatusError(403, 'Forbidden', 'only a machine can open a tunnel')
  if (request.headers.upgrade !== REVERSE_TUNNEL_PROTOCOL)
    throw badRequest(`a tunnel requires the header "Upgrade: ${REVERSE_TUNNEL_PROTOCOL}"`)
  reverseTunnels.accept(machine, ...connection)
  return 101
}

async function watchOverSocket(
  deps: UpgradeDeps,
  { target, query, caller }: Pick<Call, 'target' | 'query'> & Pick<RequestRecord, 'caller'>,
  request: IncomingMessage,
  ...connection: [socket: Duplex, head: Buffer]
): Promise<void> {
  await streamWatch({ ...deps, query, target }, caller, undefined, () => acceptWebSocket(request, ...connection))
}
