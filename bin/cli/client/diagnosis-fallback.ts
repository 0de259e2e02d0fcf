/**
 * For a server that predates the diagnosis API, the command runs the diagnosis itself. That needs the API server's
 * code, so bin/program.ts supplies it.
 */
import type { FleetReport, ObjectQuery, ObjectReport } from '../../../lib/diagnosis/report.ts'
import type { Reference } from './reference.ts'
import type { Session } from './session.ts'

export interface LocalDiagnosis {
  fleet(): Promise<FleetReport>
  objects(query: ObjectQuery): Promise<ObjectReport>
}

/** Reads the namespaces of `references`, or everything if there are none. */
type OpenDiagnosis = (
  reader: Pick<Session, 'api' | 'signal'>,
  references: readonly Reference[],
) => Promise<LocalDiagnosis>

let fallback: OpenDiagnosis | undefined

export function setDiagnosisFallback(open: OpenDiagnosis): void {
  fallback = open
}

export function getDiagnosisFallback(): OpenDiagnosis | undefined {
  return fallback
}
