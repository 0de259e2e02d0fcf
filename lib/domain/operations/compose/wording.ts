/** Names services and volumes in the output that `apply` and `delete` have in common with kubectl. */

import { PUBLISHED_SUFFIX } from '../../compose/names.ts'
import type { ApiSession } from '../client/session.ts'
import { formatOutcome, type ObjectOutcome, type Subject } from '../client/wording.ts'

const NOUNS: Readonly<Record<string, string>> = {
  Deployment: 'service',
  StatefulSet: 'service',
  Job: 'service',
  PersistentVolumeClaim: 'volume',
  Namespace: 'namespace',
  Ingress: 'route',
}

/** As in Compose, progress goes to standard error, which leaves standard output to the containers. */
export function inServiceTerms<Session extends ApiSession>(
  session: Session,
  { progress }: { readonly progress?: string | undefined },
): Session {
  const printOutcome = (result: ObjectOutcome): void => {
    const subject = nameSubject(result)
    const isRelevant = result.outcome !== 'unchanged' || NOUNS[result.type.kind] === 'service'
    // An apply changes only the metadata of an existing claim, such as the record of the project's directory.
    const isBookkeeping = result.outcome === 'configured' && NOUNS[result.type.kind] === 'volume'
    if (subject && isRelevant && !isBookkeeping && progress !== 'quiet')
      session.out.note(formatOutcome(subject, result))
  }
  return { ...session, wording: { name: nameSubject, printOutcome } }
}

/** Undefined for a detail of a service, such as its Secret. */
function nameSubject({ type: { kind }, name }: Subject): string | undefined {
  if (kind === 'Service' && name.endsWith(PUBLISHED_SUFFIX))
    return `port mapping of ${name.slice(0, -PUBLISHED_SUFFIX.length)}`
  const noun = NOUNS[kind]
  return noun && `${noun} ${name}`
}
