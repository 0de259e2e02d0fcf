/** Running Rollouts, and failed ones that nobody has dealt with. */
import { Rollout } from '../../../crds/index.ts'
import { objectPath, ROLLOUTS } from '../../../lib/client/resources.ts'
import type { Assessment } from '../../../lib/domain/diagnosis/report.ts'
import { isFinished } from '../../../lib/domain/rollouts/state.ts'
import { sameJson } from '../../../lib/encoding/same-json.ts'
import type { View } from '../view.ts'
import { failed, HEALTHY, PROGRESSING, toBriefAssessment, withOperation } from './result.ts'

export function listOpenRollouts(view: View): Readonly<Rollout>[] {
  return view.list<Rollout>(Rollout).filter((rollout) => !isFinished(rollout) || isOpenFailure(rollout, view))
}

function isOpenFailure(rollout: Readonly<Rollout>, view: View): boolean {
  const { metadata, spec, status } = rollout
  if (status?.phase === 'Succeeded' || spec.acknowledged) return false
  if (spec.canceled && (status?.phase === 'Reverted' || status?.phase === 'Rejected')) return false
  // The first deployment of a Compose project is not in the project's namespace.
  const namespaces = [metadata.namespace, ...(spec.project === undefined ? [] : [spec.project])]
  return !namespaces
    .flatMap((namespace) => view.list<Rollout>(Rollout, namespace))
    .some((other) => supersedes(other, rollout))
}

/** A later success for the same project or the same objects has replaced whatever the failure left. */
function supersedes({ spec, status }: Readonly<Rollout>, failure: Readonly<Rollout>): boolean {
  const isLater = (status?.completionTime ?? '') > (failure.status?.completionTime ?? '')
  const isSameProject = spec.project !== undefined && spec.project === failure.spec.project
  return (
    status?.phase === 'Succeeded' &&
    isLater &&
    (isSameProject || sameJson(spec.targetDigests, failure.spec.targetDigests))
  )
}

export function assessRollout(rollout: Readonly<Rollout>, view: View): Assessment {
  const { metadata, status: { phase, message = '', completionTime } = {} } = rollout
  const object = `rollout/${metadata.name} -n ${metadata.namespace}`
  const follow = `flotilla apply --attach ${metadata.name} -n ${metadata.namespace}`
  if (!isFinished(rollout)) {
    const verdict = phase === undefined ? 'is waiting to start' : `is ${phase.toLowerCase()}`
    const cancel = phase === 'Reverting' ? undefined : `flotilla delete ${object}`
    return withOperation(toBriefAssessment(rollout, verdict, PROGRESSING), { type: 'Rollout', follow, cancel })
  }
  if (!isOpenFailure(rollout, view)) return toBriefAssessment(rollout, `has ended: ${message}`, HEALTHY)
  const advice = `${message}; its creator or an administrator gets the details with "${follow}"`
  const logPath = `${objectPath(ROLLOUTS, metadata.name, metadata.namespace)}/log?part=cause`
  const failure = failed(rollout, `Rollout${phase}`, advice, { since: completionTime, inputs: [], logPath })
  return toBriefAssessment(rollout, 'has failed', failure, [
    follow,
    `deploy again, or dismiss it: flotilla delete ${object}`,
  ])
}
