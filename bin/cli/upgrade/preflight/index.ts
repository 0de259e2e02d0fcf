/** Warns of the objects whose behavior an upgrade from an older release changes. Changes and refuses nothing. */
import type { ApiObject } from '../../../../crds/kind/kind.ts'
import { listObjects } from '../../../../lib/domain/operations/client/objects.ts'
import { errorMessage } from '../../../../lib/util/errors.ts'
import { printable } from '../../../../lib/util/printable.ts'
import type { Session } from '../../client/session.ts'
import type { ReleaseRange } from '../plan.ts'
import { RULES_BEFORE_0_2 } from './before-0.2.ts'
import { RULES_BEFORE_0_4 } from './before-0.4.ts'
import { RULES_BEFORE_0_5 } from './before-0.5.ts'
import { INGRESS_RULES } from './ingresses.ts'
import { appliesTo, evaluate, type Finding, type Fleet, type Rule, SOURCES, type Source } from './rule.ts'

export const RULES: readonly Rule[] = [...RULES_BEFORE_0_2, ...INGRESS_RULES, ...RULES_BEFORE_0_4, ...RULES_BEFORE_0_5]

/** Rejects only if the command is interrupted. */
export async function warnOfAffectedObjects(session: Session, from: ReleaseRange, to: string): Promise<void> {
  const rules = RULES.filter((rule) => appliesTo(rule, from, to))
  const { fleet, failures } = await readFleet(session, new Set(rules.flatMap(({ reads }) => reads)))
  const now = new Date()
  for (const rule of rules) {
    const finding = evaluate(rule, fleet, failures, now)
    if (finding) printFinding(session, finding)
  }
}

async function readFleet({ api, signal }: Session, sources: ReadonlySet<Source>) {
  const lists = new Map<Source, readonly ApiObject[]>()
  const failures = new Map<Source, string>()
  for (const source of sources) {
    const { type, ...selection } = SOURCES[source]
    try {
      const { items } = await listObjects(api, type, { ...selection, signal })
      lists.set(source, items)
    } catch (error) {
      signal.throwIfAborted()
      failures.set(source, errorMessage(error))
    }
  }
  const fleet: Partial<Fleet> = Object.fromEntries(lists)
  return { fleet, failures }
}

function printFinding({ out }: Session, finding: Finding): void {
  const { subject, advice } = finding.rule
  if (finding.is === 'unchecked') {
    out.warn(`did not check for ${subject}: ${finding.cause}`)
    return
  }
  out.warn(`${subject}: ${advice}`)
  for (const object of finding.objects) out.note(`  ${printable(object)}`)
}
