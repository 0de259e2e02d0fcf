/** Upgraded connections: sessions proxied to an agent, and watches over WebSocket. */
import type { IncomingMessage } from 'node:http'
import type { Duplex } from 'node:stream'
import type { Logger } from 'pino'
import { noSuchPath } from '../../registry/errors.ts'
import type { Call, ResourceDeps } from '../call.ts'
import { nextRequestId } from '../filters/audit.ts'
import type { RequestRecorder } from '../filters/request-recorder.ts'
import { watchInto, withoutConversion } from '../handlers/read.ts'
import { acceptWebSocket, isWebSocket } from '../handlers/watches.ts'
import { parseResourcePath, RequestRecord, splitUrl, trimTrailingSlashes, type Verb, verbOf } from '../request.ts'
import type { AgentProxy } from '../subresources/agent-proxy.ts'
import { endWithFailure } from './tls-server.ts'

interface UpgradeDeps extends Pick<ResourceDeps, 'registry' | 'access' | 'streams'> {
  readonly endings: RequestRecorder
  readonly proxy: AgentProxy
  readonly log: Logger
}

export async function serveUpgrade(
  deps: UpgradeDeps,
  request: IncomingMessage,
  socket: Duplex,
  head: Buffer,
): Promise<void> {
  const { registry, access, endings, proxy, log } = deps
  socket.on('error', () => socket.destroy())
  const { path, query } = splitUrl(request.url ?? '/')
  const record = new RequestRecord(query, request.socket.remoteAddress)
  record.isLongRunning = true
  try {
    await access.prepare(request)
    const target = parseResourcePath(trimTrailingSlashes(path), registry.feed.kinds)
    if (target === undefined) throw noSuchPath()
    const isSession = proxy.handles(target)
    if (!isSession && !(isWebSocket(request) && verbOf('GET', target, query) === 'watch')) throw noSuchPath()
    const verb: Verb = isSession ? proxy.upgradeVerb(target, query, request) : 'watch'
    Object.assign(record, { target, verb, id: nextRequestId() })
    record.caller = access.caller(request)
    access.authorize(request, verb, target, query)
    if (isSession) await proxy.upgrade(target, query, request, socket, head)
    else await watchOverSocket(deps, { target, query }, request, socket, head)
    socket.once(
      'close',
      access.whenGone(request, () => socket.destroy()),
    )
    endings.ended(record, request, 101)
  } catch (error) {
    const status = endWithFailure(socket, error, log)
    record.refusal = status?.message
    endings.ended(record, request, status?.code ?? 500)
  }
}

async function watchOverSocket(
  { registry, streams }: UpgradeDeps,
  { target, query }: Pick<Call, 'target' | 'query'>,
  request: IncomingMessage,
  ...connection: [socket: Duplex, head: Buffer]
): Promise<void> {
  const served = withoutConversion(registry, 'watch', target, undefined)
  await watchInto({ registry, streams, query, target: served }, undefined, () =>
    acceptWebSocket(request, ...connection),
  )
}
