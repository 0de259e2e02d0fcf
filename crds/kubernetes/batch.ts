/** Job and CronJob. */
import { isDeepStrictEqual } from 'node:util'
import * as z from 'zod'
import { age } from '../kind/age.ts'
import { type ApiObject, type Column, type Kind, type ObjectOf, type Violation, withVersion } from '../kind/kind.ts'
import { LabelSelector, ObjectMeta } from '../kind/metadata.ts'
import { isRecord, type Json, recordAt, recordsAt } from '../kind/record.ts'
import { isTimeZone } from '../kind/time-zone.ts'
import { isComposeObject } from './compose-labels.ts'
import { parseSchedule } from './cron-schedule.ts'
import {
  applyTemplateDefaults,
  checkTemplate,
  PodTemplateSpec,
  SELECTOR_COLUMN,
  TEMPLATE_COLUMNS,
} from './pod/template.ts'
import { withoutPlacement } from './pod/update-rules.ts'
import { checkCronJobFields, checkJobFields } from './rules/workloads.ts'
import { defineBuiltIn, setDefaults } from './shared/built-in.ts'
import { AGE, NONE } from './shared/columns.ts'
import { atomic, atomicList } from './shared/lists.ts'
import { CoreConditions, ObjectReference } from './shared/references.ts'
import { oneOf, required } from './shared/violations.ts'
import { checkWorkloadFields } from './workload.ts'

const count = z.int().optional()
const text = z.string().optional()
const Texts = atomicList(z.string()).optional()
const shared = { group: 'batch', version: 'v1', scope: 'Namespaced', categories: ['all'], status: true } as const

const FailurePolicy = z.strictObject({
  rules: atomicList(
    z.strictObject({
      action: z.string(),
      onExitCodes: z
        .strictObject({ containerName: text, operator: z.string(), values: atomicList(z.int()) })
        .optional(),
      onPodConditions: atomicList(z.strictObject({ type: z.string(), status: z.string().default('True') })).optional(),
    }),
  ),
})

const JobSpec = z.strictObject({
  template: PodTemplateSpec,
  parallelism: count.describe('Maximum number of pods that run at once.'),
  completions: count.describe('Number of pods that must succeed.'),
  completionMode: text,
  backoffLimit: count.describe('Number of retries before the Job fails. Defaults to 6.'),
  backoffLimitPerIndex: count,
  maxFailedIndexes: count,
  activeDeadlineSeconds: count,
  ttlSecondsAfterFinished: count,
  suspend: z.boolean().optional(),
  selector: atomic(LabelSelector).optional(),
  manualSelector: z.boolean().optional(),
  podFailurePolicy: FailurePolicy.optional(),
  successPolicy: z
    .strictObject({ rules: atomicList(z.strictObject({ succeededIndexes: text, succeededCount: count })) })
    .optional(),
  podReplacementPolicy: text,
  managedBy: text,
})

export const Job = defineBuiltIn({
  ...shared,
  kind: 'Job',
  plural: 'jobs',
  generation: true,
  description: 'Runs pods until a specified number of them have succeeded.',
  selectableFields: ['status.successful'],
  fieldAliases: { 'status.successful': 'status.succeeded' },
  fields: () => ({
    spec: JobSpec,
    status: z
      .strictObject({
        conditions: CoreConditions.optional(),
        startTime: text,
        completionTime: text,
        active: count,
        ready: count,
        terminating: count,
        succeeded: count,
        failed: count,
        completedIndexes: text,
        failedIndexes: text,
        uncountedTerminatedPods: z.strictObject({ succeeded: Texts, failed: Texts }).optional(),
      })
      .optional(),
  }),
  columns: [
    {
      name: 'Status',
      type: 'string',
      jsonPath: '.status.conditions',
      description: 'Status of the Job.',
      cell: jobStatus,
    },
    {
      name: 'Completions',
      type: 'string',
      jsonPath: '.status.succeeded',
      description: 'Succeeded and required pods.',
      cell: completions,
    },
    {
      name: 'Duration',
      type: 'string',
      jsonPath: '.status.completionTime',
      description: 'Run time of the Job.',
      cell: duration,
    },
    AGE,
    ...TEMPLATE_COLUMNS,
    SELECTOR_COLUMN,
  ],
  applyDefaults: completeJob,
  check: checkJob,
  ratcheted: (object) => [...checkWorkloadFields(object), ...checkJobFields(object)],
})

export const CronJob = defineBuiltIn({
  ...shared,
  kind: 'CronJob',
  plural: 'cronjobs',
  shortNames: ['cj'],
  generation: true,
  description: 'Creates Jobs on a schedule.',
  fields: () => ({
    spec: z.strictObject({
      schedule: z.string().describe('Schedule in cron format, for example "*/5 * * * *".'),
      timeZone: text,
      startingDeadlineSeconds: count,
      concurrencyPolicy: text,
      suspend: z.boolean().optional(),
      jobTemplate: z.strictObject({ metadata: ObjectMeta.optional(), spec: JobSpec }),
      successfulJobsHistoryLimit: count,
      failedJobsHistoryLimit: count,
    }),
    status: z
      .strictObject({
        active: atomicList(ObjectReference).optional(),
        lastScheduleTime: text,
        lastSuccessfulTime: text,
      })
      .optional(),
  }),
  columns: [
    { name: 'Schedule', type: 'string', jsonPath: '.spec.schedule', description: 'Schedule in cron format.' },
    specColumn('Timezone', 'timeZone', NONE),
    specColumn('Suspend', 'suspend', 'False'),
    {
      name: 'Active',
      type: 'integer',
      jsonPath: '.status.active',
      description: 'Number of running Jobs.',
      cell: (object) => recordsAt(recordAt(object, 'status'), 'active').length,
    },
    {
      name: 'Last Schedule',
      type: 'string',
      jsonPath: '.status.lastScheduleTime',
      description: 'Time since a Job was last scheduled.',
      cell: (object, now) => {
        const last = recordAt(object, 'status')?.lastScheduleTime
        return typeof last === 'string' ? age(last, now) : NONE
      },
    },
    AGE,
    ...TEMPLATE_COLUMNS,
    SELECTOR_COLUMN,
  ],
  applyDefaults: (object) => {
    object.status ??= {}
    const spec = recordAt(object, 'spec')
    setDefaults(spec, {
      concurrencyPolicy: 'Allow',
      suspend: false,
      successfulJobsHistoryLimit: 3,
      failedJobsHistoryLimit: 1,
    })
    const template = recordAt(spec, 'jobTemplate')
    if (template) template.metadata = { creationTimestamp: null, ...recordAt(template, 'metadata') }
    applyTemplateDefaults(recordAt(template, 'spec'))
  },
  ratcheted: (object) => [...checkWorkloadFields(object), ...checkCronJobFields(object)],
  check: (object, previous) => {
    const spec = recordAt(object, 'spec') ?? {}
    const template = recordAt(recordAt(recordAt(spec, 'jobTemplate'), 'spec'), 'template')
    const limits = ['startingDeadlineSeconds', 'successfulJobsHistoryLimit', 'failedJobsHistoryLimit']
    return [
      ...(previous ? [] : checkName(object.metadata.name)),
      ...checkSchedule(spec, recordAt(previous, 'spec')),
      ...notNegative(spec, limits),
      ...oneOf(['spec', 'concurrencyPolicy'], spec.concurrencyPolicy, ['Allow', 'Forbid', 'Replace']),
      ...checkTemplate(template, ['spec', 'jobTemplate', 'spec', 'template'], RESTARTS),
    ]
  },
})

/** kubectl 1.24 and earlier request this version when pruning. */
const CronJobBeta = withVersion(CronJob, 'v1beta1')

const RESTARTS = ['OnFailure', 'Never']

function completeJob(object: ApiObject, previous: ApiObject | undefined): void {
  const spec = recordAt(object, 'spec')
  object.status ??= {}
  if (spec === undefined) return
  if (spec.completions === undefined && spec.parallelism === undefined) setDefaults(spec, { completions: 1 })
  setDefaults(spec, {
    parallelism: 1,
    backoffLimit: spec.backoffLimitPerIndex === undefined ? 6 : 2 ** 31 - 1,
    completionMode: 'NonIndexed',
    suspend: false,
    podReplacementPolicy: spec.podFailurePolicy === undefined ? 'TerminatingOrFailed' : 'Failed',
  })
  if (spec.manualSelector !== true) setJobSelector(object, spec, recordAt(previous, 'spec'))
  applyTemplateDefaults(spec)
}

/** Selects pods by the Job's UID, so that two Jobs never count each other's pods. */
function setJobSelector({ metadata }: ApiObject, spec: Json, previous: Json | undefined): void {
  const template = recordAt(spec, 'template')
  if (template === undefined) return
  const uid = previous ? uidIn(previous) : metadata.uid
  if (uid === undefined) return
  const own = {
    'batch.kubernetes.io/controller-uid': uid,
    'batch.kubernetes.io/job-name': metadata.name,
    'controller-uid': uid,
    'job-name': metadata.name,
  }
  const meta = recordAt(template, 'metadata') ?? {}
  template.metadata = { ...meta, labels: { ...recordAt(meta, 'labels'), ...own } }
  spec.selector ??= { matchLabels: { 'batch.kubernetes.io/controller-uid': uid } }
}

function uidIn(spec: Json): string | undefined {
  const uid = recordAt(recordAt(spec, 'selector'), 'matchLabels')?.['batch.kubernetes.io/controller-uid']
  return typeof uid === 'string' ? uid : undefined
}

/** The immutable fields of a Job. */
const FIXED = [
  'completions',
  'selector',
  'template',
  'completionMode',
  'podFailurePolicy',
  'successPolicy',
  'backoffLimitPerIndex',
  'managedBy',
]

/** While a Job is suspended and has never started, a queue manager may choose the metadata and placement of its pods. */
function fixedPart(spec: Json, field: string, previous: ApiObject | undefined): unknown {
  const isQueued = recordAt(previous, 'spec')?.suspend === true && !recordAt(previous, 'status')?.startTime
  if (field !== 'template' || !isQueued) return spec[field]
  const { tolerations: _tolerations, ...pod } = recordAt(spec.template, 'spec') ?? {}
  // Other labels might not match a selector that the user wrote.
  return [
    withoutPlacement(pod),
    spec.manualSelector ? recordAt(recordAt(spec.template, 'metadata'), 'labels') : undefined,
  ]
}

function checkJob(object: ApiObject, previous: ApiObject | undefined): Violation[] {
  const spec = recordAt(object, 'spec') ?? {}
  const before = recordAt(previous, 'spec')
  const violations = notNegative(spec, ['parallelism', 'completions', 'backoffLimit', 'ttlSecondsAfterFinished'])
  // A Compose service is scaled without restarting its containers.
  const isScalable = previous !== undefined && isComposeObject(previous) && spec.completionMode !== 'Indexed'
  const fixed = FIXED.filter((field) => !isScalable || field !== 'completions')
  for (const field of before ? fixed : [])
    if (!isDeepStrictEqual(fixedPart(before ?? {}, field, previous), fixedPart(spec, field, previous)))
      violations.push({ path: ['spec', field], message: 'field is immutable' })
  if (spec.completionMode === 'Indexed' && spec.completions === undefined)
    violations.push(required('spec', 'completions'))
  return [
    ...violations,
    ...oneOf(['spec', 'completionMode'], spec.completionMode, ['Indexed', 'NonIndexed']),
    ...checkTemplate(recordAt(spec, 'template'), ['spec', 'template'], RESTARTS),
  ]
}

function notNegative(spec: Json, fields: readonly string[]): Violation[] {
  return fields
    .filter((field) => Number(spec[field] ?? 0) < 0)
    .map((field) => ({ path: ['spec', field], message: 'must be greater than or equal to 0' }))
}

function jobStatus(object: ApiObject): string {
  const conditions = recordsAt(recordAt(object, 'status'), 'conditions')
  const holds = (type: string) => conditions.some((one) => one.type === type && one.status === 'True')
  const ended = ['Complete', 'Failed', 'Suspended', 'FailureTarget', 'SuccessCriteriaMet'].find(holds)
  return ended ?? (object.metadata.deletionTimestamp ? 'Terminating' : 'Running')
}

function completions(object: ApiObject): string {
  const { completions: needed, parallelism } = recordAt(object, 'spec') ?? {}
  const succeeded = Number(recordAt(object, 'status')?.succeeded ?? 0)
  if (needed !== undefined) return `${succeeded}/${Number(needed)}`
  return Number(parallelism ?? 0) > 1 ? `${succeeded}/1 of ${Number(parallelism)}` : `${succeeded}/1`
}

function duration(object: ApiObject, now: Date): string {
  const { startTime, completionTime } = recordAt(object, 'status') ?? {}
  if (typeof startTime !== 'string') return ''
  return age(startTime, typeof completionTime === 'string' ? new Date(completionTime) : now) ?? ''
}

function specColumn(name: string, field: string, otherwise: string): Column {
  const cell = (object: ApiObject) => {
    const spec = object.spec
    const value = isRecord(spec) ? spec[field] : undefined
    return value === true ? 'True' : value === false || value === undefined ? otherwise : String(value)
  }
  return { name, type: 'string', jsonPath: `.spec.${field}`, description: `Value of spec.${field}.`, cell }
}

export type Job = ObjectOf<typeof Job>
export type CronJob = ObjectOf<typeof CronJob>

export const BATCH: readonly Kind[] = [Job, CronJob, CronJobBeta]

/** Leaves room for the hyphen and ten digits in the names of its Jobs. */
const MAX_NAME = 52

function checkName(name: string): Violation[] {
  return name.length <= MAX_NAME
    ? []
    : [{ path: ['metadata', 'name'], message: `must be no more than ${MAX_NAME} characters` }]
}

/** Accepts five cron fields or a descriptor such as `@daily`. */
function checkSchedule({ schedule, timeZone }: Json, previous: Json | undefined): Violation[] {
  const path = ['spec', 'schedule']
  if (!schedule) return [{ path, message: '', reason: 'FieldValueRequired' }]
  const parsed = parseSchedule(String(schedule))
  const violations = typeof parsed === 'string' ? [{ path, message: parsed }] : []
  // Ratcheted, so that a stored CronJob stays updatable.
  if (timeZone === undefined || timeZone === previous?.timeZone || isTimeZone(String(timeZone))) return violations
  return [...violations, { path: ['spec', 'timeZone'], message: `unknown time zone ${timeZone}` }]
}
