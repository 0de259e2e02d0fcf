/** The health of a HorizontalPodAutoscaler: whether it can compute a replica count and apply it. */
import { Unit } from '../../../crds/index.ts'
import type { HorizontalPodAutoscaler } from '../../../crds/kubernetes/autoscaling.ts'
import type { Deployment } from '../../../crds/kubernetes/index.ts'
import { parseMetricFailure } from '../../../lib/domain/diagnosis/message-compat.ts'
import type { Assessment } from '../../../lib/domain/diagnosis/report.ts'
import { WORKLOADS } from '../owners.ts'
import type { View } from '../view.ts'
import {
  afterGrace,
  CONTROLLER_GRACE_MS,
  failed,
  HEALTHY,
  type HealthResult,
  PROGRESSING,
  toAssessment,
  toBriefAssessment,
} from './result.ts'
import { checkUnit } from './unit.ts'
import { assessWorkload } from './workload.ts'

type Autoscaler = Readonly<HorizontalPodAutoscaler>
type Condition = NonNullable<NonNullable<Autoscaler['status']>['conditions']>[number]

/** A new replica's usage is sampled, reported and then read by the autoscaler, each at its own interval. */
const METRICS_GRACE_MS = 120_000
/** The reasons for not scaling that the user has chosen. */
const SWITCHED_OFF: ReadonlyMap<string, string> = new Map([
  ['Inactive', 'is inactive'],
  ['ScalingDisabled', 'is idle, because its target is scaled to zero'],
])

export async function assessAutoscaler(autoscaler: Autoscaler, view: View): Promise<Assessment> {
  const { metadata, spec, status } = autoscaler
  const { conditions = [], currentMetrics, currentReplicas = 0, observedGeneration = 0 } = status ?? {}
  if (conditions.length === 0 || observedGeneration < (metadata.generation ?? 0))
    return toBriefAssessment(autoscaler, 'is waiting for its controller', PROGRESSING)
  const [able, active, limited] = ['AbleToScale', 'ScalingActive', 'ScalingLimited'].map((wanted) =>
    conditions.find(({ type }) => type === wanted),
  )
  if (able?.status === 'False') return await assessObstacle(autoscaler, able, view)
  // A metric that failed has no type.
  if (active && (active.status === 'False' || currentMetrics?.some(({ type }) => type === '')))
    return await assessObstacle(autoscaler, active, view)
  const range = `${spec.minReplicas ?? 1} to ${spec.maxReplicas}`
  if (limited?.reason !== 'TooManyReplicas')
    return toBriefAssessment(autoscaler, `keeps its target at ${currentReplicas} of ${range} replicas`, HEALTHY)
  const verdict = `needs more than its maximum of ${spec.maxReplicas} replicas`
  return toAssessment(autoscaler, { verdict, tone: 'warn', because: [], next: [editCommand(autoscaler)] }, HEALTHY)
}

async function assessObstacle(autoscaler: Autoscaler, condition: Condition, view: View): Promise<Assessment> {
  const { reason = '', message = '', lastTransitionTime } = condition
  const choice = SWITCHED_OFF.get(reason)
  if (choice) return toBriefAssessment(autoscaler, choice, HEALTHY)
  const since = lastTransitionTime ?? undefined
  const isPartial = condition.status === 'True'
  const target = await checkScaleTarget(autoscaler, view)
  if (parseMetricFailure(message) === 'NoUsage') {
    // The condition may have been False before for another reason, so the Event tells when this one began.
    const isNew = await view.findLatestWarning(
      autoscaler,
      (event) => event.message === message && !view.isOlderThan(event.firstTimestamp, METRICS_GRACE_MS),
    )
    // A target that is unhealthy is reported under its own name.
    if (isPartial || isNew || target.health !== 'healthy' || !view.isOlderThan(since, METRICS_GRACE_MS))
      return { ...toBriefAssessment(autoscaler, 'is waiting for metrics', HEALTHY), because: [message] }
  }
  const failure = failed(autoscaler, isPartial ? 'FailedGetMetric' : reason, message, { since })
  // A rollout may be adding the missing requests.
  const result = target.health === 'progressing' ? PROGRESSING : afterGrace(failure, CONTROLLER_GRACE_MS, view)
  const verdict = isPartial ? 'cannot compute one of its metrics' : 'cannot scale its target'
  const because = result.cause ? [] : [message]
  return toAssessment(autoscaler, { verdict, tone: 'warn', because, next: nextSteps(autoscaler, message) }, result)
}

const editCommand = ({ metadata }: Autoscaler): string =>
  `kubectl edit horizontalpodautoscaler ${metadata.name} -n ${metadata.namespace}`

function nextSteps(autoscaler: Autoscaler, message: string): string[] {
  const { metadata, spec } = autoscaler
  const { kind, name } = spec.scaleTargetRef
  const target = `${kind.toLowerCase()} ${name}${kind === Unit.kind ? '' : ` -n ${metadata.namespace}`}`
  const failure = parseMetricFailure(message)
  if (failure === 'NoUsage') return ['check that the machines report usage: flotilla top machines']
  return [failure === 'MissingRequest' ? `set the request: kubectl edit ${target}` : editCommand(autoscaler)]
}

/** Healthy if the target is missing, hidden or of a custom kind. */
async function checkScaleTarget({ metadata, spec: { scaleTargetRef } }: Autoscaler, view: View): Promise<HealthResult> {
  const { kind, name } = scaleTargetRef
  const unit = kind === Unit.kind ? view.get<Unit>(Unit, undefined, name) : undefined
  if (unit) return await checkUnit(unit, view)
  const type = WORKLOADS.find((each) => each.kind === kind && each.group !== 'batch')
  const workload = type && view.get<Deployment>(type, metadata.namespace, name)
  return workload ? await assessWorkload(workload, view) : HEALTHY
}
