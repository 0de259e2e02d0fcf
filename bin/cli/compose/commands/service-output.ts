/** Rewords the output that `apply` and `delete` have in common with kubectl, so that it names services and volumes. */
import type { Session } from '../../client/session.ts'
import { CommandFailure } from '../../terminal/failure.ts'
import { ProjectError } from '../error.ts'
import { rewordOutput } from '../report.ts'
import type { ProjectFlags } from './project-name.ts'

/** `statefulset.apps/db created`, or `statefulset.apps "db" deleted`. */
const OUTCOME = /^([a-z]+)(?:\.[a-z0-9.]+)?(?:\/| ")([^\s"]+)"? (.+)$/
/** Only the subject of a line. Other references may be the arguments of a suggested command. */
const WORKLOAD_SUBJECT = /^( {0,4}(?:waiting until )?)(?:deployment|statefulset|job)\/[\w-]+\/(?=[\w-]+[ :])/gm
const NOUNS: Readonly<Record<string, string>> = {
  deployment: 'service',
  statefulset: 'service',
  job: 'service',
  persistentvolumeclaim: 'volume',
  namespace: 'namespace',
  ingress: 'route',
}

/** As in Compose, progress goes to standard error, which leaves standard output to the containers. */
export async function inServiceTerms<T>(
  session: Session,
  { progress }: ProjectFlags,
  work: (session: Session) => Promise<T>,
): Promise<T> {
  const line = (text: string) => (progress === 'quiet' ? undefined : rewordOutcome(nameServices(text)))
  try {
    return await work(rewordOutput(session, { note: nameServices, line }))
  } catch (error) {
    if (!(error instanceof CommandFailure)) throw error
    throw new ProjectError(
      error.messages.map((text) => ({ formatted: nameServices(text) })),
      { cause: error },
    )
  }
}

function nameServices(text: string): string {
  return text.replace(WORKLOAD_SUBJECT, '$1service ')
}

/** Undefined for a detail of a service, such as its Secret. */
function rewordOutcome(line: string): string | undefined {
  const [, kind, name = '', outcome = ''] = OUTCOME.exec(line) ?? []
  if (kind === undefined) return line
  const noun = kind === 'service' && name.endsWith('-published') ? 'ports' : NOUNS[kind]
  if (noun === undefined || (noun !== 'service' && outcome.startsWith('unchanged'))) return undefined
  return `${noun} ${name} ${outcome}`
}
