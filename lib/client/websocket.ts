/** Opens a WebSocket to an API server, for the v5.channel.k8s.io protocol. */
import type { IncomingMessage } from 'node:http'
import type { RequestOptions } from 'node:https'
import { isIPv6 } from 'node:net'
import type WebSocket from 'ws'
import { retry } from '../async/retry.ts'
import { withDeadline } from '../time/deadline.ts'
import { scaledTimeout } from '../time/timeouts.ts'
import { ApiError } from './api-error.ts'
import type { Credentials } from './credentials.ts'

export interface Sockets {
  /** Rejects with `ApiError` if the server refuses. The socket is paused, and the caller owns it. */
  openSocket(path: string, signal: AbortSignal): Promise<WebSocket>
}

const PROTOCOL = 'v5.channel.k8s.io'
const HANDSHAKE_TIMEOUT_MS = 15_000
const MAX_MESSAGE_BYTES = 16 * 1024 * 1024
const MAX_REFUSAL_BYTES = 64 * 1024

/** Tries the known servers in order, until one responds. */
export function openSocket(credentials: Credentials, path: string, signal: AbortSignal): Promise<WebSocket> {
  const servers = credentials.servers?.inOrder() ?? []
  const tryServer = async (attempt: number): Promise<WebSocket> => {
    const url = new URL(credentials.server.replace(/^http/, 'ws') + path)
    const options = await credentials.httpsOptions()
    const server = servers[attempt - 1]
    if (server) {
      url.hostname = isIPv6(server.host) ? `[${server.host}]` : server.host
      url.port = String(server.port)
      options.servername = server.serverName ?? options.servername
      // The kubeconfig's agent would override the server name.
      if (server.serverName) delete options.agent
    }
    return withDeadline(signal, scaledTimeout(HANDSHAKE_TIMEOUT_MS), (deadline) => handshake(url, options, deadline))
  }
  return retry(tryServer, { attempts: servers.length, isRetryable: (error) => !(error instanceof ApiError), signal })
}

/** Connects to one address. The socket is paused. */
export async function handshake(url: URL, options: RequestOptions, signal: AbortSignal): Promise<WebSocket> {
  const { WebSocket } = await import('ws')
  signal.throwIfAborted()
  const socket = new WebSocket(url, PROTOCOL, { ...options, perMessageDeflate: false, maxPayload: MAX_MESSAGE_BYTES })
  signal.addEventListener('abort', () => socket.terminate())
  try {
    return await new Promise((resolve, reject) => {
      socket.once('open', () => {
        socket.pause()
        resolve(socket)
      })
      socket.on('error', reject)
      socket.once('unexpected-response', (_request, response) => void readRefusal(response).then(reject, reject))
    })
  } catch (error) {
    socket.terminate()
    throw error
  }
}

async function readRefusal(response: IncomingMessage): Promise<ApiError> {
  let text = ''
  for await (const chunk of response) if (text.length < MAX_REFUSAL_BYTES) text += chunk
  const code = response.statusCode ?? 0
  try {
    return new ApiError(code, JSON.parse(text))
  } catch {
    return new ApiError(code, { message: text || `HTTP ${code}` })
  }
}
