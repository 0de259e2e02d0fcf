/**
 * Proxies to a machine's agent over mTLS: `units/NAME/{log,status-text,exec,action}`,
 * `machines/NAME/{log,exec,images}`, `volumetransfers/NAME/{data,import}`, `persistentvolumeclaims/NAME/{export,files}`,
 * `loadedimages/NAME/archive`, `ingresses/NAME/{check,log}` and `pods/NAME/{log,exec,attach,portforward}`.
 * Bytes are copied without parsing, so the sockets provide backpressure and half-close. The exception is a load at
 * `namespaces/NAME/images`, whose archive the server checks.
 */

import type { IncomingMessage } from 'node:http'
import type { Socket } from 'node:net'
import type { Duplex } from 'node:stream'
import type { TLSSocket } from 'node:tls'
import type { FastifyReply } from 'fastify'
import { IMAGE_ARCHIVE, LoadedImage } from '../../../crds/image/loaded-image.ts'
import { Machine, Namespace, PersistentVolumeClaim, Pod, Unit } from '../../../crds/index.ts'
import type { ApiObject, Kind } from '../../../crds/kind/kind.ts'
import { Ingress } from '../../../crds/kubernetes/network.ts'
import type { Machine as MachineObject } from '../../../crds/machine/machine.ts'
import { IMPORT_SUBRESOURCE, TRANSFER_STREAM, VolumeTransfer } from '../../../crds/machine/volume-transfer.ts'
import type { Unit as UnitObject } from '../../../crds/unit/unit.ts'
import { isBoundByOwner, isParent } from '../../../crds/unit/unit-set.ts'
import { PULL_PARAMETER } from '../../../lib/domain/agent-api/image-pulls.ts'
import { IMAGE_EXPORT_PATH } from '../../../lib/domain/agent-api/images.ts'
import { IMAGES_CONTENT, MOVE_SOURCE_PATH, sourceQuery } from '../../../lib/domain/agent-api/move-source.ts'
import { TUNNEL_PATH, TUNNEL_PROTOCOL, tunnelQuery } from '../../../lib/domain/agent-api/tunnel.ts'
import { FILES_SUBRESOURCE } from '../../../lib/domain/agent-api/volume-files.ts'
import { EXPORT_SUBRESOURCE } from '../../../lib/domain/agent-api/volume-streams.ts'
import { CHECK_SUBRESOURCE } from '../../../lib/domain/ingress/route-check.ts'
import { MACHINE_NOT_READY } from '../../../lib/domain/logs/api.ts'
import { isMachineReady } from '../../../lib/domain/machines/state.ts'
import { IMAGES_SUBRESOURCE } from '../../../lib/domain/server-api/namespace-images.ts'
import { tryParseObject } from '../../../lib/encoding/json.ts'
import { readResponseBody, readTruncatedText } from '../../../lib/http/response-body.ts'
import { pipeUntilClosed } from '../../../lib/http/splice.ts'
import { withDeadline } from '../../../lib/time/deadline.ts'
import { scaledTimeout } from '../../../lib/time/timeouts.ts'
import { errorMessage } from '../../../lib/util/errors.ts'
import type { Tunnels } from '../../backends/dialer.ts'
import type { ReverseTunnels } from '../../backends/reverse-tunnels.ts'
import { objectOf } from '../../registry/entry.ts'
import { badRequest, methodNotAllowed, type Status, StatusError, unavailable } from '../../registry/errors.ts'
import type { Registry } from '../../registry/registry.ts'
import { CACHE_CONTROL } from '../reply.ts'
import { type ResourceRequest, type Verb, verbOf } from '../request.ts'
import {
  CONNECT_TIMEOUT_MS,
  type Credentials,
  createDialer,
  createSocketDialer,
  type Outgoing,
  type Route,
} from './agent-dialer.ts'
import { routeImagePull } from './image-pull.ts'
import { resolveImageSource } from './image-source.ts'
import { acceptImageUpload } from './image-upload.ts'
import { sendIngressCheck, sendIngressMachines } from './ingress-proxies.ts'
import { sendLogOverSocket } from './log-socket.ts'
import { sendMoveImages } from './move-images.ts'
import { agentTooOld, resolveMoveSource } from './move-source.ts'
import { containerPath } from './pod-streams.ts'
import { resolveVolumeStream } from './volume-streams.ts'

const TCP_KEEP_ALIVE_MS = 30_000
const NOT_READY_CONNECT_MS = 1_000
const NO_QUERY = new URLSearchParams()

export interface AgentProxy extends Tunnels {
  handles(target: ResourceRequest): boolean
  /** The agent records `user` with the action. */
  forward(
    target: ResourceRequest,
    query: URLSearchParams,
    method: string,
    user: string,
    reply: FastifyReply,
  ): Promise<void>
  /** GETs JSON from an agent. Rejects on a timeout or a status other than 200. */
  getJson(machine: string, path: string, timeoutMs: number, stop?: AbortSignal): Promise<unknown>
  /** Reads the log of a unit or pod. Rejects on a status other than 200. */
  readLog(target: ResourceRequest, query: URLSearchParams, signal: AbortSignal): Promise<string>
  /** Starts a GET request to an agent. The caller ends it and limits its time. */
  open(machine: string, path: string): Outgoing
  /** The verb that an upgrade request is authorized as. */
  upgradeVerb(target: ResourceRequest, query: URLSearchParams, request: IncomingMessage): Verb
  upgrade(
    target: ResourceRequest,
    query: URLSearchParams,
    request: IncomingMessage,
    socket: Duplex,
    head: Buffer,
  ): Promise<void>
  /** Closes all open sessions, which would otherwise block shutdown. */
  end(): void
}

type AgentTarget = Pick<Route, 'machine' | 'path' | 'headers'>

/** Marks a subresource that requires a connection upgrade. */
const UPGRADE = 'upgrade'
/** The proxied subresources of each kind, with their methods. */
const STREAMS = new Map<Kind, ReadonlyMap<string, string>>([
  [Machine, streams({ log: 'GET', exec: 'GET', images: UPGRADE })],
  [Ingress, streams({ log: 'GET', [CHECK_SUBRESOURCE]: 'GET' })],
  [Unit, streams({ log: 'GET', exec: 'GET', 'status-text': 'GET', action: 'POST' })],
  [Pod, streams({ log: 'GET', exec: UPGRADE, attach: UPGRADE, portforward: UPGRADE })],
  [Namespace, streams({ [IMAGES_SUBRESOURCE]: UPGRADE })],
  [LoadedImage, streams({ [IMAGE_ARCHIVE]: UPGRADE })],
  [VolumeTransfer, streams({ [TRANSFER_STREAM.subresource]: UPGRADE, [IMPORT_SUBRESOURCE]: UPGRADE })],
  [PersistentVolumeClaim, streams({ [EXPORT_SUBRESOURCE]: UPGRADE, [FILES_SUBRESOURCE]: UPGRADE })],
])

/** A Map, so that a subresource such as `constructor` does not match a prototype property. */
function streams(methods: Readonly<Record<string, string>>): ReadonlyMap<string, string> {
  return new Map(Object.entries(methods))
}

/** `credentials` returns the server's client certificate and the CA that verifies agents. */
export function createAgentProxy(
  registry: Registry,
  credentials: Credentials,
  reverseTunnels: ReverseTunnels,
): AgentProxy {
  const dial = createDialer(registry, credentials, reverseTunnels)
  const openSocket = createSocketDialer(registry, credentials, reverseTunnels)
  const sessions = new Set<Duplex>()
  const track = (socket: Duplex): void => {
    sessions.add(socket)
    socket.once('close', () => sessions.delete(socket))
  }
  const upgradeMove: AgentProxy['upgrade'] = async (target, query, request, socket, head) => {
    if (query.get('content') === IMAGES_CONTENT) return sendMoveImages(registry, target, socket)
    const { machine, request: source } = resolveMoveSource(registry, target, query)
    const headers = selectUpgradeHeaders(request)
    const outgoing = dial({ machine, path: MOVE_SOURCE_PATH, method: 'GET', headers }, sourceQuery(source))
    return upgrade(outgoing, socket, head).catch((error: unknown) => {
      throw isUnknownPath(error) ? agentTooOld(machine) : error
    })
  }
  const getJson = createJsonGetter(dial)
  return {
    tunnel: async ({ machine, ...target }, signal) => {
      const headers = { connection: 'Upgrade', upgrade: TUNNEL_PROTOCOL }
      const outgoing = dial({ machine, path: TUNNEL_PATH, method: 'GET', headers }, tunnelQuery(target))
      const socket = await openTunnel(outgoing, signal)
      track(socket)
      return socket
    },
    end: () => {
      for (const socket of sessions) socket.destroy()
      reverseTunnels.close()
    },
    handles: (target) => target.name !== undefined && methodOf(target) !== undefined,
    forward: (target, query, method, user, reply) => {
      const { headers, ...reach } = routeOf(registry, target, query)
      if (methodOf(target) === UPGRADE) throw badRequest('Upgrade request required')
      if (method !== methodOf(target)) throw methodNotAllowed()
      if (target.subresource === CHECK_SUBRESOURCE) return sendIngressCheck(registry, target, getJson, reply)
      if (reach.machine === '') return sendIngressMachines(registry, reply)
      const headersWithUser = { ...headers, 'flotilla-user': encodeURIComponent(user) }
      const outgoing = dial({ ...reach, method, headers: headersWithUser }, query)
      return target.subresource === 'log'
        ? forwardLog(registry, reach.machine, outgoing, reply)
        : forward(outgoing, reply)
    },
    getJson,
    readLog: (target, query, signal) =>
      readTextResponse(dial({ ...routeOf(registry, target, query), method: 'GET' }, query), signal),
    open: (machine, path) => dial({ machine, path, method: 'GET', headers: {} }, NO_QUERY),
    // As Kubernetes before 1.35: kubectl's WebSockets are a `get`, its SPDY a `create`.
    upgradeVerb: (target, query, { method = 'GET' }) =>
      target.kind === Pod ? verbOf(method, target, query) : 'create',
    upgrade: async (target, query, request, socket, head) => {
      track(socket)
      if (target.kind === Namespace && !query.has(PULL_PARAMETER))
        return acceptImageUpload({ registry, openSocket, namespace: target.name ?? '', query }, request, socket, head)
      if (target.kind === Pod && target.subresource === 'log') {
        const incoming = await requestResponse(dial({ ...routeOf(registry, target, query), method: 'GET' }, query))
        if (incoming.statusCode !== 200) throw await readAgentError(incoming)
        return sendLogOverSocket(incoming, request, socket, head)
      }
      const headers = selectUpgradeHeaders(request)
      if (target.kind === Namespace) {
        const pull = await routeImagePull(registry, target.name ?? '', query, headers)
        return upgrade(dial(pull.route, pull.query), socket, head)
      }
      const stream = resolveVolumeStream(registry, target, query)
      if (stream) {
        const { machine, path } = stream
        const outgoing = dial({ machine, path, method: 'GET', headers }, stream.query)
        return upgrade(outgoing, socket, head).catch((error: unknown) => {
          const verb = target.subresource === FILES_SUBRESOURCE ? query.get('do') : target.subresource
          const message = `the agent on ${machine} is too old to ${verb} files; run "flotilla upgrade"`
          throw isUnknownPath(error) ? badRequest(message) : error
        })
      }
      if (target.kind === VolumeTransfer) return upgradeMove(target, query, request, socket, head)
      if (target.kind === LoadedImage) {
        const { machine, query: image } = resolveImageSource(registry, target, query)
        return upgrade(dial({ machine, path: IMAGE_EXPORT_PATH, method: 'GET', headers }, image), socket, head)
      }
      const route = { ...routeOf(registry, target, query), method: request.method ?? 'GET', headers }
      return upgrade(dial(route, query), socket, head)
    },
  }
}

function createJsonGetter(dial: ReturnType<typeof createDialer>): AgentProxy['getJson'] {
  return (machine, path, timeoutMs, stop) =>
    withDeadline(stop, timeoutMs, async (signal) =>
      JSON.parse(await readTextResponse(dial({ machine, path, method: 'GET', headers: {} }, NO_QUERY), signal)),
    )
}

function methodOf({ kind, subresource = '' }: ResourceRequest): string | undefined {
  return STREAMS.get(kind)?.get(subresource)
}

function selectUpgradeHeaders({ headers }: IncomingMessage): Route['headers'] {
  const selected = Object.entries(headers).filter(([name]) =>
    /^(?:connection|upgrade|sec-websocket-.*|x-stream-protocol-version)$/.test(name),
  )
  return Object.fromEntries(selected) as Route['headers']
}

/** A unit is routed to the machine that runs it, or else to the one that it is assigned to. */
function routeOf(registry: Registry, target: ResourceRequest, query: URLSearchParams): AgentTarget {
  const { kind, namespace, name = '', subresource = '' } = target
  if (kind === Machine) return { machine: name, path: `/${subresource}`, headers: {} }
  if (kind === VolumeTransfer || kind === PersistentVolumeClaim || kind === LoadedImage)
    throw badRequest('Upgrade request required')
  if (kind === Ingress) {
    const { uid } = objectOf(registry.get({ kind, namespace, name })).metadata
    return { machine: query.get('machine') ?? '', path: `/ingresses/${uid}/log`, headers: {} }
  }
  if (kind === Pod) {
    const pod = objectOf(registry.get({ kind, namespace, name })) as Readonly<Pod>
    const machine = pod.spec.nodeName
    if (!machine) throw badRequest(`pod ${name} does not have a host assigned`)
    return { machine, path: containerPath(pod, subresource, query), headers: {} }
  }
  const unit = objectOf(registry.get({ kind: Unit, namespace: undefined, name }))
  const { unitName = name, machineName } = unit.spec as { unitName?: string; machineName?: string }
  // A unit that moves leaves its journal behind.
  const acceptsMachine = subresource === 'log' && !isBoundByOwner(unit as Readonly<UnitObject>)
  const requested = acceptsMachine ? query.get('machine') : undefined
  const machine = requested || (unit.status as { machineName?: string } | undefined)?.machineName || machineName
  if (!machine) throw badRequest(unscheduledMessage(unit))
  const verb = subresource === 'status-text' ? 'status' : subresource
  const path = verb === 'exec' ? '/exec' : `/units/${encodeURIComponent(unitName)}/${verb}`
  const headers = { 'flotilla-unit': encodeURIComponent(name), 'flotilla-unit-uid': unit.metadata.uid ?? '' }
  return { machine, path, headers }
}

function unscheduledMessage(unit: ApiObject): string {
  const { name } = unit.metadata
  return isParent(unit as Readonly<UnitObject>)
    ? `unit "${name}" is a set, and only its instances run; flotilla journal, status and restart act on each instance`
    : `unit "${name}" is not on any machine; run "flotilla why unit/${name}" to see why`
}

/** A failure before the agent responds becomes a 503. After that, the stream just ends. */
function handleDialErrors(outgoing: Outgoing, reject: (error: Error) => void): void {
  outgoing.once('timeout', () =>
    outgoing.destroy(new Error(`no response within ${scaledTimeout(CONNECT_TIMEOUT_MS)} ms`)),
  )
  outgoing.on('error', (error) => reject(unavailable(`the agent cannot be reached: ${error.message}`)))
}

async function readTextResponse(outgoing: Outgoing, signal: AbortSignal): Promise<string> {
  signal.addEventListener('abort', () => outgoing.destroy(), { once: true })
  const incoming = await requestResponse(outgoing)
  const tooLarge = () => unavailable('the response from the agent is too large')
  const body = await readResponseBody(incoming, MAX_RESPONSE_BYTES, tooLarge)
  if (incoming.statusCode !== 200) throw unavailable(`the agent responded with status ${incoming.statusCode}`)
  return body.toString()
}

/** The body may take any time. */
async function requestResponse(outgoing: Outgoing): Promise<IncomingMessage> {
  const incoming = await new Promise<IncomingMessage>((resolve, reject) => {
    handleDialErrors(outgoing, reject)
    outgoing.once('response', resolve)
    outgoing.end()
  })
  outgoing.setTimeout(0)
  return incoming
}

async function forward(outgoing: Outgoing, reply: FastifyReply): Promise<void> {
  const incoming = await requestResponse(outgoing)
  const response = reply.hijack().raw
  response.on('close', () => incoming.destroy())
  incoming.on('error', () => response.destroy())
  response.writeHead(incoming.statusCode ?? 502, {
    'content-type': incoming.headers['content-type'] ?? 'text/plain',
    'cache-control': CACHE_CONTROL,
  })
  response.flushHeaders()
  incoming.pipe(response)
}

/** A machine that is not ready may still answer, but must not hold back the logs that a client merges with its own. */
async function forwardLog(registry: Registry, name: string, outgoing: Outgoing, reply: FastifyReply): Promise<void> {
  const machine = objectOf(registry.get({ kind: Machine, namespace: undefined, name })) as MachineObject
  if (isMachineReady(machine)) return forward(outgoing, reply)
  const timer = setTimeout(() => {
    const isConnected = (outgoing.socket as TLSSocket | null)?.authorized
    if (!isConnected) outgoing.destroy(new Error(`machine "${name}" is not ready`))
  }, scaledTimeout(NOT_READY_CONNECT_MS))
  try {
    await forward(outgoing, reply)
  } catch (error) {
    const causes = [{ reason: MACHINE_NOT_READY, message: `machine "${name}" is not ready`, field: '' }]
    throw new StatusError(503, 'ServiceUnavailable', errorMessage(error), { causes })
  } finally {
    clearTimeout(timer)
  }
}

const MAX_RESPONSE_BYTES = 8 * 1024 * 1024
const MAX_ERROR_BYTES = 16 * 1024

/** Returns the agent's own Status, so that its message reaches the user, or else a 503. */
async function readAgentError(incoming: IncomingMessage): Promise<Error> {
  const { code, reason, message }: Partial<Status> =
    tryParseObject(await readTruncatedText(incoming, MAX_ERROR_BYTES)) ?? {}
  if (code && reason && message) return new StatusError(code, reason, message)
  return unavailable(`the agent refused the connection with ${incoming.statusCode}`)
}

function isUnknownPath(error: unknown): boolean {
  return error instanceof StatusError && error.status.code === 404
}

interface Upgraded {
  readonly incoming: IncomingMessage
  readonly remote: Socket
  readonly head: Buffer
}

function requestUpgrade(outgoing: Outgoing): Promise<Upgraded> {
  return new Promise((resolve, reject) => {
    handleDialErrors(outgoing, reject)
    outgoing.once('upgrade', (incoming, remote, head) => resolve({ incoming, remote, head }))
    outgoing.once('response', (incoming) => void readAgentError(incoming).then(reject, reject))
    outgoing.end()
  })
}

async function openTunnel(outgoing: Outgoing, signal: AbortSignal): Promise<Socket> {
  const cancel = () => outgoing.destroy(new Error('the request was canceled'))
  signal.addEventListener('abort', cancel, { once: true })
  try {
    const { remote, head } = await requestUpgrade(outgoing)
    remote.setTimeout(0).setKeepAlive(true, TCP_KEEP_ALIVE_MS)
    remote.on('error', () => remote.destroy())
    if (head.length > 0) remote.unshift(head)
    return remote
  } catch (error) {
    throw isUnknownPath(error) ? unavailable('its agent is too old to forward connections; upgrade it') : error
  } finally {
    signal.removeEventListener('abort', cancel)
  }
}

async function upgrade(outgoing: Outgoing, socket: Duplex, head: Buffer): Promise<void> {
  const { incoming, remote, head: early } = await requestUpgrade(outgoing)
  outgoing.setTimeout(0)
  const headers = Object.entries(incoming.headers).map(([name, value]) => `${name}: ${String(value)}\r\n`)
  socket.write(`HTTP/1.1 101 Switching Protocols\r\n${headers.join('')}\r\n`)
  socket.write(early)
  remote.write(head)
  pipeUntilClosed(socket, remote)
}
