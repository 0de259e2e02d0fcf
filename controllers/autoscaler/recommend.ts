/** Computes the replica count that brings one metric to its target. Pure. */
import { quantityNumber } from '../../crds/kind/quantity.ts'
import type { AutoscalerMetric, MetricStatus } from '../../crds/kubernetes/autoscaling.ts'
import { formatUsage } from '../../crds/machine/resource-metrics.ts'
import { NO_USAGE } from '../../lib/domain/diagnosis/message-compat.ts'

export type Resource = 'cpu' | 'memory'
/** In cores and bytes. */
export type Amounts = Readonly<Partial<Record<Resource, number>>>

/** A pod or an instance of a Unit that is neither failed nor being deleted. */
export interface Replica {
  readonly name: string
  /** `warming`: it has started recently, and its CPU usage is still that of its startup. */
  readonly state: 'pending' | 'warming' | 'running'
  /** By container name. A unit has one entry, named ''. */
  readonly requests: ReadonlyMap<string, Amounts>
  /** Pod-level requests, which take the place of the containers' sum. */
  readonly podRequests?: Amounts
  /** By container name. Undefined if the machine has not reported it. */
  readonly usage: ReadonlyMap<string, Amounts> | undefined
}

export interface Recommendation {
  readonly replicas: number
  /** Names the metric in Events and conditions. */
  readonly description: string
  readonly status: MetricStatus
}

export interface MetricFailure {
  readonly reason: string
  readonly message: string
}

/** The relative deviation from the target that is ignored, in each direction. */
export interface Tolerance {
  readonly up: number
  readonly down: number
}

interface Sample {
  readonly name: string
  readonly isStarting: boolean
  /** NaN if unknown. */
  readonly request: number
  readonly usage: number
}

export function recommend(
  metric: AutoscalerMetric,
  replicas: readonly Replica[],
  current: number,
  tolerance: Tolerance,
): Recommendation | MetricFailure {
  const fail = (message: string): MetricFailure => ({ reason: `FailedGet${metric.type}Metric`, message })
  const source = metric.type === 'ContainerResource' ? metric.containerResource : metric.resource
  if (source === undefined || (source.name !== 'cpu' && source.name !== 'memory'))
    return fail(`${source?.name ?? metric.type} metrics are not supported; use cpu or memory`)
  const { name: resource, target } = source
  const container = metric.type === 'ContainerResource' ? metric.containerResource?.container : undefined
  const samples = replicas.map((replica) => toSample(replica, resource, container))
  const measured = samples.filter(({ isStarting, usage }) => !isStarting && !Number.isNaN(usage))
  const percent = target.averageUtilization
  const unrequested = percent === undefined ? undefined : samples.find(({ request }) => !(request > 0))
  if (unrequested)
    return fail(`missing request for ${resource} in ${unrequested.name}; set resources.requests.${resource}`)
  if (measured.length === 0) return fail(`${NO_USAGE} its ${resource} usage yet`)
  const targetUsage = ({ request }: Sample) =>
    percent === undefined ? quantityNumber(target.averageValue ?? 0) : (request * percent) / 100
  if (!(sum(measured, targetUsage) > 0)) return fail('the target needs a positive averageUtilization or averageValue')
  const used = sum(measured, ({ usage }) => usage)
  const value = {
    averageValue: formatUsage(
      resource,
      resource === 'cpu' ? roundToMilli(used / measured.length) : used / measured.length,
    ),
    ...(percent !== undefined && {
      averageUtilization: Math.floor((100 * used) / sum(measured, ({ request }) => request)),
    }),
  }
  const status = { name: resource, current: value }
  const unit = percent === undefined ? '' : ' utilization (percentage of request)'
  return {
    replicas: replicasFor({ samples, measured, targetUsage, current, tolerance }),
    description: `${resource} ${container === undefined ? '' : 'container '}resource${unit}`,
    status: {
      type: metric.type,
      ...(container === undefined ? { resource: status } : { containerResource: { ...status, container } }),
    },
  }
}

function toSample(
  { name, state, requests, podRequests, usage }: Replica,
  resource: Resource,
  container?: string,
): Sample {
  const total = (amounts: ReadonlyMap<string, Amounts> | undefined): number => {
    const parts = container === undefined ? [...(amounts?.values() ?? [])] : [amounts?.get(container)]
    return parts.length === 0 ? Number.NaN : sum(parts, (part) => part?.[resource] ?? Number.NaN)
  }
  const isStarting = state === 'pending' || (state === 'warming' && resource === 'cpu')
  const podRequest = container === undefined ? podRequests?.[resource] : undefined
  return { name, isStarting, request: podRequest ?? total(requests), usage: total(usage) }
}

interface Measurement {
  readonly samples: readonly Sample[]
  /** The samples whose usage is known and representative. */
  readonly measured: readonly Sample[]
  /** The usage at which a replica is exactly on target. */
  readonly targetUsage: (sample: Sample) => number
  readonly current: number
  readonly tolerance: Tolerance
}

/** Replicas of unknown usage can only dampen a change: they count as idle when scaling up, and as busy when scaling down. */
function replicasFor({ samples, measured, targetUsage, current, tolerance }: Measurement): number {
  const used = sum(measured, ({ usage }) => usage)
  const isUp = used > sum(measured, targetUsage)
  const known = new Set(measured)
  const assumed = samples.filter((sample) => !known.has(sample) && (isUp || !sample.isStarting))
  const assumedUsage = isUp ? 0 : sum(assumed, (sample) => Math.max(targetUsage(sample), sample.request || 0))
  const counted = [...measured, ...assumed]
  const ratio = (used + assumedUsage) / sum(counted, targetUsage)
  if (isUp ? ratio <= 1 + tolerance.up : ratio >= 1 - tolerance.down) return current
  // Without rounding, a floating-point error would turn an exact 3 into 4.
  const replicas = Math.ceil(roundToMilli(ratio * counted.length))
  return isUp ? Math.max(current, replicas) : Math.min(current, replicas)
}

function sum<T>(items: readonly T[], value: (item: T) => number): number {
  return items.reduce((total, item) => total + value(item), 0)
}

function roundToMilli(value: number): number {
  return Math.round(value * 1000) / 1000
}
