/** For a read that a command can do without. One that it depends on must fail the command instead. */
import { isApiError } from '../../../client/api-error.ts'
import type { ApiSession } from './session.ts'

/** Returns a `catch` handler that prints what was left out and the missing permission. It rethrows other errors. */
export function warnIfForbidden({ out }: Pick<ApiSession, 'out'>, omission: string): (error: unknown) => undefined {
  return (error) => {
    if (!isApiError(error, 403)) throw error
    out.warn(`${omission}: ${error.message}`)
    return undefined
  }
}
