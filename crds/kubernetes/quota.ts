/** ResourceQuota, LimitRange, PriorityClass and RuntimeClass. */
import { isDeepStrictEqual } from 'node:util'
import * as z from 'zod'
import type { ApiObject, Kind, RelatedObjects, Violation } from '../kind/kind.ts'
import { Quantity, StringMap } from '../kind/metadata.ts'
import { quantityNumber } from '../kind/quantity.ts'
import { recordAt, recordsAt } from '../kind/record.ts'
import { checkLabels } from './label-rules.ts'
import { PodToleration } from './pod/placement.ts'
import { checkLimitDetails, checkQuotaDetails, warnAboutQuota } from './quota-rules.ts'
import { defineBuiltIn, setDefaults } from './shared/built-in.ts'
import { AGE, CREATED_AT } from './shared/columns.ts'
import { atomic, atomicList } from './shared/lists.ts'
import { dnsLabel } from './shared/names.ts'
import { oneOf, required, violationIf } from './shared/violations.ts'

const Quantities = z.record(z.string(), Quantity)

export const ResourceQuota = defineBuiltIn({
  group: '',
  version: 'v1',
  kind: 'ResourceQuota',
  plural: 'resourcequotas',
  shortNames: ['quota'],
  scope: 'Namespaced',
  status: true,
  returnsDeletedObject: true,
  description: 'Limits on the total resource usage of a namespace.',
  fields: () => ({
    spec: z
      .strictObject({
        hard: Quantities.optional(),
        scopes: atomicList(z.string()).optional(),
        scopeSelector: atomic(
          z.strictObject({
            matchExpressions: atomicList(
              z.strictObject({
                scopeName: z.string(),
                operator: z.string(),
                values: atomicList(z.string()).optional(),
              }),
            ).optional(),
          }),
        ).optional(),
      })
      .optional(),
    status: z.strictObject({ hard: Quantities.optional(), used: Quantities.optional() }).optional(),
  }),
  columns: [
    {
      name: 'Request',
      type: 'string',
      jsonPath: '.spec.hard',
      description: 'Used and allowed requests.',
      cell: (quota) => usedText(quota, (name) => !name.startsWith('limits.')),
    },
    {
      name: 'Limit',
      type: 'string',
      jsonPath: '.spec.hard',
      description: 'Used and allowed limits.',
      cell: (quota) => usedText(quota, (name) => name.startsWith('limits.')),
    },
    AGE,
  ],
  applyDefaults: (object) => {
    object.status ??= {}
  },
  check: (object) => checkAmounts(recordAt(recordAt(object, 'spec'), 'hard'), ['spec', 'hard']),
  ratcheted: checkQuotaDetails,
  warn: warnAboutQuota,
})

/** `cpu: 1/4, pods: 0/10` */
function usedText(quota: ApiObject, isShown: (name: string) => boolean): string {
  const status = recordAt(quota, 'status')
  const used = recordAt(status, 'used') ?? {}
  return Object.entries(recordAt(status, 'hard') ?? {})
    .filter(([name]) => isShown(name))
    .sort(([a], [b]) => (a < b ? -1 : 1))
    .map(([name, hard]) => `${name}: ${String(used[name] ?? 0)}/${String(hard)}`)
    .join(', ')
}

function checkAmounts(amounts: Record<string, unknown> | undefined, path: Violation['path']): Violation[] {
  return Object.entries(amounts ?? {})
    .filter(([, amount]) => quantityNumber(amount) < 0)
    .map(([name]) => ({ path: [...path, name], message: 'must be greater than or equal to 0' }))
}

const BOUNDS = ['max', 'min', 'default', 'defaultRequest', 'maxLimitRequestRatio'] as const

export const LimitRange = defineBuiltIn({
  group: '',
  version: 'v1',
  kind: 'LimitRange',
  plural: 'limitranges',
  shortNames: ['limits'],
  scope: 'Namespaced',
  description: 'Resource defaults and bounds for each pod, container or claim in a namespace.',
  fields: () => ({
    spec: z
      .strictObject({
        limits: atomicList(
          z.strictObject({
            type: z.string(),
            max: Quantities.optional(),
            min: Quantities.optional(),
            default: Quantities.optional(),
            defaultRequest: Quantities.optional(),
            maxLimitRequestRatio: Quantities.optional(),
          }),
        ),
      })
      .optional(),
  }),
  columns: [CREATED_AT],
  applyDefaults: (object) => {
    for (const limit of recordsAt(recordAt(object, 'spec'), 'limits')) {
      if (limit.type !== 'Container') continue
      const { max, min, default: byDefault } = limit as Readonly<Record<string, object | undefined>>
      if (max || byDefault) limit.default = { ...max, ...byDefault }
      const requested = { ...min, ...recordAt(limit, 'default'), ...recordAt(limit, 'defaultRequest') }
      if (Object.keys(requested).length > 0) limit.defaultRequest = requested
    }
  },
  check: (object) =>
    recordsAt(recordAt(object, 'spec'), 'limits').flatMap((limit, at) =>
      BOUNDS.flatMap((bound) => checkAmounts(recordAt(limit, bound), ['spec', 'limits', at, bound])),
    ),
  ratcheted: checkLimitDetails,
})

/** Higher values are reserved for the system classes. */
const MAX_PRIORITY = 1_000_000_000

export const PriorityClass = defineBuiltIn({
  group: 'scheduling.k8s.io',
  version: 'v1',
  kind: 'PriorityClass',
  plural: 'priorityclasses',
  shortNames: ['pc'],
  scope: 'Cluster',
  generation: true,
  description: 'A named scheduling priority for pods.',
  fields: () => ({
    value: z.int().default(0),
    globalDefault: z.boolean().optional(),
    description: z.string().optional(),
    preemptionPolicy: z.string().optional(),
  }),
  columns: [
    { name: 'Value', type: 'integer', jsonPath: '.value', description: 'Priority. Higher values are scheduled first.' },
    {
      name: 'Global-Default',
      type: 'boolean',
      jsonPath: '.globalDefault',
      description: 'Whether the class applies to pods that specify none.',
      cell: ({ globalDefault }) => String(globalDefault === true),
    },
    AGE,
    {
      name: 'PreemptionPolicy',
      type: 'string',
      jsonPath: '.preemptionPolicy',
      description: 'Whether its pods may preempt pods of lower priority.',
    },
  ],
  applyDefaults: (object) => setDefaults(object, { preemptionPolicy: 'PreemptLowerPriority' }),
  resolveRelated: onlyDefault,
  check: (object, previous) => {
    const violations = oneOf(['preemptionPolicy'], object.preemptionPolicy, ['Never', 'PreemptLowerPriority'])
    const message = `maximum allowed value of a user defined priority is ${MAX_PRIORITY}`
    if (Number(object.value) > MAX_PRIORITY && !object.metadata.name.startsWith('system-'))
      violations.push({ path: ['value'], message, reason: 'FieldValueForbidden' })
    if (previous && previous.value !== object.value)
      violations.push({ path: ['value'], message: 'may not be changed in an update.', reason: 'FieldValueForbidden' })
    return violations
  },
})

function onlyDefault({ metadata, globalDefault }: ApiObject, { list }: RelatedObjects): string | undefined {
  if (globalDefault !== true) return undefined
  const other = list(PriorityClass).find((each) => each.globalDefault === true && each.metadata.name !== metadata.name)
  return other && `PriorityClass ${other.metadata.name} is already marked as default. Only one default can exist`
}

export const RuntimeClass = defineBuiltIn({
  group: 'node.k8s.io',
  version: 'v1',
  kind: 'RuntimeClass',
  plural: 'runtimeclasses',
  scope: 'Cluster',
  description: 'A named container runtime configuration.',
  fields: () => ({
    handler: z.string(),
    overhead: z.strictObject({ podFixed: Quantities.optional() }).optional(),
    scheduling: z
      .strictObject({ nodeSelector: atomic(StringMap).optional(), tolerations: atomicList(PodToleration).optional() })
      .optional(),
  }),
  columns: [
    { name: 'Handler', type: 'string', jsonPath: '.handler', description: 'Name of the runtime on the machines.' },
    AGE,
  ],
  ratcheted: ({ scheduling }) => checkLabels(['scheduling', 'nodeSelector'], recordAt(scheduling, 'nodeSelector')),
  check: (object, previous) => [
    ...(object.handler === '' ? [required('handler')] : violationIf(['handler'], dnsLabel(String(object.handler)))),
    ...(previous && !isDeepStrictEqual(previous.handler, object.handler)
      ? [{ path: ['handler'], message: 'field is immutable' }]
      : []),
  ],
})

export const QUOTAS: readonly Kind[] = [ResourceQuota, LimitRange, PriorityClass, RuntimeClass]
