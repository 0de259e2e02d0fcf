/**
 * The messages of `kubectl create deployment`, `job`, `cronjob`, `ingress`, `quota`, `priorityclass` and `kubectl
 * autoscale`. Unsupported fields from other Go clients are rejected, never dropped.
 */
import {
  bool,
  type Field,
  inline,
  integer,
  list,
  type Message,
  nested,
  optionalBool,
  optionalInteger,
  optionalIntOrString,
  optionalNested,
  optionalText,
  rejectUnknownFields,
  text,
  texts,
} from './message.ts'
import { LabelSelector, ObjectMeta, object } from './objects.ts'
import { PodTemplate, quantities } from './pod.ts'

const ignored: Field = () => {}

export const Deployment = object({
  2: nested('spec', {
    ...rejectUnknownFields,
    1: optionalInteger('replicas'),
    2: optionalNested('selector', LabelSelector),
    3: nested('template', PodTemplate),
    4: nested('strategy', {
      1: text('type'),
      2: optionalNested('rollingUpdate', {
        1: optionalIntOrString('maxUnavailable'),
        2: optionalIntOrString('maxSurge'),
      }),
    }),
    5: integer('minReadySeconds'),
    6: optionalInteger('revisionHistoryLimit'),
    7: bool('paused'),
    9: optionalInteger('progressDeadlineSeconds'),
  }),
  3: ignored,
})

const JobSpec: Message = {
  ...rejectUnknownFields,
  1: optionalInteger('parallelism'),
  2: optionalInteger('completions'),
  3: optionalInteger('activeDeadlineSeconds'),
  4: optionalNested('selector', LabelSelector),
  5: optionalBool('manualSelector'),
  6: nested('template', PodTemplate),
  7: optionalInteger('backoffLimit'),
  8: optionalInteger('ttlSecondsAfterFinished'),
  9: optionalText('completionMode'),
  10: optionalBool('suspend'),
  14: optionalText('podReplacementPolicy'),
}

export const Job = object({ 2: nested('spec', JobSpec), 3: ignored })
export const CronJob = object({
  2: nested('spec', {
    1: text('schedule'),
    2: optionalInteger('startingDeadlineSeconds'),
    3: text('concurrencyPolicy'),
    4: optionalBool('suspend'),
    5: nested('jobTemplate', { 1: nested('metadata', ObjectMeta), 2: nested('spec', JobSpec) }),
    6: optionalInteger('successfulJobsHistoryLimit'),
    7: optionalInteger('failedJobsHistoryLimit'),
    8: optionalText('timeZone'),
  }),
  3: ignored,
})

const Backend: Message = {
  3: optionalNested('resource', { 1: optionalText('apiGroup'), 2: text('kind'), 3: text('name') }),
  4: optionalNested('service', { 1: text('name'), 2: nested('port', { 1: text('name'), 2: integer('number') }) }),
}
const Path: Message = { 1: text('path'), 2: nested('backend', Backend), 3: optionalText('pathType') }

export const Ingress = object({
  2: nested('spec', {
    1: optionalNested('defaultBackend', Backend),
    2: list('tls', { 1: texts('hosts'), 2: text('secretName') }),
    3: list('rules', { 1: text('host'), 2: inline({ 1: optionalNested('http', { 1: list('paths', Path) }) }) }),
    4: optionalText('ingressClassName'),
  }),
  3: ignored,
})

export const ResourceQuota = object({
  2: nested('spec', { ...rejectUnknownFields, 1: quantities('hard'), 2: texts('scopes') }),
  3: ignored,
})

export const PriorityClass = object({
  2: integer('value'),
  3: bool('globalDefault'),
  4: text('description'),
  5: optionalText('preemptionPolicy'),
})

export const HorizontalPodAutoscaler = object({
  2: nested('spec', {
    1: nested('scaleTargetRef', { 1: text('kind'), 2: text('name'), 3: text('apiVersion') }),
    2: optionalInteger('minReplicas'),
    3: integer('maxReplicas'),
    4: optionalInteger('targetCPUUtilizationPercentage'),
  }),
  3: ignored,
})
