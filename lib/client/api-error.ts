/** API errors and their user-facing explanations. */
import { checkClock } from '../time/clock.ts'
import { DeadlineError } from '../time/deadline.ts'
import { includesNextStep } from './message-compat.ts'

/** An error response, normally a Kubernetes `Status`. Branch on `code` or `reason`. */
export class ApiError extends Error {
  readonly code: number
  /** NotFound, AlreadyExists, Conflict, Expired, Invalid, …; '' when the server gave none. */
  readonly reason: string
  /** The response body. */
  readonly status: unknown
  /** From the Retry-After header (429, 503). */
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

/** Matches an API error with one of `codes`, or with any code if none is given. */
export function isApiError(error: unknown, ...codes: readonly number[]): error is ApiError {
  return error instanceof ApiError && (codes.length === 0 || codes.includes(error.code))
}

/** Whether a create was refused because its namespace is being deleted. A retry cannot succeed. */
export function isNamespaceTerminating(error: unknown): boolean {
  return isApiError(error, 403) && hasCause(error, 'NamespaceTerminating')
}

/** Whether an API error lists a cause with this reason. */
export function hasCause(error: unknown, reason: string): boolean {
  if (!isApiError(error) || !isObject(error.status)) return false
  const { details } = error.status as { readonly details?: { readonly causes?: readonly Cause[] } }
  return details?.causes?.some((cause) => cause.reason === reason) ?? false
}

/** A `catch` handler that turns API errors with one of `codes` into undefined. */
export function ignoreApiError(...codes: readonly number[]): (error: unknown) => undefined {
  return (error) => {
    if (!isApiError(error, ...codes)) throw error
  }
}

/**
 * Runs a write with a version precondition. Returns false if the object changed or was deleted; the next reconcile
 * retries.
 */
export async function writeUnlessChanged(write: () => Promise<void>): Promise<boolean> {
  try {
    await write()
    return true
  } catch (error) {
    if (isApiError(error, 404, 409)) return false
    throw error
  }
}

/** Explains why a request to `server` (a URL or address) failed, with the next step. */
export function explainApiFailure(server: string, error: unknown): string {
  // A machine gets its instructions from the server; it must not use the admin kubeconfig.
  if (error instanceof ApiError && error.code === 401 && !includesNextStep(error))
    return `The API server at ${server} does not accept the certificate of this kubeconfig (${error.message}). Use a new kubeconfig from the server's data directory; for a machine, join again with "flotilla token create".`
  if (error instanceof ApiError) return `The API server at ${server} rejected the request: ${error.message}`
  if (error instanceof DeadlineError)
    return `The API server at ${server} does not answer: ${error.message}. Check that it is running.`
  return explainUnreachable(server, error)
}

/** Whether authentication or TLS verification failed. The request had no effect and can be retried. */
export function isAuthenticationFailure(error: unknown): boolean {
  return isApiError(error, 401) || UNTRUSTED.test(innermost(error).code)
}

const requestFailures = new WeakSet<object>()

/** A `catch` handler for API requests, whose timeouts and socket errors look like those of any other call. */
export function rethrowAsRequestFailure(error: unknown): never {
  if (error instanceof Error) requestFailures.add(error)
  throw error
}

/** Whether the error, or one of its causes, is that of an API request. */
export function isRequestFailure(error: unknown): boolean {
  return (
    error instanceof Error && (error instanceof ApiError || requestFailures.has(error) || isRequestFailure(error.cause))
  )
}

/** A reset during the TLS handshake has the same code as one after the request. */
const connectFailures = new WeakSet<object>()

/** Records that `error` ended a connection before it could carry a request. */
export function markConnectFailure(error: Error): void {
  connectFailures.add(error)
}

function isMarked(error: unknown): boolean {
  return error instanceof Error && (connectFailures.has(error) || isMarked(error.cause))
}

/** Whether no connection was established, so that the request was never sent. */
export function isConnectFailure(error: unknown): boolean {
  if (isMarked(error)) return true
  const { code, syscall } = innermost(error)
  return (
    syscall === 'connect' || syscall === 'getaddrinfo' || code === 'ECONNREFUSED' || code === 'UND_ERR_CONNECT_TIMEOUT'
  )
}

const UNTRUSTED = /CERT|SIGNATURE|ERR_TLS|SELF_SIGNED/

const CHECK_SERVICE = 'Check that its host is reachable, and run "systemctl status flotilla-server" there.'

export function explainUnreachable(server: string, cause: unknown, hint = CHECK_SERVICE): string {
  const { code, message } = innermost(cause)
  if (code === 'CERT_HAS_EXPIRED')
    return `The certificate of the API server at ${server} has expired, or the CA certificate in this kubeconfig has. If other kubeconfigs work, replace this one's certificate-authority-data with that of the kubeconfig in a server's data directory. Otherwise, restart the server to renew its certificate, or ${checkClock('this host')}.`
  if (code === 'CERT_NOT_YET_VALID')
    return `The certificate of the API server at ${server} is not valid yet: ${checkClock('this host')}.`
  if (UNTRUSTED.test(code))
    return `The server at ${server} is not the one this kubeconfig is for (${code}). Its CA may have been rotated or its data directory recreated. Use its current kubeconfig; for a machine, join again with "flotilla token create".`
  const why = code === 'ECONNREFUSED' ? 'connection refused' : message || code || 'no answer'
  return `The API server at ${server} does not answer: ${why}. ${hint}`
}

/** Unwraps causes, including the message-less AggregateError of a multi-address connect. */
function innermost(error: unknown): { readonly code: string; readonly message: string; readonly syscall: unknown } {
  const { code, message, syscall, cause, errors } = (error ?? {}) as Record<string, unknown>
  const inner = cause ?? (Array.isArray(errors) ? errors[0] : undefined)
  if (inner !== undefined && typeof code !== 'string') return innermost(inner)
  return { code: typeof code === 'string' ? code : '', message: typeof message === 'string' ? message : '', syscall }
}

function isObject(value: unknown): value is object {
  return typeof value === 'object' && value !== null
}

/** An entry of `details.causes` in a `Status`. */
export interface Cause {
  readonly reason?: string
  readonly field?: string
  readonly message?: string
}
