/** For a read that a command can do without. One that it depends on must fail the command instead. */
import { isApiError } from '../../../lib/client/api-error.ts'
import type { Session } from './session.ts'

/** Returns a `catch` handler that prints what was left out and the missing permission. It rethrows other errors. */
export function warnIfForbidden({ out }: Pick<Session, 'out'>, omission: string): (error: unknown) => undefined {
  return (error) => {
    if (!isApiError(error, 403)) throw error
    out.warn(`${omission}: ${error.message}`)
    return undefined
  }
}
