/** Tells the user that Ctrl-C has stopped only the command, and not the operation that it was following. */
import type { ApiObject } from '../../../crds/kind/kind.ts'
import { formatOperation, type OperationCommands } from '../../../lib/domain/diagnosis/report.ts'
import type { Session } from './session.ts'

export interface Continuation extends OperationCommands {
  /** Such as "the backup". */
  readonly subject: string
}

/** Returns a handler for `catch`, which always rethrows. */
export function noteIfInterrupted({ out, signal }: Session, continuation: Continuation): (error: unknown) => never {
  return (error) => {
    const lines = [`interrupted: ${continuation.subject} continues`, ...formatOperation(continuation)]
    if (signal.aborted) out.note(lines.join('\n  '))
    throw error
  }
}

/** For an operation that is a namespaced object, whose deletion cancels it. */
export function continuationOf(subject: string, { kind, metadata }: ApiObject): Continuation {
  const reference = `${kind.toLowerCase()}/${metadata.name} -n ${metadata.namespace}`
  return { subject, follow: `flotilla get ${reference} --watch`, cancel: `flotilla delete ${reference}` }
}
