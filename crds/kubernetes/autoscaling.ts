/** HorizontalPodAutoscaler. Version v1 supports only CPU utilization and is a view of v2. */
import * as z from 'zod'
import type { ApiObject, Column, Kind, ObjectOf, Violation } from '../kind/kind.ts'
import { LabelSelector, Quantity } from '../kind/metadata.ts'
import { quantityNumber } from '../kind/quantity.ts'
import { type Json, recordAt, recordsAt } from '../kind/record.ts'
import { defineBuiltIn, setDefaults } from './shared/built-in.ts'
import { AGE } from './shared/columns.ts'
import { atomic, atomicList } from './shared/lists.ts'
import { CoreConditions } from './shared/references.ts'
import { oneOf, optionalOneOf, required, violationIf } from './shared/violations.ts'

const count = z.int().optional()
const text = z.string().optional()
const Reference = atomic(z.strictObject({ apiVersion: text, kind: z.string(), name: z.string() }))
const Metric = z.strictObject({ name: z.string(), selector: atomic(LabelSelector).optional() })
const Target = z.strictObject({
  type: z.string(),
  value: Quantity.optional(),
  averageValue: Quantity.optional(),
  averageUtilization: count,
})
const MetricSpec = z.strictObject({
  type: z.string(),
  resource: z.strictObject({ name: z.string(), target: Target }).optional(),
  containerResource: z.strictObject({ name: z.string(), container: z.string(), target: Target }).optional(),
  pods: z.strictObject({ metric: Metric, target: Target }).optional(),
  object: z.strictObject({ describedObject: Reference, metric: Metric, target: Target }).optional(),
  external: z.strictObject({ metric: Metric, target: Target }).optional(),
})
const Value = z.strictObject({
  value: Quantity.optional(),
  averageValue: Quantity.optional(),
  averageUtilization: count,
})
const MetricStatus = z.strictObject({
  type: z.string(),
  resource: z.strictObject({ name: z.string(), current: Value }).optional(),
  containerResource: z.strictObject({ name: z.string(), container: z.string(), current: Value }).optional(),
  pods: z.strictObject({ metric: Metric, current: Value }).optional(),
  object: z.strictObject({ describedObject: Reference, metric: Metric, current: Value }).optional(),
  external: z.strictObject({ metric: Metric, current: Value }).optional(),
})
const Rules = z.strictObject({
  stabilizationWindowSeconds: count,
  selectPolicy: text,
  policies: atomicList(z.strictObject({ type: z.string(), value: z.int(), periodSeconds: z.int() })).optional(),
  tolerance: Quantity.optional(),
})

export type AutoscalerMetric = z.infer<typeof MetricSpec>
export type MetricStatus = z.infer<typeof MetricStatus>
export type ScalingRules = z.infer<typeof Rules>

const shared = {
  group: 'autoscaling',
  kind: 'HorizontalPodAutoscaler',
  plural: 'horizontalpodautoscalers',
  shortNames: ['hpa'],
  categories: ['all'],
  scope: 'Namespaced',
  description: 'Scales a workload or a replicated Unit by the CPU or memory usage of its replicas.',
} as const

const REFERENCE: Column = {
  name: 'Reference',
  type: 'string',
  jsonPath: '.spec.scaleTargetRef',
  description: 'Workload to scale.',
  cell: ({ spec }) => {
    const { kind, name } = recordAt(spec, 'scaleTargetRef') ?? {}
    return `${String(kind)}/${String(name)}`
  },
}
const COUNTS: readonly Column[] = [
  {
    name: 'MinPods',
    type: 'string',
    jsonPath: '.spec.minReplicas',
    description: 'Minimum number of replicas.',
    cell: minText,
  },
  { name: 'MaxPods', type: 'integer', jsonPath: '.spec.maxReplicas', description: 'Maximum number of replicas.' },
  {
    name: 'Replicas',
    type: 'integer',
    jsonPath: '.status.currentReplicas',
    description: 'Current number of replicas.',
    cell: ({ status }) => Number(recordAt({ status }, 'status')?.currentReplicas ?? 0),
  },
  AGE,
]

function minText({ spec }: ApiObject): string {
  return String(recordAt({ spec }, 'spec')?.minReplicas ?? '<unset>')
}

export const HorizontalPodAutoscaler = defineBuiltIn({
  ...shared,
  version: 'v2',
  status: true,
  fields: () => ({
    spec: z.strictObject({
      scaleTargetRef: Reference,
      minReplicas: count,
      maxReplicas: z.int(),
      metrics: atomicList(MetricSpec).optional(),
      behavior: z.strictObject({ scaleUp: Rules.optional(), scaleDown: Rules.optional() }).optional(),
    }),
    status: z
      .strictObject({
        observedGeneration: count,
        lastScaleTime: text,
        currentReplicas: count,
        desiredReplicas: count,
        currentMetrics: atomicList(MetricStatus).optional(),
        conditions: CoreConditions.optional(),
      })
      .optional(),
  }),
  columns: [
    REFERENCE,
    {
      name: 'Targets',
      type: 'string',
      jsonPath: '.spec.metrics',
      description: 'Metrics and their targets.',
      cell: targetsText,
    },
    ...COUNTS,
  ],
  applyDefaults: (object) => {
    const spec = recordAt(object, 'spec')
    object.status ??= { desiredReplicas: 0 }
    setDefaults(spec, { minReplicas: 1 })
    if (spec && recordsAt(spec, 'metrics').length === 0) spec.metrics = [cpuUtilizationMetric(80)]
  },
  check: checkAutoscaler,
  ratcheted: ({ spec }) => [
    ...recordsAt(spec, 'metrics').flatMap(checkMetric),
    ...checkBehavior(recordAt(spec, 'behavior')),
  ],
  warn: ({ spec }) => recordsAt(spec, 'metrics').flatMap(warnAboutMetric),
})
export type HorizontalPodAutoscaler = ObjectOf<typeof HorizontalPodAutoscaler>

function cpuUtilizationMetric(averageUtilization: number): Json {
  return { type: 'Resource', resource: { name: 'cpu', target: { type: 'Utilization', averageUtilization } } }
}

/** The field that `type` selects: `containerResource` for ContainerResource. */
function sourceField({ type }: Json): string {
  return String(type).replace(/^./, (first) => first.toLowerCase())
}

function metricSource(metric: Json = {}): Json | undefined {
  return recordAt(metric, sourceField(metric))
}

function valueText({ averageUtilization, averageValue, value }: Json = {}): string {
  return averageUtilization === undefined
    ? String(averageValue ?? value ?? '<unknown>')
    : `${Number(averageUtilization)}%`
}

function targetsText({ spec, status }: ApiObject): string {
  const texts = recordsAt(spec, 'metrics').map((metric, at) => {
    const source = metricSource(metric)
    const name = source?.name ?? recordAt(source, 'metric')?.name
    const current = recordAt(metricSource(recordsAt(status, 'currentMetrics')[at]), 'current')
    return `${String(name)}: ${valueText(current)}/${valueText(recordAt(source, 'target'))}`
  })
  return texts.length > 2 ? `${texts.slice(0, 2).join(', ')} + ${texts.length - 2} more...` : texts.join(', ')
}

const TYPES = ['ContainerResource', 'External', 'Object', 'Pods', 'Resource']

function checkAutoscaler(object: ApiObject): Violation[] {
  const spec = recordAt(object, 'spec') ?? {}
  const { kind, name } = recordAt(spec, 'scaleTargetRef') ?? {}
  const violations: Violation[] = []
  if (!kind) violations.push(required('spec', 'scaleTargetRef', 'kind'))
  if (!name) violations.push(required('spec', 'scaleTargetRef', 'name'))
  if (Number(spec.minReplicas) < 1)
    violations.push({ path: ['spec', 'minReplicas'], message: 'must be greater than or equal to 1' })
  if (Number(spec.maxReplicas) < 1)
    violations.push({ path: ['spec', 'maxReplicas'], message: 'must be greater than 0' })
  else if (Number(spec.maxReplicas) < Number(spec.minReplicas))
    violations.push({ path: ['spec', 'maxReplicas'], message: 'must be greater than or equal to `minReplicas`' })
  return [
    ...violations,
    ...recordsAt(spec, 'metrics').flatMap(({ type }, at) => oneOf(['spec', 'metrics', at, 'type'], type, TYPES)),
  ]
}

function checkMetric(metric: Json, at: number): Violation[] {
  const path = ['spec', 'metrics', at, sourceField(metric)]
  const source = metricSource(metric)
  if (!TYPES.includes(String(metric.type))) return []
  if (source === undefined)
    return [{ ...required(...path), message: 'must populate information for the given metric source' }]
  const target = recordAt(source, 'target') ?? {}
  const given = ['averageUtilization', 'averageValue', 'value'].filter((field) => target[field] !== undefined)
  const message = 'must set either a target raw value or a target utilization'
  return [
    ...oneOf([...path, 'target', 'type'], target.type, ['AverageValue', 'Utilization', 'Value']),
    ...(given.length === 0 ? [{ ...required(...path, 'target', 'averageUtilization'), message }] : []),
    ...given.flatMap((field) =>
      violationIf([...path, 'target', field], quantityNumber(target[field]) > 0 ? undefined : 'must be greater than 0'),
    ),
  ]
}

function checkBehavior(behavior: Json | undefined): Violation[] {
  const between = (path: Violation['path'], value: unknown, least: number, most: number) =>
    violationIf(
      path,
      Number(value) < least || Number(value) > most ? `must be between ${least} and ${most}, inclusive` : undefined,
    )
  return ['scaleUp', 'scaleDown'].flatMap((direction) => {
    const [path, rules] = [['spec', 'behavior', direction], recordAt(behavior, direction)]
    return [
      ...between([...path, 'stabilizationWindowSeconds'], rules?.stabilizationWindowSeconds, 0, 3600),
      ...optionalOneOf([...path, 'selectPolicy'], rules?.selectPolicy, ['Disabled', 'Max', 'Min']),
      ...recordsAt(rules, 'policies').flatMap(({ type, value, periodSeconds }, at) => [
        ...oneOf([...path, 'policies', at, 'type'], type, ['Percent', 'Pods']),
        ...violationIf([...path, 'policies', at, 'value'], Number(value) > 0 ? undefined : 'must be greater than zero'),
        ...between([...path, 'policies', at, 'periodSeconds'], periodSeconds, 1, 1800),
      ]),
    ]
  })
}

function warnAboutMetric(metric: Json, at: number): string[] {
  if (['cpu', 'memory'].includes(String(metricSource(metric)?.name))) return []
  return [
    `spec.metrics[${at}]: only cpu and memory are supported; while this metric is listed, the target is never scaled down`,
  ]
}

const HorizontalPodAutoscalerV1 = defineBuiltIn({
  ...shared,
  version: 'v1',
  status: true,
  view: { of: HorizontalPodAutoscaler as unknown as Kind, allowsCreate: true, project: toV1, applyToSource: fromV1 },
  fields: () => ({
    spec: z.strictObject({
      scaleTargetRef: Reference,
      minReplicas: count,
      maxReplicas: z.int(),
      targetCPUUtilizationPercentage: count,
    }),
    status: z
      .strictObject({
        observedGeneration: count,
        lastScaleTime: text,
        currentReplicas: count,
        desiredReplicas: count,
        currentCPUUtilizationPercentage: count,
      })
      .optional(),
  }),
  columns: [
    REFERENCE,
    {
      name: 'Targets',
      type: 'string',
      jsonPath: '.spec.targetCPUUtilizationPercentage',
      description: 'Target CPU utilization.',
      cell: (object) => {
        const current = valueText({ averageUtilization: recordAt(object, 'status')?.currentCPUUtilizationPercentage })
        return `${current}/${String(recordAt(object, 'spec')?.targetCPUUtilizationPercentage ?? '<auto>')}%`
      },
    },
    ...COUNTS,
  ],
})

const isProcessor = (metric: Json) => {
  const resource = recordAt(metric, 'resource')
  return resource?.name === 'cpu' && recordAt(resource, 'target')?.averageUtilization !== undefined
}

const measuresProcessor = (metric: Json) => recordAt(metric, 'resource')?.name === 'cpu'

function toV1(source: ApiObject): ApiObject {
  const { metrics: _metrics, behavior: _behavior, ...spec } = recordAt(source, 'spec') ?? {}
  const { currentMetrics: _current, conditions: _conditions, ...status } = recordAt(source, 'status') ?? {}
  const processor = recordsAt(recordAt(source, 'spec'), 'metrics').find(isProcessor)
  const percent = recordAt(recordAt(processor, 'resource'), 'target')?.averageUtilization
  const measured = recordsAt(source.status, 'currentMetrics').find(measuresProcessor)
  const current = recordAt(metricSource(measured), 'current')?.averageUtilization
  return {
    ...source,
    apiVersion: 'autoscaling/v1',
    spec: { ...spec, ...(percent !== undefined && { targetCPUUtilizationPercentage: percent }) },
    status: { ...status, ...(current !== undefined && { currentCPUUtilizationPercentage: current }) },
  }
}

/** Preserves the metrics that v1 cannot express. */
function fromV1(source: ApiObject, changed: ApiObject): ApiObject {
  const { targetCPUUtilizationPercentage: percent, ...spec } = recordAt(changed, 'spec') ?? {}
  const before = recordAt(source, 'spec')
  const others = recordsAt(before, 'metrics').filter((metric) => !isProcessor(metric))
  const metrics = [...others, ...(percent === undefined ? [] : [cpuUtilizationMetric(Number(percent))])]
  return {
    ...source,
    metadata: changed.metadata,
    spec: { ...before, ...spec, metrics },
    status: statusFromV1(source, changed),
  }
}

/** Preserves the conditions and the other measurements. */
function statusFromV1(source: ApiObject, changed: ApiObject): Json {
  const { currentCPUUtilizationPercentage: percent, ...status } = recordAt(changed, 'status') ?? {}
  const { conditions, currentMetrics } = recordAt(source, 'status') ?? {}
  const kept = { ...status, ...(conditions !== undefined && { conditions }) }
  if (percent === recordAt(toV1(source), 'status')?.currentCPUUtilizationPercentage)
    return { ...kept, ...(currentMetrics !== undefined && { currentMetrics }) }
  const others = recordsAt(source.status, 'currentMetrics').filter((metric) => !measuresProcessor(metric))
  const measured = { type: 'Resource', resource: { name: 'cpu', current: { averageUtilization: percent } } }
  return { ...kept, currentMetrics: percent === undefined ? others : [...others, measured] }
}

export const AUTOSCALING: readonly Kind[] = [HorizontalPodAutoscaler, HorizontalPodAutoscalerV1]
