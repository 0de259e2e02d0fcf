/** The workload kinds of apps/v1, and ReplicationController. */

import { isDeepStrictEqual } from 'node:util'
import * as z from 'zod'
import type { ApiObject, Column, Kind, ObjectOf, Violation } from '../kind/kind.ts'
import { CountOrPercent, LabelSelector, StringMap } from '../kind/metadata.ts'
import { controllerOf } from '../kind/owners.ts'
import { recordAt, recordsAt } from '../kind/record.ts'
import { PodTemplate, PodTemplateSpec, SELECTOR_COLUMN, TEMPLATE_COLUMNS } from './pod/template.ts'
import { checkReplicaAnnotations } from './replicated-claims.ts'
import {
  checkDaemonSetFields,
  checkDeploymentFields,
  checkRevisionFields,
  checkStatefulSetFields,
} from './rules/workloads.ts'
import { defineBuiltIn, setDefaults } from './shared/built-in.ts'
import { AGE, labelsText } from './shared/columns.ts'
import { atomic, atomicList } from './shared/lists.ts'
import { dnsLabel } from './shared/names.ts'
import { CoreConditions } from './shared/references.ts'
import { checkOptional, oneOf } from './shared/violations.ts'
import { PersistentVolumeClaimTemplate } from './storage.ts'
import {
  applyRollingUpdateDefaults,
  applyWorkloadDefaults,
  checkStrategy,
  checkWorkload,
  checkWorkloadFields,
  number,
  READY,
} from './workload.ts'

const count = z.int().optional()
const Amount = CountOrPercent.optional()
const Selector = atomic(LabelSelector)
const shared = {
  scope: 'Namespaced',
  status: true,
  generation: true,
  ratcheted: checkWorkloadFields,
} as const
const apps = { ...shared, group: 'apps', version: 'v1', categories: ['all'] } as const
const scale = {
  specReplicasPath: '.spec.replicas',
  statusReplicasPath: '.status.replicas',
  labelSelectorPath: '.spec.selector',
} as const

const replicaStatus = {
  observedGeneration: count,
  replicas: count,
  readyReplicas: count,
  availableReplicas: count,
  terminatingReplicas: count,
  conditions: CoreConditions.optional(),
}

const wanted = {
  replicas: count.describe('Desired number of pods. Defaults to 1.'),
  minReadySeconds: count,
}

export const Deployment = defineBuiltIn({
  ...apps,
  kind: 'Deployment',
  plural: 'deployments',
  shortNames: ['deploy'],
  description: 'Runs replicas of a pod and replaces them gradually when the template changes.',
  scale,
  fields: () => ({
    spec: z.strictObject({
      ...wanted,
      selector: Selector,
      template: PodTemplateSpec,
      strategy: z
        .strictObject({
          type: z.string().optional(),
          rollingUpdate: z.strictObject({ maxSurge: Amount, maxUnavailable: Amount }).optional(),
        })
        .meta({ 'x-kubernetes-patch-strategy': 'retainKeys' })
        .optional(),
      revisionHistoryLimit: count,
      progressDeadlineSeconds: count,
      paused: z.boolean().optional(),
    }),
    status: z
      .strictObject({ ...replicaStatus, updatedReplicas: count, unavailableReplicas: count, collisionCount: count })
      .optional(),
  }),
  columns: [
    READY,
    number('Up-to-date', 'status', 'updatedReplicas', 'Number of pods with the latest template.'),
    number('Available', 'status', 'availableReplicas', 'Number of available pods.'),
    AGE,
    ...TEMPLATE_COLUMNS,
    SELECTOR_COLUMN,
  ],
  applyDefaults: (object) => {
    const spec = applyWorkloadDefaults(object, {
      replicas: 1,
      strategy: {},
      revisionHistoryLimit: 10,
      progressDeadlineSeconds: 600,
    })
    const strategy = recordAt(spec, 'strategy')
    setDefaults(strategy, { type: 'RollingUpdate' })
    if (strategy?.type === 'RollingUpdate')
      applyRollingUpdateDefaults(strategy, { maxSurge: '25%', maxUnavailable: '25%' })
  },
  check: (object, previous) => [
    ...checkWorkload(object, previous),
    ...checkStrategy(object, 'strategy', ['Recreate', 'RollingUpdate']),
  ],
  ratcheted: (object) => [...checkWorkloadFields(object), ...checkDeploymentFields(object)],
})

export const StatefulSet = defineBuiltIn({
  ...apps,
  kind: 'StatefulSet',
  plural: 'statefulsets',
  shortNames: ['sts'],
  description: 'Runs pods with stable names and volumes, and starts and stops them in order.',
  scale,
  fields: () => ({
    spec: z.strictObject({
      ...wanted,
      selector: Selector,
      template: PodTemplateSpec,
      serviceName: z.string().default('').describe('Headless Service that provides the DNS names of the pods.'),
      volumeClaimTemplates: atomicList(PersistentVolumeClaimTemplate).optional(),
      podManagementPolicy: z.string().optional(),
      updateStrategy: z
        .strictObject({
          type: z.string().optional(),
          rollingUpdate: z.strictObject({ partition: count, maxUnavailable: Amount }).optional(),
        })
        .optional(),
      revisionHistoryLimit: count,
      persistentVolumeClaimRetentionPolicy: z
        .strictObject({ whenDeleted: z.string().optional(), whenScaled: z.string().optional() })
        .optional(),
      ordinals: z.strictObject({ start: count }).optional(),
    }),
    status: z
      .strictObject({
        ...replicaStatus,
        currentReplicas: count,
        updatedReplicas: count,
        currentRevision: z.string().optional(),
        updateRevision: z.string().optional(),
        collisionCount: count,
      })
      .optional(),
  }),
  columns: [READY, AGE, ...TEMPLATE_COLUMNS],
  applyDefaults: (object, previous) => {
    const defaults = {
      replicas: 1,
      podManagementPolicy: 'OrderedReady',
      updateStrategy: {},
      revisionHistoryLimit: 10,
      persistentVolumeClaimRetentionPolicy: {},
    }
    const spec = applyWorkloadDefaults(object, defaults, { replicas: 0, availableReplicas: 0 })
    setDefaults(recordAt(spec, 'persistentVolumeClaimRetentionPolicy'), { whenDeleted: 'Retain', whenScaled: 'Retain' })
    completeOrderedStrategy(recordAt(spec, 'updateStrategy') ?? {}, recordAt(previous?.spec, 'updateStrategy'))
    for (const claim of recordsAt(spec, 'volumeClaimTemplates')) {
      setDefaults(claim, { apiVersion: 'v1', kind: 'PersistentVolumeClaim', status: { phase: 'Pending' } })
      setDefaults(recordAt(claim, 'spec'), { volumeMode: 'Filesystem' })
    }
  },
  check: (object, previous) => [
    ...checkWorkload(object, undefined),
    ...oneOf(['spec', 'podManagementPolicy'], recordAt(object, 'spec')?.podManagementPolicy, [
      'OrderedReady',
      'Parallel',
    ]),
    ...checkStrategy(object, 'updateStrategy', ['OnDelete', 'RollingUpdate']),
    ...checkFixed(object, previous),
  ],
  // Both names become labels of the pods' DNS names.
  ratcheted: (object) => [
    ...checkOptional(['metadata', 'name'], object.metadata.name, dnsLabel),
    ...checkOptional(['spec', 'serviceName'], recordAt(object, 'spec')?.serviceName, dnsLabel),
    ...checkWorkloadFields(object),
    ...checkStatefulSetFields(object),
    ...checkReplicaAnnotations(object),
  ],
})

export const DaemonSet = defineBuiltIn({
  ...apps,
  kind: 'DaemonSet',
  plural: 'daemonsets',
  shortNames: ['ds'],
  description: 'Runs one pod on every eligible machine.',
  fields: () => ({
    spec: z.strictObject({
      selector: Selector,
      template: PodTemplateSpec,
      updateStrategy: z
        .strictObject({
          type: z.string().optional(),
          rollingUpdate: z.strictObject({ maxSurge: Amount, maxUnavailable: Amount }).optional(),
        })
        .optional(),
      minReadySeconds: count,
      revisionHistoryLimit: count,
    }),
    status: z
      .strictObject({
        currentNumberScheduled: count,
        numberMisscheduled: count,
        desiredNumberScheduled: count,
        numberReady: count,
        observedGeneration: count,
        updatedNumberScheduled: count,
        numberAvailable: count,
        numberUnavailable: count,
        collisionCount: count,
        conditions: CoreConditions.optional(),
      })
      .optional(),
  }),
  columns: [
    number('Desired', 'status', 'desiredNumberScheduled', 'Number of machines that should run the pod.'),
    number('Current', 'status', 'currentNumberScheduled', 'Number of machines that run the pod.'),
    number('Ready', 'status', 'numberReady', 'Number of ready pods.'),
    number('Up-to-date', 'status', 'updatedNumberScheduled', 'Number of pods with the latest template.'),
    number('Available', 'status', 'numberAvailable', 'Number of available pods.'),
    {
      name: 'Node Selector',
      type: 'string',
      jsonPath: '.spec.template.spec.nodeSelector',
      description: 'Labels that a machine must have.',
      cell: (object) => labelsText(recordAt(recordAt(recordAt(object, 'spec'), 'template'), 'spec')?.nodeSelector),
    },
    AGE,
    ...TEMPLATE_COLUMNS,
    SELECTOR_COLUMN,
  ],
  applyDefaults: (object) => {
    const status = { currentNumberScheduled: 0, numberMisscheduled: 0, desiredNumberScheduled: 0, numberReady: 0 }
    const spec = applyWorkloadDefaults(object, { updateStrategy: {}, revisionHistoryLimit: 10 }, status)
    const strategy = recordAt(spec, 'updateStrategy')
    setDefaults(strategy, { type: 'RollingUpdate' })
    if (strategy?.type === 'RollingUpdate') applyRollingUpdateDefaults(strategy, { maxSurge: 0, maxUnavailable: 1 })
  },
  check: (object, previous) => [
    ...checkWorkload(object, previous),
    ...checkStrategy(object, 'updateStrategy', ['OnDelete', 'RollingUpdate']),
  ],
  ratcheted: (object) => [...checkWorkloadFields(object), ...checkDaemonSetFields(object)],
})

const replicaColumns: readonly Column[] = [
  number('Desired', 'spec', 'replicas', 'Desired number of pods.'),
  number('Current', 'status', 'replicas', 'Current number of pods.'),
  number('Ready', 'status', 'readyReplicas', 'Number of ready pods.'),
  AGE,
  ...TEMPLATE_COLUMNS,
  SELECTOR_COLUMN,
]

export const ReplicaSet = defineBuiltIn({
  ...apps,
  kind: 'ReplicaSet',
  plural: 'replicasets',
  shortNames: ['rs'],
  description: 'Maintains a number of identical pods. A Deployment creates one for each revision of its template.',
  scale,
  fields: () => ({
    spec: z.strictObject({ ...wanted, selector: Selector, template: PodTemplateSpec.optional() }),
    status: z.strictObject({ ...replicaStatus, fullyLabeledReplicas: count }).optional(),
  }),
  columns: replicaColumns,
  applyDefaults: (object) => {
    applyWorkloadDefaults(object, { replicas: 1 }, { replicas: 0 })
  },
  check: checkWorkload,
})

export const ReplicationController = defineBuiltIn({
  ...shared,
  group: '',
  version: 'v1',
  kind: 'ReplicationController',
  plural: 'replicationcontrollers',
  shortNames: ['rc'],
  categories: ['all'],
  description: 'Maintains a number of identical pods. The predecessor of ReplicaSet.',
  scale,
  fields: () => ({
    spec: z
      .strictObject({
        ...wanted,
        selector: atomic(StringMap)
          .optional()
          .describe('Labels of the pods to manage. Defaults to the labels of the template.'),
        template: PodTemplateSpec.optional(),
      })
      .default({}),
    status: z.strictObject({ ...replicaStatus, fullyLabeledReplicas: count }).optional(),
  }),
  columns: replicaColumns,
  applyDefaults: (object) => {
    const spec = applyWorkloadDefaults(object, { replicas: 1 }, { replicas: 0 })
    const labels = recordAt(recordAt(recordAt(spec, 'template'), 'metadata'), 'labels')
    if (spec && labels && Object.keys(recordAt(spec, 'selector') ?? {}).length === 0) spec.selector = labels
  },
  check: (object) => checkWorkload(object, undefined),
})

export const ControllerRevision = defineBuiltIn({
  group: 'apps',
  version: 'v1',
  kind: 'ControllerRevision',
  plural: 'controllerrevisions',
  scope: 'Namespaced',
  description: 'One revision of the template of a StatefulSet or DaemonSet.',
  fields: () => ({ data: z.unknown().meta({ nullable: true }).optional(), revision: z.int() }),
  check: ({ data }, previous) =>
    previous && !isDeepStrictEqual(previous.data, data) ? [{ path: ['data'], message: 'field is immutable' }] : [],
  ratcheted: checkRevisionFields,
  columns: [
    {
      name: 'Controller',
      type: 'string',
      jsonPath: '.metadata.ownerReferences',
      description: 'Owner of the revision.',
      cell: ({ metadata }) => {
        const owner = controllerOf(metadata)
        return owner ? `${owner.kind.toLowerCase()}.${owner.apiVersion.split('/')[0]}/${owner.name}` : '<none>'
      },
    },
    { name: 'Revision', type: 'string', jsonPath: '.revision', description: 'Revision number.' },
    AGE,
  ],
})

/** A StatefulSet gets `rollingUpdate` only with the default type. A stored default does not block a change to OnDelete. */
function completeOrderedStrategy(strategy: Record<string, unknown>, stored: Record<string, unknown> | undefined): void {
  if (strategy.type === undefined) setDefaults(strategy, { type: 'RollingUpdate', rollingUpdate: {} })
  const isDefault = (one: typeof stored) => isDeepStrictEqual(one?.rollingUpdate, { partition: 0 })
  if (strategy.type === 'RollingUpdate') setDefaults(recordAt(strategy, 'rollingUpdate'), { partition: 0 })
  else if (isDefault(strategy) && isDefault(stored)) delete strategy.rollingUpdate
}

const CHANGEABLE = [
  'replicas',
  'ordinals',
  'template',
  'updateStrategy',
  'persistentVolumeClaimRetentionPolicy',
  'minReadySeconds',
  'revisionHistoryLimit',
]

function checkFixed(object: ApiObject, previous: ApiObject | undefined): Violation[] {
  const fixed = (of: ApiObject) =>
    Object.entries(recordAt(of, 'spec') ?? {}).filter(([field]) => !CHANGEABLE.includes(field))
  if (previous === undefined) return []
  if (isDeepStrictEqual(Object.fromEntries(fixed(previous)), Object.fromEntries(fixed(object)))) return []
  const message =
    "updates to statefulset spec for fields other than 'replicas', 'ordinals', 'template', 'updateStrategy', 'revisionHistoryLimit', 'persistentVolumeClaimRetentionPolicy' and 'minReadySeconds' are forbidden"
  return [{ path: ['spec'], message, reason: 'FieldValueForbidden' }]
}

export type Deployment = ObjectOf<typeof Deployment>
export type ReplicaSet = ObjectOf<typeof ReplicaSet>
export type ReplicationController = ObjectOf<typeof ReplicationController>
export type ControllerRevision = ObjectOf<typeof ControllerRevision>
export type DaemonSet = ObjectOf<typeof DaemonSet>
export type StatefulSet = ObjectOf<typeof StatefulSet>

export const APPS: readonly Kind[] = [
  Deployment,
  StatefulSet,
  DaemonSet,
  ReplicaSet,
  ControllerRevision,
  ReplicationController,
  PodTemplate,
]
