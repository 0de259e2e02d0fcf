/** The kinds of API Priority and Fairness. They are only stored: the API server queues requests by fixed priorities. */
import * as z from 'zod'
import type { ApiObject, Column, Kind, Path, Violation } from '../kind/kind.ts'
import { type Json, recordAt, recordsAt } from '../kind/record.ts'
import { defineBuiltIn, setDefaults } from './shared/built-in.ts'
import { AGE, NONE } from './shared/columns.ts'
import { atomicList } from './shared/lists.ts'
import { CoreConditions } from './shared/references.ts'
import { forbidden, oneOf, optionalOneOf, required, violationIf } from './shared/violations.ts'

const COMMON = {
  group: 'flowcontrol.apiserver.k8s.io',
  version: 'v1',
  scope: 'Cluster',
  status: true,
  generation: true,
  storedOnly: 'is stored, but has no effect: the API server queues requests by fixed priorities',
} as const

const status = z.strictObject({ conditions: CoreConditions.optional() }).optional()
const Named = z.strictObject({ name: z.string() })
const Names = z.array(z.string()).meta({ 'x-kubernetes-list-type': 'set' })

function column(name: string, jsonPath: string, description: string): Column {
  const cell = (object: ApiObject) => {
    const fields = jsonPath.split('.').slice(1)
    return String(fields.reduce<unknown>((owner, field) => (owner as Json | undefined)?.[field], object) ?? NONE)
  }
  return { name, type: 'string', jsonPath, description, cell }
}

const Rule = z.strictObject({
  subjects: atomicList(
    z.strictObject({
      kind: z.string().describe('User, Group or ServiceAccount.'),
      user: Named.optional(),
      group: Named.optional(),
      serviceAccount: z.strictObject({ namespace: z.string(), name: z.string() }).optional(),
    }),
  ),
  resourceRules: atomicList(
    z.strictObject({
      verbs: Names,
      apiGroups: Names,
      resources: Names,
      clusterScope: z.boolean().optional(),
      namespaces: Names.optional(),
    }),
  ).optional(),
  nonResourceRules: atomicList(z.strictObject({ verbs: Names, nonResourceURLs: Names })).optional(),
})

const FlowSchema = defineBuiltIn({
  ...COMMON,
  kind: 'FlowSchema',
  plural: 'flowschemas',
  description: 'Assigns matching API requests to a priority level.',
  fields: () => ({
    spec: z.strictObject({
      priorityLevelConfiguration: Named,
      matchingPrecedence: z.int().optional().describe('From 1 to 10000. The matching schema with the lowest wins.'),
      distinguisherMethod: z.strictObject({ type: z.string().describe('ByUser or ByNamespace.') }).optional(),
      rules: atomicList(Rule).optional(),
    }),
    status,
  }),
  columns: [
    column('PriorityLevel', '.spec.priorityLevelConfiguration.name', 'Priority level of the matching requests.'),
    column('MatchingPrecedence', '.spec.matchingPrecedence', 'Order in which schemas are matched.'),
    column('DistinguisherMethod', '.spec.distinguisherMethod.type', 'How requests are divided into flows.'),
    AGE,
  ],
  applyDefaults: (object) => {
    const spec = recordAt(object, 'spec')
    if (spec) spec.matchingPrecedence ||= 1_000
  },
  check: (object) => checkFlowSchema(recordAt(object, 'spec') ?? {}),
})

function checkRange(path: Path, value: unknown, min: number, max = 2 ** 31 - 1): Violation[] {
  const isOutside = typeof value === 'number' && (value < min || value > max)
  return violationIf(path, isOutside ? `must be between ${min} and ${max}, inclusive` : undefined)
}

function checkFlowSchema(spec: Json): Violation[] {
  const method = recordAt(spec, 'distinguisherMethod')?.type
  return [
    ...checkRange(['spec', 'matchingPrecedence'], spec.matchingPrecedence, 1, 10_000),
    ...optionalOneOf(['spec', 'distinguisherMethod', 'type'], method, ['ByNamespace', 'ByUser']),
    ...requireAll(['spec', 'priorityLevelConfiguration'], recordAt(spec, 'priorityLevelConfiguration'), ['name']),
    ...recordsAt(spec, 'rules').flatMap((rule, at) => checkRule(['spec', 'rules', at], rule)),
  ]
}

/** The fields are strings or lists, and must not be empty. */
function requireAll(path: Path, owner: Json | undefined, fields: readonly string[]): Violation[] {
  return fields.filter((field) => !(owner?.[field] as unknown[] | undefined)?.length).map((f) => required(...path, f))
}

const SUBJECT_FIELDS: ReadonlyMap<unknown, string> = new Map([
  ['Group', 'group'],
  ['ServiceAccount', 'serviceAccount'],
  ['User', 'user'],
])

function checkRule(path: Path, rule: Json): Violation[] {
  const each = (list: string, check: (path: Path, element: Json) => Violation[]) =>
    recordsAt(rule, list).flatMap((element, at) => check([...path, list, at], element))
  const isEmpty = recordsAt(rule, 'resourceRules').length + recordsAt(rule, 'nonResourceRules').length === 0
  return [
    ...requireAll(path, rule, ['subjects']),
    ...each('subjects', (at, subject) => {
      const field = SUBJECT_FIELDS.get(subject.kind)
      if (field === undefined) return oneOf([...at, 'kind'], subject.kind, ['Group', 'ServiceAccount', 'User'])
      return subject[field] ? requireAll([...at, field], recordAt(subject, field), ['name']) : [required(...at, field)]
    }),
    ...(isEmpty ? [{ ...required(...path), message: 'resourceRules or nonResourceRules must be set' }] : []),
    ...each('resourceRules', (at, one) =>
      requireAll(at, one, ['verbs', 'apiGroups', 'resources', ...(one.clusterScope ? [] : ['namespaces'])]),
    ),
    ...each('nonResourceRules', (at, one) => requireAll(at, one, ['verbs', 'nonResourceURLs'])),
  ]
}

const shares = { nominalConcurrencyShares: z.int().optional(), lendablePercent: z.int().optional() }
const QUEUING_DEFAULTS = { queues: 64, handSize: 8, queueLengthLimit: 50 }
const QUEUING = '.spec.limited.limitResponse.queuing'

const PriorityLevelConfiguration = defineBuiltIn({
  ...COMMON,
  kind: 'PriorityLevelConfiguration',
  plural: 'prioritylevelconfigurations',
  description: 'The share of concurrent API requests that a priority level gets.',
  fields: () => ({
    spec: z.strictObject({
      type: z.string().describe('Limited or Exempt.'),
      limited: z
        .strictObject({
          ...shares,
          borrowingLimitPercent: z.int().optional(),
          limitResponse: z.strictObject({
            type: z.string().describe('Queue or Reject.'),
            queuing: z
              .strictObject({
                queues: z.int().optional(),
                handSize: z.int().optional(),
                queueLengthLimit: z.int().optional(),
              })
              .optional(),
          }),
        })
        .optional(),
      exempt: z.strictObject(shares).optional(),
    }),
    status,
  }),
  columns: [
    column('Type', '.spec.type', 'Limited or Exempt.'),
    column('NominalConcurrencyShares', '.spec.limited.nominalConcurrencyShares', 'Share of the concurrency limit.'),
    column('Queues', `${QUEUING}.queues`, 'Number of queues.'),
    column('HandSize', `${QUEUING}.handSize`, 'Number of queues that one flow can use.'),
    column('QueueLengthLimit', `${QUEUING}.queueLengthLimit`, 'Maximum number of requests in a queue.'),
    AGE,
  ],
  applyDefaults: (object) => {
    const limited = recordAt(object.spec, 'limited')
    setDefaults(limited, { nominalConcurrencyShares: 30, lendablePercent: 0 })
    setDefaults(recordAt(object.spec, 'exempt'), { nominalConcurrencyShares: 0, lendablePercent: 0 })
    const queuing = recordAt(recordAt(limited, 'limitResponse'), 'queuing')
    if (queuing) for (const [field, value] of Object.entries(QUEUING_DEFAULTS)) queuing[field] ||= value
  },
  check: (object) => checkPriorityLevel(recordAt(object, 'spec') ?? {}),
})

function checkPriorityLevel(spec: Json): Violation[] {
  const path = ['spec', 'limited']
  const limited = recordAt(spec, 'limited')
  if (spec.type === 'Exempt') return limited ? [forbidden(path, 'must not be set if the type is Exempt')] : []
  if (spec.type !== 'Limited') return oneOf(['spec', 'type'], spec.type, ['Exempt', 'Limited'])
  if (limited === undefined) return [required(...path)]
  return [
    ...checkRange([...path, 'nominalConcurrencyShares'], limited.nominalConcurrencyShares, 0),
    ...checkRange([...path, 'lendablePercent'], limited.lendablePercent, 0, 100),
    ...checkRange([...path, 'borrowingLimitPercent'], limited.borrowingLimitPercent, 0),
    ...checkLimitResponse([...path, 'limitResponse'], recordAt(limited, 'limitResponse') ?? {}),
  ]
}

function checkLimitResponse(path: Path, response: Json): Violation[] {
  const at = [...path, 'queuing']
  const queuing = recordAt(response, 'queuing')
  if (response.type === 'Reject') return queuing ? [forbidden(at, 'must not be set if the type is Reject')] : []
  if (response.type !== 'Queue') return oneOf([...path, 'type'], response.type, ['Queue', 'Reject'])
  if (queuing === undefined) return [required(...at)]
  return [
    ...checkRange([...at, 'queues'], queuing.queues, 1, 10_000_000),
    ...checkRange([...at, 'handSize'], queuing.handSize, 1, Math.max(1, Number(queuing.queues))),
    ...checkRange([...at, 'queueLengthLimit'], queuing.queueLengthLimit, 1),
  ]
}

export const FLOW_CONTROL: readonly Kind[] = [FlowSchema, PriorityLevelConfiguration]
