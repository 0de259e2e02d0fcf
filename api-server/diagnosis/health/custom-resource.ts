/** The health of custom resources, APIServices and CustomResourceDefinitions, from their conditions. */
import { type ApiObject, type Kind, qualifiedResource } from '../../../crds/kind/kind.ts'
import { isRecord } from '../../../crds/kind/record.ts'
import type { Assessment } from '../../../lib/domain/diagnosis/report.ts'
import {
  findReadiness,
  findUnhealthyCondition,
  readConditions,
  type StandardCondition,
} from '../standard-conditions.ts'
import type { View } from '../view.ts'
import {
  afterGrace,
  CONTROLLER_GRACE_MS,
  failed,
  HEALTHY,
  PROGRESSING,
  START_TIMEOUT_MS,
  toAssessment,
  toBriefAssessment,
} from './result.ts'

/** Matches the reason of a condition, or the type of one that is True, while a controller is still working. */
const IN_PROGRESS =
  /^(?:Progressing|Reconciling|Pending|Creating|Provisioning|Issuing|Initializing|Starting|Updating|Upgrading)$/

export function assessByConditions(object: Readonly<ApiObject>, kind: Kind, view: View): Assessment {
  const { metadata, spec, status } = object
  const conditions = readConditions(status)
  const unhealthy = findUnhealthyCondition(conditions)
  if (unhealthy === undefined) {
    const ready = findReadiness(conditions)
    const state = ready?.status === 'true' ? `is ${ready.type.toLowerCase()}` : 'has completed'
    return toBriefAssessment(object, ready ? state : 'exists; it has no Ready condition', HEALTHY)
  }
  if (isRecord(spec) && (spec.suspend === true || spec.paused === true))
    return toBriefAssessment(object, 'is suspended', HEALTHY)
  const { type, reason, message, observedGeneration, lastTransitionTime } = unhealthy
  const state = `${unhealthy.status === 'true' ? '' : 'not '}${type.toLowerCase()}`
  const text = [state, reason, message].filter(Boolean).join(': ')
  const since = lastTransitionTime ?? metadata.creationTimestamp ?? undefined
  // Without a status subresource, writing the condition itself increments the generation.
  const isOutdated =
    kind.subresources.some(({ name }) => name === 'status') &&
    (observedGeneration ?? Number.POSITIVE_INFINITY) < (metadata.generation ?? 0)
  const failure = failed(object, reason || 'NotReady', text, { since, inputs: [] })
  const result = isOutdated
    ? PROGRESSING
    : afterGrace(failure, isWorking(unhealthy, conditions) ? START_TIMEOUT_MS : CONTROLLER_GRACE_MS, view)
  const scope = metadata.namespace ? ` -n ${metadata.namespace}` : ''
  const next = [`kubectl describe ${qualifiedResource(kind)} ${metadata.name}${scope}`]
  const verdict = isOutdated ? 'is waiting for its controller' : `is ${state}`
  return toAssessment(object, { verdict, tone: 'warn', because: result.cause ? [] : [text], next }, result)
}

function isWorking({ status, reason }: StandardCondition, conditions: readonly StandardCondition[]): boolean {
  // As in Deployments, a condition of the type Progressing often stays True after a rollout.
  const activities = conditions.filter((each) => each.status === 'true' && each.type !== 'Progressing')
  const words = status === 'true' ? [] : [reason, ...activities.map(({ type }) => type)]
  return status === 'unknown' || words.some((word) => IN_PROGRESS.test(word))
}
