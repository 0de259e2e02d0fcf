/** PodDisruptionBudget. lib/domain/workloads/disruption.ts computes the allowed disruptions. */
import * as z from 'zod'
import type { ApiObject, Column, ObjectOf, Violation } from '../kind/kind.ts'
import { LabelSelector, StringMap } from '../kind/metadata.ts'
import { recordAt } from '../kind/record.ts'
import { checkLabelSelector } from './label-rules.ts'
import { defineBuiltIn } from './shared/built-in.ts'
import { AGE } from './shared/columns.ts'
import { atomic } from './shared/lists.ts'
import { CoreConditions } from './shared/references.ts'
import { oneOf } from './shared/violations.ts'

/** Accepts any string, so that `checkAmount` can reject an invalid percentage with Kubernetes' message. */
const Amount = z.union([z.int(), z.string()]).meta({ 'x-kubernetes-int-or-string': true })

export const PodDisruptionBudget = defineBuiltIn({
  group: 'policy',
  version: 'v1',
  kind: 'PodDisruptionBudget',
  plural: 'poddisruptionbudgets',
  shortNames: ['pdb'],
  scope: 'Namespaced',
  status: true,
  generation: true,
  unconditionalUpdate: false,
  description: 'Limits how many of the selected pods may be evicted at once.',
  fields: () => ({
    spec: z
      .strictObject({
        minAvailable: Amount.optional().describe('Number or percentage of pods that must remain available.'),
        maxUnavailable: Amount.optional().describe('Number or percentage of pods that may be unavailable.'),
        selector: atomic(LabelSelector)
          .meta({ 'x-kubernetes-patch-strategy': 'replace' })
          .optional()
          .describe('Pods that the budget applies to. An empty selector matches all pods in the namespace.'),
        unhealthyPodEvictionPolicy: z.string().optional(),
      })
      .default({}),
    status: z
      .strictObject({
        currentHealthy: z.int().default(0),
        desiredHealthy: z.int().default(0),
        disruptionsAllowed: z.int().default(0),
        expectedPods: z.int().default(0),
        disruptedPods: StringMap.optional(),
        observedGeneration: z.int().optional(),
        conditions: CoreConditions.optional(),
      })
      .optional(),
  }),
  columns: [
    amountColumn('Min Available', 'minAvailable', 'Pods that must remain available.'),
    amountColumn('Max Unavailable', 'maxUnavailable', 'Pods that may be unavailable.'),
    {
      name: 'Allowed Disruptions',
      type: 'integer',
      jsonPath: '.status.disruptionsAllowed',
      description: 'Number of evictions that are currently allowed.',
      cell: (object) => Number(recordAt(object, 'status')?.disruptionsAllowed ?? 0),
    },
    AGE,
  ],
  applyDefaults: (object) => {
    object.status ??= { currentHealthy: 0, desiredHealthy: 0, disruptionsAllowed: 0, expectedPods: 0 }
  },
  check: checkBudget,
  ratcheted: ({ spec }) => checkLabelSelector(['spec', 'selector'], recordAt(spec, 'selector')),
})
export type PodDisruptionBudget = ObjectOf<typeof PodDisruptionBudget>

function amountColumn(name: string, field: string, description: string): Column {
  const cell = (object: ApiObject) => String(recordAt(object, 'spec')?.[field] ?? 'N/A')
  return { name, type: 'string', jsonPath: `.spec.${field}`, description, cell }
}

const PERCENT = /^(\d+)%$/

function checkBudget(object: ApiObject): Violation[] {
  const spec = recordAt(object, 'spec') ?? {}
  const both = spec.minAvailable !== undefined && spec.maxUnavailable !== undefined
  const message = 'minAvailable and maxUnavailable cannot be both set'
  const policy = spec.unhealthyPodEvictionPolicy
  return [
    ...(policy === undefined
      ? []
      : oneOf(['spec', 'unhealthyPodEvictionPolicy'], policy, ['AlwaysAllow', 'IfHealthyBudget'])),
    ...(both ? [{ path: ['spec'], value: {}, message }] : []),
    ...['minAvailable', 'maxUnavailable'].flatMap((field) => checkAmount(field, spec[field])),
  ]
}

function checkAmount(field: string, value: unknown): Violation[] {
  const path = ['spec', field]
  if (typeof value === 'number' && value < 0) return [{ path, message: 'must be greater than or equal to 0' }]
  if (typeof value !== 'string') return []
  const percent = PERCENT.exec(value)?.[1]
  if (percent === undefined)
    return [
      {
        path,
        message:
          "a valid percent string must be a numeric string followed by an ending '%' (e.g. '1%',  or '93%', regex used for validation is '[0-9]+%')",
      },
    ]
  return Number(percent) > 100 ? [{ path, message: 'must not be greater than 100%' }] : []
}
