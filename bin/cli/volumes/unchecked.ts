/** Reports the checks that an old server or a missing permission prevents, so that silence is not taken for safety. */
import { isApiError } from '../../../lib/client/api-error.ts'
import { hasFeature } from '../client/fleet-info.ts'
import type { Session } from '../client/session.ts'

/** Returns a rejection handler for a read that the command can do without. */
export function warnIfForbidden({ out }: Session, effect: string): (error: unknown) => undefined {
  return (error) => {
    if (!isApiError(error, 403)) throw error
    out.warn(`${effect}: ${error.message}`)
    return undefined
  }
}

/** `question` completes "too old to check …". */
export async function warnIfUnchecked(session: Session, question: string): Promise<void> {
  if (await hasFeature(session, 'DataWarnings')) return
  session.out.warn(`the server is too old to check ${question}`)
}
