/**
 * The API as the command speaks it: any path, any form of answer (tables, streams, lines), warnings, whole objects, and
 * failures in words. Controllers have their own narrower client; who we are and the connections come from the same place.
 */
import { readFileSync } from 'node:fs'
import type { RequestOptions } from 'node:https'
import { KubeConfig } from '@kubernetes/client-node'
import { type Dispatcher, request as send } from 'undici'
import { ApiError, whyUnreachable } from '../../lib/api-error.ts'
import { type Credentials, createCredentials } from '../../lib/credentials.ts'
import { withDeadline } from '../../lib/deadline.ts'
import { parseJson, toJson } from '../../lib/json.ts'
import { COMMAND_TIMEOUT_MS, scaledTimeout } from '../../lib/timeouts.ts'
import { type KubeconfigChoice, kubeconfigPaths } from './kubeconfig.ts'

export type Query = Readonly<Record<string, string | undefined>>

export interface CallOptions {
  readonly query?: Query
  readonly body?: unknown
  /** Of the body; application/json unless given. */
  readonly contentType?: string
  /** application/json unless given. */
  readonly accept?: string
  /** 30 000 unless given. */
  readonly timeoutMs?: number
  readonly signal?: AbortSignal
}
export interface Answer {
  readonly code: number
  readonly value: unknown
  /** The server's `Warning` headers, in words. */
  readonly warnings: readonly string[]
}
export interface StreamOptions extends Pick<CallOptions, 'query' | 'accept' | 'signal'> {
  /** Ends the stream with an error when nothing came for so long; 0 waits for ever. */
  readonly silenceMs: number
}

/** Calls reject with ApiError (the server said no), UnreachableError, or the signal's reason. */
export interface Requests {
  request(method: Dispatcher.HttpMethod, path: string, options?: CallOptions): Promise<Answer>
}

export interface Api extends Requests {
  readonly server: string
  /** Of the kubeconfig's context. */
  readonly namespace: string
  /** PEM; undefined where the kubeconfig names none. */
  readonly caCertificate: string | undefined
  /** Resolves once the server has accepted; the body comes as the reader takes it. */
  stream(path: string, options: StreamOptions): Promise<AsyncIterable<Uint8Array>>
  /** What a WebSocket of our own needs: certificates, headers. */
  upgradeOptions(): Promise<RequestOptions>
  close(): Promise<void>
}

const MAX_ERROR_BYTES = 64 * 1024

/** Reads the kubeconfig (throws a sentence when there is none); connects with the first call. */
export function openApi(choice: KubeconfigChoice, env: Readonly<Record<string, string | undefined>>): Api {
  const kubeconfig = readKubeconfigs(kubeconfigPaths(choice, env))
  const credentials = createCredentials({ kubeconfig, connectTimeoutMs: scaledTimeout(COMMAND_TIMEOUT_MS) })
  const { namespace } = kubeconfig.getContextObject(kubeconfig.getCurrentContext()) ?? {}
  return {
    server: credentials.server,
    namespace: namespace || 'default',
    caCertificate: caOf(kubeconfig),
    request: (method, path, options = {}) => requestOnce(credentials, method, path, options),
    stream: (path, options) => openStream(credentials, path, options),
    upgradeOptions: async () => {
      const options: RequestOptions = {}
      await kubeconfig.applyToHTTPSOptions(options)
      return options
    },
    close: () => credentials.close(),
  }
}

function caOf(kubeconfig: KubeConfig): string | undefined {
  const { caData, caFile } = kubeconfig.getCurrentCluster() ?? {}
  if (caData) return Buffer.from(caData, 'base64').toString()
  return caFile ? readFileSync(caFile, 'utf8') : undefined
}

/** As one. Throws a sentence where one cannot be read. */
export function readKubeconfigs([first, ...others]: readonly [string, ...string[]]): KubeConfig {
  const read = (path: string): KubeConfig => {
    const kubeconfig = new KubeConfig()
    try {
      kubeconfig.loadFromFile(path)
    } catch (cause) {
      throw new Error(`cannot read the kubeconfig ${path}: ${messageOf(cause)}`, { cause })
    }
    return kubeconfig
  }
  const kubeconfig = read(first)
  // The first file that names a current context wins, as with kubectl.
  for (const path of others) kubeconfig.mergeConfig(read(path), kubeconfig.getCurrentContext() !== undefined)
  return kubeconfig
}

async function requestOnce(
  credentials: Credentials,
  method: Dispatcher.HttpMethod,
  path: string,
  options: CallOptions,
): Promise<Answer> {
  const attempt = async (signal: AbortSignal): Promise<Answer> => {
    const response = await dispatch(credentials, method, path, options, signal)
    const value = parse(await response.body.text())
    if (response.statusCode >= 300) throw new ApiError(response.statusCode, value)
    return { code: response.statusCode, value, warnings: warningsOf(response.headers.warning) }
  }
  return await withDeadline(options.signal, options.timeoutMs ?? scaledTimeout(COMMAND_TIMEOUT_MS), async (signal) => {
    try {
      return await attempt(signal)
    } catch (error) {
      if (error instanceof ApiError || signal.aborted) throw error
      // The server may close an idle connection just as it is used again; reading once more is harmless.
      if (method === 'GET' && isClosedSocket(error)) return await attempt(signal)
      throw error
    }
  }).catch((error: unknown) => {
    throw asUnreachable(credentials, error, options.signal)
  })
}

async function openStream(
  credentials: Credentials,
  path: string,
  { signal, ...options }: StreamOptions,
): Promise<AsyncIterable<Uint8Array>> {
  try {
    const response = await dispatch(credentials, 'GET', path, options, signal, options.silenceMs)
    if (response.statusCode < 300) return readableBody(credentials, response.body, signal)
    const body = (await response.body.text()).slice(0, MAX_ERROR_BYTES)
    throw new ApiError(response.statusCode, parse(body))
  } catch (error) {
    throw asUnreachable(credentials, error, signal)
  }
}

async function* readableBody(
  credentials: Credentials,
  body: AsyncIterable<Uint8Array>,
  signal: AbortSignal | undefined,
): AsyncGenerator<Uint8Array> {
  try {
    yield* body
  } catch (error) {
    throw asUnreachable(credentials, error, signal)
  }
}

async function dispatch(
  credentials: Credentials,
  method: Dispatcher.HttpMethod,
  path: string,
  { query, body, contentType, accept }: CallOptions,
  signal: AbortSignal | undefined,
  silenceMs?: number,
): Promise<Dispatcher.ResponseData> {
  const { dispatcher, headers } = await credentials.access()
  const hasBody = body !== undefined
  return await send(`${credentials.server}${path}${queryString(query)}`, {
    dispatcher,
    method,
    ...(signal && { signal }),
    ...(silenceMs !== undefined && { bodyTimeout: silenceMs, headersTimeout: scaledTimeout(COMMAND_TIMEOUT_MS) }),
    headers: {
      ...headers,
      accept: accept ?? 'application/json',
      'user-agent': 'flotilla-cli',
      ...(hasBody ? { 'content-type': contentType ?? 'application/json' } : {}),
    },
    body: hasBody ? toJson(body) : null,
  })
}

function asUnreachable(credentials: Credentials, error: unknown, signal: AbortSignal | undefined): unknown {
  if (error instanceof ApiError || error instanceof UnreachableError || signal?.aborted) return error
  return new UnreachableError(credentials.server, error)
}

function parse(text: string): unknown {
  try {
    return parseJson(text)
  } catch {
    // Not from our server (a proxy's error page, or plain text): the text itself is all there is to tell.
    return { message: text.slice(0, 1_000) }
  }
}

function isClosedSocket(error: unknown): boolean {
  const { code } = (error ?? {}) as { code?: unknown }
  return code === 'UND_ERR_SOCKET' || code === 'ECONNRESET' || code === 'EPIPE'
}

function warningsOf(header: string | string[] | undefined): string[] {
  const all = header === undefined ? [] : Array.isArray(header) ? header : [header]
  return all.flatMap((each) =>
    [...each.matchAll(/299 \S+ "((?:[^"\\]|\\.)*)"/g)].map((match) => unquote(match[1] ?? '')),
  )
}

function unquote(text: string): string {
  return text.replace(/\\(.)/g, '$1')
}

function queryString(query: Query = {}): string {
  const parts = Object.entries(query).flatMap(([key, value]) =>
    value === undefined || value === '' ? [] : [`${key}=${encodeURIComponent(value)}`],
  )
  return parts.length === 0 ? '' : `?${parts.join('&')}`
}

function messageOf(error: unknown): string {
  return error instanceof Error ? error.message : String(error)
}

/** No answer from the server: nobody there, no way to it, or not the one the kubeconfig means. */
export class UnreachableError extends Error {
  constructor(server: string, cause: unknown) {
    super(whyUnreachable(server, cause), { cause })
    this.name = 'UnreachableError'
  }
}

// Errors in words for a terminal, in kubectl's form where the server spoke.

interface Cause {
  readonly field?: string
  readonly message?: string
}
interface StatusLike {
  readonly details?: { readonly name?: string; readonly kind?: string; readonly causes?: readonly Cause[] }
}

/** One line, or several where the server gave a list. */
export function describeFailure(error: unknown): string {
  if (error instanceof ApiError) return describeRefusal(error)
  if (error instanceof UnreachableError) return error.message
  return `error: ${error instanceof Error ? error.message : String(error)}`
}

function describeRefusal(error: ApiError): string {
  if (error.code === 401)
    return 'error: the server does not know this kubeconfig (Unauthorized); take the one from its data directory'
  const { details } = (error.status ?? {}) as StatusLike
  const causes = details?.causes ?? []
  if (error.reason === 'Invalid' && details?.kind && causes.length > 0) {
    const lines = causes.map(({ field, message }) => `* ${field ? `${field}: ` : ''}${message ?? ''}`)
    return [`The ${details.kind} "${details.name ?? ''}" is invalid:`, ...lines].join('\n')
  }
  return `Error from server${error.reason ? ` (${error.reason})` : ''}: ${error.message}`
}

// Bytes cut into lines. Reads on only when its consumer asks for more: that is the back-pressure of every stream.

/** Throws when a line is longer than `maxBytes`. What follows the last line break is no line: it was cut off. */
export async function* splitLines(source: AsyncIterable<Uint8Array>, maxBytes: number): AsyncGenerator<string> {
  let rest: Uint8Array[] = []
  let restBytes = 0
  for await (const chunk of source) {
    let start = 0
    for (let end = chunk.indexOf(10); end >= 0; end = chunk.indexOf(10, start)) {
      yield Buffer.concat([...rest, chunk.subarray(start, end)]).toString('utf8')
      rest = []
      restBytes = 0
      start = end + 1
    }
    rest.push(chunk.subarray(start))
    restBytes += chunk.length - start
    if (restBytes > maxBytes) throw new Error(`the server sent a line of more than ${maxBytes} bytes`)
  }
}

/**
 * The same in batches, as many lines as came together: for logs, where a call for each line would cost more than the line.
 * A line longer than `maxBytes` is left out, and `onTooLong` told.
 */
export async function* lineBatches(
  source: AsyncIterable<Uint8Array>,
  maxBytes: number,
  onTooLong: () => void,
): AsyncGenerator<readonly string[]> {
  let rest: Buffer[] = []
  let restBytes = 0
  const keep = (piece: Buffer): void => {
    restBytes += piece.length
    if (restBytes <= maxBytes) rest.push(piece)
    else rest = []
  }
  for await (const bytes of source) {
    const chunk = Buffer.from(bytes.buffer, bytes.byteOffset, bytes.byteLength)
    const end = chunk.lastIndexOf(10)
    if (end < 0) {
      keep(chunk)
      continue
    }
    const begin = restBytes > maxBytes ? chunk.indexOf(10) + 1 : 0
    if (begin > 0) onTooLong()
    const whole = Buffer.concat([...rest, chunk.subarray(begin, Math.max(begin, end))]).toString('utf8')
    rest = []
    restBytes = 0
    keep(chunk.subarray(end + 1))
    yield whole.split('\n')
  }
}
