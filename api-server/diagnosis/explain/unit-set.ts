/** Explains the state of a replicated or Global unit: its rollout or its restart. */
import type { Unit } from '../../../crds/unit/unit.ts'
import { PROGRESSING } from '../../../crds/unit/unit-conditions.ts'
import { findCondition } from '../../../lib/controller/conditions.ts'
import type { Explanation } from '../../../lib/domain/diagnosis/report.ts'
import { describeRestartProgress } from '../../../lib/domain/diagnosis/restart.ts'
import { findUnfinishedRestart, type Restart } from '../../../lib/domain/workloads/unit-restart-request.ts'

/** Undefined for a Global unit that has no status yet. */
export function explainUnitSet(set: Readonly<Unit>): Explanation | undefined {
  const { name } = set.metadata
  const { activeReplicas = 0, readyReplicas = 0, desiredReplicas = set.spec.replicas, rollout } = set.status ?? {}
  if (desiredReplicas === undefined) return undefined
  const restart = findUnfinishedRestart(set)
  if (restart) return explainRestart(set, restart)

  const progressing = findCondition(set.status?.conditions, PROGRESSING)
  const isStuck = progressing?.status === 'False'
  const verdict = `${readyReplicas} of ${desiredReplicas} instances ${activeReplicas > readyReplicas ? 'are ready' : 'run'}`
  const because = ['each instance is a separate unit']
  if (readyReplicas >= desiredReplicas && !isStuck && !rollout) return { verdict, tone: 'good', because, next: [] }

  if (progressing) because.push(progressing.message)
  const next = [`flotilla status ${name}`]
  // Only the history shows whether an undo is safe, so the client suggests that.
  if (isStuck && rollout?.isUpdate) next.push(`to see what changed: flotilla history unit/${name}`)
  return { verdict, tone: 'warn', because, next }
}

function explainRestart(set: Readonly<Unit>, { phase, message }: Restart): Explanation {
  const progress = describeRestartProgress(set)
  if (phase !== 'Stalled') return { verdict: `is restarting: ${progress}`, tone: 'warn', because: [message], next: [] }
  return {
    verdict: `has a stalled restart: ${progress}`,
    tone: 'bad',
    because: [message, 'the restart continues when that is resolved'],
    next: [`to start it over after fixing the cause: flotilla restart ${set.metadata.name}`],
  }
}
