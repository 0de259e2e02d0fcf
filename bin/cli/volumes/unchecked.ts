/** A server of release 0.4.0 returns no warnings about data, which must not be taken for safety. */
import { hasFeature } from '../client/fleet-info.ts'
import type { Session } from '../client/session.ts'

/** `question` completes "too old to check …". */
export async function warnIfUnchecked(session: Session, question: string): Promise<void> {
  if (await hasFeature(session, 'DataWarnings')) return
  session.out.warn(`the server is too old to check ${question}`)
}
