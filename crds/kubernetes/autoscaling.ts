/** HorizontalPodAutoscaler. Version v1 supports only CPU utilization and is a view of v2. */
import * as z from 'zod'
import type { ApiObject, Column, Kind, Violation } from '../kind/kind.ts'
import { LabelSelector, Quantity } from '../kind/metadata.ts'
import { defineBuiltIn, fill, recordAt, recordsAt } from './shared/built-in.ts'
import { AGE } from './shared/columns.ts'
import { atomic, atomicList } from './shared/lists.ts'
import { CoreConditions } from './shared/references.ts'
import { oneOf, required } from './shared/violations.ts'

type Json = Record<string, unknown>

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
const Rules = z.strictObject({
  stabilizationWindowSeconds: count,
  selectPolicy: text,
  policies: atomicList(z.strictObject({ type: z.string(), value: z.int(), periodSeconds: z.int() })).optional(),
  tolerance: Quantity.optional(),
})

const shared = {
  group: 'autoscaling',
  kind: 'HorizontalPodAutoscaler',
  plural: 'horizontalpodautoscalers',
  shortNames: ['hpa'],
  categories: ['all'],
  scope: 'Namespaced',
  description: 'Rules for scaling a workload by its load. Stored, but not acted on.',
  storedOnly: 'is stored, but autoscaling is not supported yet',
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
  fields: {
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
        currentMetrics: atomicList(z.record(z.string(), z.unknown())).optional(),
        conditions: CoreConditions.optional(),
      })
      .optional(),
  },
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
  complete: (object) => {
    const spec = recordAt(object, 'spec')
    object.status ??= { desiredReplicas: 0 }
    fill(spec, { minReplicas: 1 })
    if (spec && recordsAt(spec, 'metrics').length === 0) spec.metrics = [cpuUtilizationMetric(80)]
  },
  check: checkAutoscaler,
})

function cpuUtilizationMetric(averageUtilization: number): Json {
  return { type: 'Resource', resource: { name: 'cpu', target: { type: 'Utilization', averageUtilization } } }
}

function targetsText({ spec }: ApiObject): string {
  const texts = recordsAt(spec, 'metrics').map((metric) => {
    const source = Object.values(metric).find((one): one is Json => typeof one === 'object') ?? {}
    const { averageUtilization, averageValue, value } = recordAt(source, 'target') ?? {}
    const name = source.name ?? recordAt(source, 'metric')?.name
    const wanted = averageUtilization === undefined ? (averageValue ?? value) : `${Number(averageUtilization)}%`
    return `${String(name)}: <unknown>/${String(wanted)}`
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

export const HorizontalPodAutoscalerV1 = defineBuiltIn({
  ...shared,
  version: 'v1',
  view: { of: HorizontalPodAutoscaler as unknown as Kind, creates: true, project: toV1, absorb: fromV1 },
  fields: {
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
  },
  columns: [
    REFERENCE,
    {
      name: 'Targets',
      type: 'string',
      jsonPath: '.spec.targetCPUUtilizationPercentage',
      description: 'Target CPU utilization.',
      cell: ({ spec }) =>
        `<unknown>/${String(recordAt({ spec }, 'spec')?.targetCPUUtilizationPercentage ?? '<auto>')}%`,
    },
    ...COUNTS,
  ],
})

const isProcessor = (metric: Json) => {
  const resource = recordAt(metric, 'resource')
  return resource?.name === 'cpu' && recordAt(resource, 'target')?.averageUtilization !== undefined
}

function toV1(source: ApiObject): ApiObject {
  const { metrics: _metrics, behavior: _behavior, ...spec } = recordAt(source, 'spec') ?? {}
  const { currentMetrics: _current, conditions: _conditions, ...status } = recordAt(source, 'status') ?? {}
  const processor = recordsAt(recordAt(source, 'spec'), 'metrics').find(isProcessor)
  const percent = recordAt(recordAt(processor, 'resource'), 'target')?.averageUtilization
  return {
    ...source,
    apiVersion: 'autoscaling/v1',
    spec: { ...spec, ...(percent !== undefined && { targetCPUUtilizationPercentage: percent }) },
    status,
  }
}

/** Preserves the metrics that v1 cannot express. */
function fromV1(source: ApiObject, changed: ApiObject): ApiObject {
  const { targetCPUUtilizationPercentage: percent, ...spec } = recordAt(changed, 'spec') ?? {}
  const before = recordAt(source, 'spec')
  const others = recordsAt(before, 'metrics').filter((metric) => !isProcessor(metric))
  const metrics = [...others, ...(percent === undefined ? [] : [cpuUtilizationMetric(Number(percent))])]
  return { ...source, metadata: changed.metadata, spec: { ...before, ...spec, metrics } }
}

export const AUTOSCALING: readonly Kind[] = [HorizontalPodAutoscaler, HorizontalPodAutoscalerV1]
