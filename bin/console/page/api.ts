/** Calls to the Kubernetes API, as any client makes them. */
import { ApiError } from '../../../lib/api-error.ts'
import { parseJson, toJson } from '../../../lib/json.ts'
import type { Requests } from '../../client/api.ts'
import { authorization, readSession } from './session.ts'

export interface Answer<T> {
  readonly value: T
  /** The server's `Warning` headers, in words. */
  readonly warnings: readonly string[]
}

export interface CallOptions {
  readonly body?: unknown
  /** Of the body; application/json unless given. */
  readonly contentType?: string
  readonly accept?: string
  readonly signal?: AbortSignal
}

interface Cause {
  readonly field?: string
  readonly message?: string
}

/** The server said no, or did not answer (code 0). */
export class Refusal extends ApiError {
  readonly causes: readonly Cause[]

  constructor(
    code: number,
    status: { readonly message?: string; readonly details?: { readonly causes?: readonly Cause[] } },
  ) {
    super(code, code === 0 ? { message: 'the server does not answer' } : status)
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
    throw new Refusal(0, {})
  })
  if (answer.ok) return answer
  // The console was started anew, or the session has ended.
  if (answer.status === 401) void readSession()
  throw new Refusal(answer.status, await answer.json().catch(() => ({})))
}

export async function call<T>(method: string, path: string, options: CallOptions = {}): Promise<Answer<T>> {
  const answer = await send(method, path, { ...options, signal: options.signal ?? AbortSignal.timeout(TIMEOUT_MS) })
  return { value: (await answer.json()) as T, warnings: warningsOf(answer.headers.get('warning')) }
}

/** The API as the command's code speaks it. Numbers stay as they are written, however long. */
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

/** A merge patch of `path`; `dryRun` asks what it would do. */
export function patch<T>(path: string, body: unknown, { dryRun = false } = {}): Promise<Answer<T>> {
  return call<T>('PATCH', dryRun ? `${path}?dryRun=All` : path, { body, contentType: MERGE_PATCH })
}

/** `299 - "one thing", 299 - "another"` */
function warningsOf(header: string | null): string[] {
  const quoted = [...(header ?? '').matchAll(/\d{3} \S+ ("(?:[^"\\]|\\.)*")/g)]
  return quoted.map(([, text = '""']) => text.slice(1, -1).replaceAll(/\\(.)/g, '$1'))
}

/** Whole lines of an answer that goes on, all that came together at once. Ends when the server ends it. */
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
