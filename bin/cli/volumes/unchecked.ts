/** Reports the checks that an old server prevents, so that silence is not taken for safety. */
import { hasFeature } from '../../../lib/domain/operations/client/fleet-info.ts'
import type { Session } from '../client/session.ts'

/** `question` completes "too old to check …". */
export async function warnIfUnchecked(session: Session, question: string): Promise<void> {
  if (await hasFeature(session, 'DataWarnings')) return
  session.out.warn(`the server is too old to check ${question}`)
}
