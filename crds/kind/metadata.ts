/** Schemas that all kinds share. */
import * as z from 'zod'

export const OwnerReference = z.strictObject({
  apiVersion: z.string().min(1),
  kind: z.string().min(1),
  name: z.string().min(1),
  uid: z.string().min(1),
  controller: z.boolean().optional(),
  blockOwnerDeletion: z.boolean().optional(),
})

/** A map of strings that preserves the key `__proto__`, which zod's records drop. */
export const StringMap = z
  .any()
  .check(({ value, issues }) => {
    if (value === null || typeof value !== 'object' || Array.isArray(value))
      issues.push({ code: 'invalid_type', expected: 'record', input: value })
    else
      for (const key in value)
        if (typeof value[key] !== 'string')
          issues.push({ code: 'invalid_type', expected: 'string', input: value[key], path: [key] })
  })
  .meta({ type: 'object', additionalProperties: { type: 'string' } }) as unknown as z.ZodRecord<
  z.ZodString,
  z.ZodString
>

/** Only the structure. The registry validates names and labels, because the rules depend on the kind. */
export const ObjectMeta = z.strictObject({
  name: z.string().optional(),
  generateName: z.string().optional(),
  namespace: z.string().optional(),
  selfLink: z.string().optional(),
  uid: z.string().optional(),
  resourceVersion: z.string().optional(),
  generation: z.int().optional(),
  creationTimestamp: z.string().nullish(),
  deletionTimestamp: z.string().nullish(),
  deletionGracePeriodSeconds: z.int().nullish(),
  labels: StringMap.nullish(),
  annotations: StringMap.nullish(),
  finalizers: z
    .array(z.string())
    .meta({ 'x-kubernetes-list-type': 'set', 'x-kubernetes-patch-strategy': 'merge' })
    .nullish(),
  ownerReferences: z
    .array(OwnerReference)
    .meta({
      'x-kubernetes-list-type': 'map',
      'x-kubernetes-list-map-keys': ['uid'],
      'x-kubernetes-patch-merge-key': 'uid',
      'x-kubernetes-patch-strategy': 'merge',
    })
    .nullish(),
  managedFields: z.array(z.unknown()).meta({ 'x-kubernetes-list-type': 'atomic' }).nullish(),
})

export const Condition = z.strictObject({
  type: z.string().min(1).describe('Type of the condition, for example Ready.'),
  status: z.enum(['True', 'False', 'Unknown']).describe('Whether the condition currently applies.'),
  reason: z.string().describe('Machine-readable cause of the status, in CamelCase.'),
  message: z.string().describe('Human-readable explanation of the status.'),
  lastTransitionTime: z.string().describe('Time at which the status last changed.'),
  observedGeneration: z.int().optional().describe('Generation of the spec that the condition refers to.'),
})
export type Condition = z.output<typeof Condition>

export const Conditions = z
  .array(Condition)
  .meta({ 'x-kubernetes-list-type': 'map', 'x-kubernetes-list-map-keys': ['type'] })

/** A Kubernetes quantity (`500m`, `2Gi`), or a plain number. */
export const Quantity = z
  .union([z.string().regex(/^[+-]?(\d+(\.\d*)?|\.\d+)([eE][+-]?\d+|[KMGTPE]i|[numkMGTPE])?$/), z.number()])
  .meta({ 'x-kubernetes-int-or-string': true })

/** A non-negative integer, or a percentage such as `25%`. */
export const CountOrPercent = z
  .union([z.int().min(0), z.string().regex(/^(100|[1-9]?\d)%$/)])
  .meta({ 'x-kubernetes-int-or-string': true })

export const LabelSelector = z.strictObject({
  matchLabels: StringMap.optional().describe('Labels that must all be present with these values.'),
  matchExpressions: z
    .array(
      z.strictObject({
        key: z.string().min(1).describe('Label key that the requirement applies to.'),
        operator: z
          .enum(['In', 'NotIn', 'Exists', 'DoesNotExist', 'Gt', 'Lt'])
          .describe('How the label is compared with values.'),
        values: z
          .array(z.string())
          .optional()
          .describe(
            'Values to compare with: at least one for In and NotIn, one integer for Gt and Lt, otherwise none.',
          ),
      }),
    )
    .optional()
    .describe('Label requirements that must all be met.'),
})
export type LabelSelector = z.output<typeof LabelSelector>

export const Taint = z.strictObject({
  key: z.string().min(1).describe('Key of the taint.'),
  value: z.string().optional().describe('Value of the taint.'),
  effect: z
    .enum(['NoSchedule', 'PreferNoSchedule', 'NoExecute'])
    .describe(
      'Effect on units and pods that do not tolerate the taint. NoSchedule blocks scheduling, PreferNoSchedule discourages it, and NoExecute also evicts them.',
    ),
  timeAdded: z.string().optional().describe('Time at which the taint was added. tolerationSeconds is counted from it.'),
})

export const Toleration = z.strictObject({
  key: z
    .string()
    .optional()
    .describe('Taint key to tolerate. An empty key with the operator Exists tolerates all taints.'),
  operator: z
    .enum(['Exists', 'Equal'])
    .optional()
    .describe('Equal (the default) compares the value of the taint. Exists accepts any value.'),
  value: z.string().optional().describe('Taint value to tolerate with the operator Equal.'),
  effect: z
    .enum(['NoSchedule', 'PreferNoSchedule', 'NoExecute'])
    .optional()
    .describe('Taint effect to tolerate. Defaults to all effects.'),
  tolerationSeconds: z
    .int()
    .optional()
    .describe('How long a NoExecute taint is tolerated before eviction. Defaults to no limit.'),
})
