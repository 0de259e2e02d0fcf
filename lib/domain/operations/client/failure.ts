/** The errors of an operation, and their wording for a terminal. */
import { ApiError, type Cause, explainUnreachable } from '../../../client/api-error.ts'
import { hasUnauthorizedCause } from '../../../client/message-compat.ts'
import { isInstalled } from '../../../os/installation.ts'
import { errorMessage } from '../../../util/errors.ts'

import { CommandFailure } from './command-failure.ts'

/** The server is down, has no route, or is not the one that the kubeconfig trusts. */
export class UnreachableError extends Error {
  constructor(server: string, cause: unknown, detail = '') {
    const isLocalFleet = /^https?:\/\/(?:127\.|localhost|\[::1\])/.test(server) && !isInstalled()
    super(explainUnreachable(server, cause, isLocalFleet ? 'Is "flotilla up" running?' : undefined) + detail, { cause })
    this.name = 'UnreachableError'
  }
}

interface StatusLike {
  readonly details?: { readonly name?: string; readonly kind?: string; readonly causes?: readonly Cause[] }
}

/** Formats an error for a terminal, in kubectl's format if it came from the server. */
export function describeFailure(error: unknown): string {
  if (error instanceof CommandFailure) return error.messages.join('\n')
  if (error instanceof ApiError) return describeRefusal(error)
  if (error instanceof UnreachableError) return error.message
  return `error: ${errorMessage(error)}`
}

function describeRefusal(error: ApiError): string {
  if (error.code === 401 && hasUnauthorizedCause(error))
    return `error: the server rejected this kubeconfig: ${error.message}`
  if (error.code === 401)
    return 'error: the server rejected this kubeconfig (Unauthorized); use the one in its data directory'
  const { details } = (error.status ?? {}) as StatusLike
  const causes = details?.causes ?? []
  if (error.reason === 'Invalid' && details?.kind && causes.length > 0) {
    const lines = causes.map(({ field, message }) => `* ${field ? `${field}: ` : ''}${message ?? ''}`)
    return [`The ${details.kind} "${details.name ?? ''}" is invalid:`, ...lines].join('\n')
  }
  return `Error from server${error.reason ? ` (${error.reason})` : ''}: ${error.message}`
}
