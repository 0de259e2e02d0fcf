/** Admission webhooks and policies. The API server also checks that their expressions compile. */
import * as z from 'zod'
import type { ApiObject, Column, Kind, Path, Violation } from '../kind/kind.ts'
import { LabelSelector } from '../kind/metadata.ts'
import { type Json, recordAt, recordsAt } from '../kind/record.ts'
import { checkBindingDetails, checkPolicyDetails, checkRule, checkWebhookDetails } from './admission-rules.ts'
import { defineBuiltIn, setDefaults } from './shared/built-in.ts'
import { AGE } from './shared/columns.ts'
import { atomic, atomicList, keyedList } from './shared/lists.ts'
import { CoreConditions } from './shared/references.ts'
import { oneOf, required } from './shared/violations.ts'

const text = z.string().optional()
const Texts = atomicList(z.string()).optional()
const shared = {
  group: 'admissionregistration.k8s.io',
  version: 'v1',
  scope: 'Cluster',
  generation: true,
  categories: ['api-extensions'],
} as const

const rule = { apiGroups: Texts, apiVersions: Texts, operations: Texts, resources: Texts, scope: text }
const MatchConditions = keyedList(z.strictObject({ name: z.string(), expression: z.string() }), 'name').optional()
const selectors = {
  namespaceSelector: atomic(LabelSelector).optional(),
  objectSelector: atomic(LabelSelector).optional(),
  matchPolicy: text,
}

const webhook = {
  name: z.string(),
  clientConfig: z.strictObject({
    url: text,
    service: z
      .strictObject({ namespace: z.string(), name: z.string(), path: text, port: z.int().optional() })
      .optional(),
    caBundle: text,
  }),
  rules: atomicList(z.strictObject(rule)).optional(),
  failurePolicy: text,
  ...selectors,
  sideEffects: text,
  timeoutSeconds: z.int().optional(),
  admissionReviewVersions: Texts,
  matchConditions: MatchConditions,
}

const WEBHOOK_COLUMNS: readonly Column[] = [
  {
    name: 'Webhooks',
    type: 'integer',
    jsonPath: '.webhooks',
    description: 'Number of webhooks.',
    cell: (object) => recordsAt(object, 'webhooks').length,
  },
  AGE,
]

export const MutatingWebhookConfiguration = defineBuiltIn({
  ...shared,
  kind: 'MutatingWebhookConfiguration',
  plural: 'mutatingwebhookconfigurations',
  description: 'Webhooks that modify objects during admission.',
  fields: () => ({ webhooks: keyedList(z.strictObject({ ...webhook, reinvocationPolicy: text }), 'name').optional() }),
  columns: WEBHOOK_COLUMNS,
  applyDefaults: (object) => {
    completeWebhooks(object)
    for (const one of recordsAt(object, 'webhooks')) setDefaults(one, { reinvocationPolicy: 'Never' })
  },
  check: checkWebhooks,
  ratcheted: checkWebhookDetails,
})

export const ValidatingWebhookConfiguration = defineBuiltIn({
  ...shared,
  kind: 'ValidatingWebhookConfiguration',
  plural: 'validatingwebhookconfigurations',
  description: 'Webhooks that validate objects during admission.',
  fields: () => ({ webhooks: keyedList(z.strictObject(webhook), 'name').optional() }),
  columns: WEBHOOK_COLUMNS,
  applyDefaults: completeWebhooks,
  check: checkWebhooks,
  ratcheted: checkWebhookDetails,
})

function completeWebhooks(object: ApiObject): void {
  for (const one of recordsAt(object, 'webhooks')) {
    setDefaults(one, {
      failurePolicy: 'Fail',
      matchPolicy: 'Equivalent',
      namespaceSelector: {},
      objectSelector: {},
      timeoutSeconds: 10,
    })
    setDefaults(recordAt(recordAt(one, 'clientConfig'), 'service'), { port: 443 })
    for (const rule of recordsAt(one, 'rules')) setDefaults(rule, { scope: '*' })
  }
}

function checkWebhooks(object: ApiObject): Violation[] {
  return recordsAt(object, 'webhooks').flatMap((one, at) => checkWebhook(one, ['webhooks', at]))
}

function checkWebhook(one: Json, path: Path): Violation[] {
  const at = (...fields: (string | number)[]) => [...path, ...fields]
  const violations: Violation[] = []
  if (String(one.name).split('.').length < 3)
    violations.push({ path: at('name'), message: 'should be a domain with at least three segments separated by dots' })
  const { url, service } = recordAt(one, 'clientConfig') ?? {}
  if ((url === undefined) === (service === undefined))
    violations.push({ ...required(...at('clientConfig')), message: 'exactly one of url or service is required' })
  if (typeof url === 'string' && !url.startsWith('https://'))
    violations.push({
      path: at('clientConfig', 'url'),
      message: "'https' is the only allowed URL scheme; desired format: https://host[/path]",
    })
  if (!Array.isArray(one.admissionReviewVersions) || one.admissionReviewVersions.length === 0)
    violations.push({ ...required(...at('admissionReviewVersions')), message: 'must specify one of v1, v1beta1' })
  violations.push(
    ...(one.sideEffects === undefined
      ? [{ ...required(...at('sideEffects')), message: 'must specify one of None, NoneOnDryRun' }]
      : oneOf(at('sideEffects'), one.sideEffects, ['None', 'NoneOnDryRun'])),
    ...oneOf(at('failurePolicy'), one.failurePolicy, ['Fail', 'Ignore']),
    ...oneOf(at('matchPolicy'), one.matchPolicy, ['Equivalent', 'Exact']),
    ...recordsAt(one, 'rules').flatMap((rule, index) => checkRule(rule, at('rules', index))),
  )
  if (Number(one.timeoutSeconds) < 1 || Number(one.timeoutSeconds) > 30)
    violations.push({ path: at('timeoutSeconds'), message: 'the timeout value must be between 1 and 30 seconds' })
  return violations
}

const ResourceRules = atomicList(atomic(z.strictObject({ ...rule, resourceNames: Texts }))).optional()
const MatchResources = atomic(
  z.strictObject({ ...selectors, resourceRules: ResourceRules, excludeResourceRules: ResourceRules }),
)

function completeMatch(match: Json | undefined): void {
  setDefaults(match, { matchPolicy: 'Equivalent', namespaceSelector: {}, objectSelector: {} })
  for (const list of ['resourceRules', 'excludeResourceRules'])
    for (const rule of recordsAt(match, list)) setDefaults(rule, { scope: '*' })
}

export const ValidatingAdmissionPolicy = defineBuiltIn({
  ...shared,
  kind: 'ValidatingAdmissionPolicy',
  plural: 'validatingadmissionpolicies',
  status: true,
  description: 'Rules that validate objects during admission.',
  fields: () => ({
    spec: z.strictObject({
      paramKind: atomic(z.strictObject({ apiVersion: text, kind: text })).optional(),
      matchConstraints: MatchResources.optional(),
      matchConditions: MatchConditions,
      validations: atomicList(
        z.strictObject({ expression: z.string(), message: text, messageExpression: text, reason: text }),
      ).optional(),
      auditAnnotations: atomicList(z.strictObject({ key: z.string(), valueExpression: z.string() })).optional(),
      variables: keyedList(z.strictObject({ name: z.string(), expression: z.string() }), 'name').optional(),
      failurePolicy: text,
    }),
    status: z
      .strictObject({
        observedGeneration: z.int().optional(),
        typeChecking: z
          .strictObject({
            expressionWarnings: atomicList(z.strictObject({ fieldRef: z.string(), warning: z.string() })).optional(),
          })
          .optional(),
        conditions: CoreConditions.optional(),
      })
      .optional(),
  }),
  columns: [
    {
      name: 'Validations',
      type: 'integer',
      jsonPath: '.spec.validations',
      description: 'Number of validation rules.',
      cell: ({ spec }) => recordsAt(spec, 'validations').length,
    },
    {
      name: 'ParamKind',
      type: 'string',
      jsonPath: '.spec.paramKind',
      description: 'Kind of the parameter object.',
      cell: ({ spec }) => {
        const { apiVersion, kind } = recordAt(spec, 'paramKind') ?? {}
        return kind === undefined ? '<unset>' : `${String(apiVersion)}/${String(kind)}`
      },
    },
    AGE,
  ],
  applyDefaults: (object) => {
    object.status ??= {}
    setDefaults(recordAt(object, 'spec'), { failurePolicy: 'Fail' })
    completeMatch(recordAt(recordAt(object, 'spec'), 'matchConstraints'))
  },
  ratcheted: checkPolicyDetails,
  check: (object) => {
    const spec = recordAt(object, 'spec') ?? {}
    const isEmpty = recordsAt(spec, 'validations').length + recordsAt(spec, 'auditAnnotations').length === 0
    const path = ['spec', 'validations']
    return [
      ...(spec.matchConstraints === undefined ? [required('spec', 'matchConstraints')] : []),
      ...(isEmpty ? [{ ...required(...path), message: 'validations or auditAnnotations must be specified' }] : []),
      ...oneOf(['spec', 'failurePolicy'], spec.failurePolicy, ['Fail', 'Ignore']),
    ]
  },
})

export const ValidatingAdmissionPolicyBinding = defineBuiltIn({
  ...shared,
  kind: 'ValidatingAdmissionPolicyBinding',
  plural: 'validatingadmissionpolicybindings',
  description: 'Binds an admission policy to resources.',
  fields: () => ({
    spec: z.strictObject({
      policyName: text,
      paramRef: atomic(
        z.strictObject({
          name: text,
          namespace: text,
          selector: atomic(LabelSelector).optional(),
          parameterNotFoundAction: text,
        }),
      ).optional(),
      matchResources: MatchResources.optional(),
      validationActions: z.array(z.string()).meta({ 'x-kubernetes-list-type': 'set' }).optional(),
    }),
  }),
  columns: [
    { name: 'PolicyName', type: 'string', jsonPath: '.spec.policyName', description: 'Name of the policy.' },
    {
      name: 'ParamRef',
      type: 'string',
      jsonPath: '.spec.paramRef',
      description: 'Parameter object of the policy.',
      cell: ({ spec }) => {
        const { namespace, name } = recordAt(spec, 'paramRef') ?? {}
        return name === undefined ? '<unset>' : `${namespace ? `${String(namespace)}/` : ''}${String(name)}`
      },
    },
    AGE,
  ],
  applyDefaults: (object) => completeMatch(recordAt(recordAt(object, 'spec'), 'matchResources')),
  ratcheted: checkBindingDetails,
  check: ({ spec }) => {
    const { policyName, validationActions } = recordAt({ spec }, 'spec') ?? {}
    const actions = Array.isArray(validationActions) ? validationActions : []
    return [
      ...(policyName ? [] : [required('spec', 'policyName')]),
      ...(actions.length > 0 ? [] : [required('spec', 'validationActions')]),
      ...actions.flatMap((action, at) => oneOf(['spec', 'validationActions', at], action, ['Audit', 'Deny', 'Warn'])),
    ]
  },
})

export const ADMISSION: readonly Kind[] = [
  MutatingWebhookConfiguration,
  ValidatingWebhookConfiguration,
  ValidatingAdmissionPolicy,
  ValidatingAdmissionPolicyBinding,
]
