/** The parts that `flotilla status OBJECT` and `flotilla why` share. */
import type { Evidence } from '../../../lib/domain/diagnosis/evidence.ts'
import { type Assessment, CONTROL_PLANE, type ObjectRef } from '../../../lib/domain/diagnosis/report.ts'
import { formatCause, formatEvidence } from '../../../lib/domain/operations/client/diagnosis.ts'
import { type Reference, resolveReference } from '../../../lib/domain/operations/client/reference.ts'
import { printable } from '../../../lib/util/printable.ts'
import type { Session } from '../client/session.ts'
import type { Paint } from '../terminal/output.ts'

export function checkFormat(output: string | undefined): void {
  if (output !== undefined && output !== 'json') throw new Error(`unknown output format "${output}"; use json`)
}

/** An object, or a control plane check. */
export async function resolveTarget(session: Session, word: string): Promise<Reference | ObjectRef> {
  const name = /^control-?plane\/(.+)$/i.exec(word)?.[1]
  return name === undefined ? await resolveReference(session, word) : { kind: CONTROL_PLANE, name }
}

export function formatAssessment(assessment: Assessment, evidence: Evidence | undefined, paint: Paint): string[] {
  const { object, verdict, tone, because, cause, waitingFor } = assessment
  const subject = cause ?? waitingFor
  return [
    paint(tone, printable(`${object.kind.toLowerCase()}/${object.name} ${verdict}`)),
    ...because.map((fact) => `  ${printable(fact)}`),
    ...formatSection(
      cause ? 'Cause' : 'Waiting for',
      subject ? [formatCause(subject), ...formatEvidence(evidence ?? { log: [] })] : [],
      paint,
    ),
  ]
}

export function formatSection(title: string, lines: readonly string[], paint: Paint): string[] {
  return lines.length === 0 ? [] : ['', paint('bold', title), ...lines.map((line) => `  ${printable(line)}`)]
}
