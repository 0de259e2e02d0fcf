/** What it means that the API server said no, or nothing. */
import { DeadlineError } from './deadline.ts'

/** The server said no: a Kubernetes `Status`. Branch on `code` (404, 409, 410, 422, …) or `reason`. */
export class ApiError extends Error {
  readonly code: number
  /** NotFound, AlreadyExists, Conflict, Expired, Invalid, …; '' when the server gave none. */
  readonly reason: string
  /** The whole Status, or what came instead of one. */
  readonly status: unknown
  /** What the server asked us to wait before trying again (429, 503). */
  readonly retryAfterMs: number | undefined

  constructor(code: number, status: unknown, retryAfterMs?: number) {
    const { message, reason } = (isObject(status) ? status : {}) as { message?: unknown; reason?: unknown }
    super(typeof message === 'string' ? message : `HTTP ${code}`)
    this.name = 'ApiError'
    this.code = code
    this.reason = typeof reason === 'string' ? reason : ''
    this.status = status
    this.retryAfterMs = retryAfterMs
  }
}

/** True for an answer with one of these codes (any code when none is named). */
export function isApiError(error: unknown, ...codes: readonly number[]): error is ApiError {
  return error instanceof ApiError && (codes.length === 0 || codes.includes(error.code))
}

/**
 * Runs a write that is guarded by the version it was decided on. False when the object changed or went meanwhile: it is
 * looked at again in the next run. Anything else is thrown.
 */
export async function unlessChanged(write: () => Promise<void>): Promise<boolean> {
  try {
    await write()
    return true
  } catch (error) {
    if (isApiError(error, 404, 409)) return false
    throw error
  }
}

/** Why no API server answers, or does not accept us, in a sentence with the next step. `server`: its URL or address. */
export function whyRefused(server: string, error: unknown): string {
  // The server tells a machine what to do; the kubeconfig in its data directory is the administrator's.
  if (error instanceof ApiError && error.code === 401 && !error.message.includes('flotilla token create'))
    return `The API server at ${server} does not accept the certificate of this kubeconfig (${error.message}). Take a new kubeconfig from the server's data directory; a machine joins again with "flotilla token create" instead.`
  if (error instanceof ApiError) return `The API server at ${server} refuses: ${error.message}`
  if (error instanceof DeadlineError)
    return `The API server at ${server} does not answer: ${error.message}. Does it run?`
  return whyUnreachable(server, error)
}

/** Whether the two did not trust each other, so that nothing was done: who knows better credentials may try again. */
export function isStranger(error: unknown): boolean {
  return isApiError(error, 401) || UNTRUSTED.test(innermost(error).code)
}

const UNTRUSTED = /CERT|SIGNATURE|ERR_TLS|SELF_SIGNED/

export function whyUnreachable(server: string, cause: unknown): string {
  const { code, message } = innermost(cause)
  if (code === 'CERT_HAS_EXPIRED')
    return `The certificate of the API server at ${server} has ended. Start that server again: it renews its own.`
  if (UNTRUSTED.test(code))
    return `The server at ${server} is not the one this kubeconfig is for (${code}). Was its authority replaced, or its data directory made anew? Take the kubeconfig that lies there now; a machine joins again with the line of "flotilla token create".`
  const why = code === 'ECONNREFUSED' ? 'nobody listens there' : message || code || 'no answer'
  return `The API server at ${server} does not answer: ${why}. Is "flotilla up" running?`
}

/** An attempt on several addresses ends in an AggregateError whose own message is empty. */
function innermost(error: unknown): { readonly code: string; readonly message: string } {
  const { code, message, cause, errors } = (error ?? {}) as Record<string, unknown>
  const inner = cause ?? (Array.isArray(errors) ? errors[0] : undefined)
  if (inner !== undefined && typeof code !== 'string') return innermost(inner)
  return { code: typeof code === 'string' ? code : '', message: typeof message === 'string' ? message : '' }
}

function isObject(value: unknown): value is object {
  return typeof value === 'object' && value !== null
}
