/** The page's client for the Kubernetes API. */

import { ApiError, type Cause } from '../../../../lib/client/api-error.ts'
import type { Requests } from '../../../../lib/client/transport.ts'
import { parseJson, toJson } from '../../../../lib/encoding/json.ts'
import { authorization, readSession } from './session.ts'
import { recordWarnings } from './warnings.ts'

export interface ApiResult<T> {
  readonly value: T
  /** The text of the `Warning` headers. */
  readonly warnings: readonly string[]
}

export interface CallOptions {
  readonly body?: unknown
  /** Defaults to application/json. */
  readonly contentType?: string
  readonly accept?: string
  readonly signal?: AbortSignal
}

/** An API error. Code 0 means that the server is unreachable. */
export class RequestError extends ApiError {
  readonly causes: readonly Cause[]

  constructor(
    code: number,
    status: { readonly message?: string; readonly details?: { readonly causes?: readonly Cause[] } },
  ) {
    super(code, code === 0 ? { message: 'the server is unreachable' } : status)
    this.causes = status.details?.causes ?? []
  }
}

const TIMEOUT_MS = 30_000
const MERGE_PATCH = 'application/merge-patch+json'

async function send(
  method: string,
  path: string,
  { body, contentType, accept, signal }: CallOptions,
): Promise<Response> {
  const headers = {
    ...authorization(),
    accept: accept ?? 'application/json',
    ...(body !== undefined && { 'content-type': contentType ?? 'application/json' }),
  }
  const text = body === undefined || typeof body === 'string' ? body : JSON.stringify(body)
  const answer = await fetch(path, {
    method,
    headers,
    ...(text !== undefined && { body: text }),
    signal: signal ?? null,
  }).catch((error: unknown) => {
    if (signal?.aborted) throw error
    throw new RequestError(0, {})
  })
  if (answer.ok) {
    recordWarnings(method, path, warningsOf(answer.headers.get('warning')))
    return answer
  }
  // The session has expired, or the console was restarted.
  if (answer.status === 401) void readSession()
  throw new RequestError(answer.status, await answer.json().catch(() => ({})))
}

export async function call<T>(method: string, path: string, options: CallOptions = {}): Promise<ApiResult<T>> {
  const answer = await send(method, path, { ...options, signal: options.signal ?? AbortSignal.timeout(TIMEOUT_MS) })
  return { value: (await answer.json()) as T, warnings: warningsOf(answer.headers.get('warning')) }
}

export async function readText(path: string): Promise<string> {
  return (await send('GET', path, { accept: 'application/json, */*', signal: AbortSignal.timeout(TIMEOUT_MS) })).text()
}

/** Adapter for code shared with the CLI. Preserves the precision of large numbers. */
export const requests: Requests = {
  async request(method, path, { query = {}, body, contentType, accept, signal, timeoutMs = TIMEOUT_MS } = {}) {
    const wanted = Object.entries(query).filter((pair): pair is [string, string] => pair[1] !== undefined)
    const answer = await send(method, wanted.length > 0 ? `${path}?${new URLSearchParams(wanted)}` : path, {
      ...(body !== undefined && { body: toJson(body) }),
      ...(contentType !== undefined && { contentType }),
      ...(accept !== undefined && { accept }),
      signal: signal ?? AbortSignal.timeout(timeoutMs),
    })
    const value = parseJson(await answer.text())
    return { code: answer.status, value, warnings: warningsOf(answer.headers.get('warning')) }
  },
}

/** Sends a JSON merge patch. */
export function patch<T>(path: string, body: unknown, { dryRun = false } = {}): Promise<ApiResult<T>> {
  return call<T>('PATCH', dryRun ? `${path}?dryRun=All` : path, { body, contentType: MERGE_PATCH })
}

/** `299 - "one thing", 299 - "another"` */
function warningsOf(header: string | null): string[] {
  const quoted = [...(header ?? '').matchAll(/\d{3} \S+ ("(?:[^"\\]|\\.)*")/g)]
  return quoted.map(([, text = '""']) => text.slice(1, -1).replaceAll(/\\(.)/g, '$1'))
}

/** Yields the complete lines of each chunk of a streaming response. */
export async function* lines(
  path: string,
  options: CallOptions & { readonly signal: AbortSignal },
): AsyncGenerator<string[]> {
  const { body } = await send('GET', path, options)
  if (body === null) return
  const reader = body.pipeThrough(new TextDecoderStream()).getReader()
  let rest = ''
  for (let piece = await reader.read(); !piece.done; piece = await reader.read()) {
    const whole = piece.value.split('\n')
    whole[0] = rest + whole[0]
    rest = whole.pop() ?? ''
    if (whole.length > 0) yield whole
  }
  if (rest !== '') yield [rest]
}
