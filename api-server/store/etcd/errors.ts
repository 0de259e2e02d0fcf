/**
 * Classifies etcd errors by the outcome of the request:
 *
 * - refused: etcd rejected it permanently.
 * - not tried: the member could not even propose it; another one may.
 * - decided: it has completed, but may have been committed. etcd returns "no space" for the write that exceeds
 *   the quota and for concurrent ones. Only the current state shows the outcome.
 * - unknown: it may have been committed, or may still be.
 *
 * Unrecognized errors count as unknown, because proxies and grpc-js use the same codes as etcd.
 */
import { type ServiceError, status } from '@grpc/grpc-js'
import { InvalidTransactionError, StoreFullError, UnavailableError } from '../store.ts'

export type ErrorOutcome = 'refused' | 'not tried' | 'decided' | 'unknown'

const REFUSALS: ReadonlySet<number> = new Set([
  status.INVALID_ARGUMENT,
  status.NOT_FOUND,
  status.ALREADY_EXISTS,
  status.PERMISSION_DENIED,
  status.FAILED_PRECONDITION,
  status.OUT_OF_RANGE,
  status.UNIMPLEMENTED,
  status.UNAUTHENTICATED,
  status.DATA_LOSS,
])

/** Errors that occur before a request is sent or proposed, so any request may be retried on another member. */
const NOT_TRIED =
  /no leader|not supported for learner|not capable|etcdserver: too many requests|unhealthy cluster|raft proposal dropped|^No connection established|^Stream refused by server/
const TOO_LARGE = /request is too large|too many operations|received message larger than max/
const NO_SPACE = /database space exceeded/
const UNAUTHORIZED = /auth|permission denied|user name is empty|revision of auth store is old/i

/** CANCELLED counts as unknown, because grpc-js also uses it for a lost connection. */
export function classifyError({ code, details }: ServiceError): ErrorOutcome {
  if (NOT_TRIED.test(details)) return 'not tried'
  if (NO_SPACE.test(details)) return 'decided'
  return REFUSALS.has(code) || TOO_LARGE.test(details) ? 'refused' : 'unknown'
}

/** etcd has exceeded its quota. The request may still have been committed. */
export class NoSpaceError extends StoreFullError {
  constructor() {
    super(
      'etcd is out of space: delete unneeded objects, or raise its quota; run "flotilla etcd defrag" ("etcdctl compact" and "etcdctl defrag" for an external etcd), then "flotilla etcd disarm" ("etcdctl alarm disarm")',
    )
  }
}

export function toStoreError({ details }: ServiceError): Error {
  if (TOO_LARGE.test(details))
    return new InvalidTransactionError(
      `the request is too large for etcd (${details}): its --max-request-bytes is 1.5 MiB by default, --max-txn-ops 128`,
    )
  if (NO_SPACE.test(details)) return new NoSpaceError()
  if (UNAUTHORIZED.test(details))
    return new UnavailableError(
      `etcd denied access to this server (${details}): check its certificate and its permissions`,
    )
  return new UnavailableError(`etcd rejected the request: ${details}`)
}

export const isCompacted = (error: unknown) => isOutOfRange(error, /has been compacted/)
export const isFutureRevision = (error: unknown) => isOutOfRange(error, /future revision/)

function isOutOfRange(error: unknown, words: RegExp): boolean {
  const { code, details } = error as Partial<ServiceError>
  return code === status.OUT_OF_RANGE && words.test(details ?? '')
}

/** Extracts the cause from grpc-js' "No connection established. Last error: … Resolution note: ". */
export function extractConnectError(details: string): string {
  const [message = ''] = details.split(/\.? Resolution note:/)
  return message.replace(/^No connection established\. Last error: (?:Error: )?/, '')
}
