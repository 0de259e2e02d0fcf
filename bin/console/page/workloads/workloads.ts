/** The rollout progress and pod selectors of the workload kinds. Whether a workload has failed is up to the diagnosis. */
import type { ApiObject } from '../../../../crds/kind/kind.ts'
import type { Selector } from '../../../../crds/kind/label-selector.ts'
import type { State } from '../format/states.ts'

interface Template {
  readonly metadata?: { readonly labels?: Readonly<Record<string, string>> }
  readonly spec?: { readonly containers?: readonly { readonly image?: string }[] }
}

export interface Workload extends Pick<ApiObject, 'apiVersion' | 'kind' | 'metadata'> {
  readonly spec: {
    readonly replicas?: number
    readonly selector?: Selector
    readonly completions?: number
    readonly podManagementPolicy?: string
    readonly paused?: boolean
    readonly suspend?: boolean
    readonly schedule?: string
    readonly timeZone?: string
    readonly strategy?: { readonly type?: string }
    readonly updateStrategy?: { readonly type?: string; readonly rollingUpdate?: { readonly partition?: number } }
    readonly persistentVolumeClaimRetentionPolicy?: { readonly whenDeleted?: string; readonly whenScaled?: string }
    readonly template?: Template
    readonly jobTemplate?: { readonly spec?: { readonly template?: Template } }
  }
  readonly status?: {
    readonly replicas?: number
    readonly readyReplicas?: number
    readonly updatedReplicas?: number
    readonly numberReady?: number
    readonly desiredNumberScheduled?: number
    readonly currentNumberScheduled?: number
    readonly updatedNumberScheduled?: number
    readonly succeeded?: number
    /** A count for a Job, and a list of Jobs for a CronJob. */
    readonly active?: number | readonly unknown[]
    readonly lastScheduleTime?: string
    readonly lastSuccessfulTime?: string
    readonly conditions?: readonly { readonly type: string; readonly status: string }[]
  }
}

export interface Progress {
  readonly state: State
  /** `2 of 3 ready` */
  readonly text: string
  /** Undefined for a CronJob. */
  readonly percent?: number
}

export interface PodCounts {
  readonly desired: number
  readonly ready: number
  /** Pods with the current template. */
  readonly updated: number
  /** Pods with an earlier template. */
  readonly outdated: number
}

export function podCounts({ kind, spec, status = {} }: Workload): PodCounts {
  const total = status.currentNumberScheduled ?? status.replicas ?? 0
  const updated = kind === 'ReplicaSet' ? total : (status.updatedNumberScheduled ?? status.updatedReplicas ?? 0)
  return {
    desired: kind === 'DaemonSet' ? (status.desiredNumberScheduled ?? 0) : (spec.replicas ?? 1),
    ready: status.readyReplicas ?? status.numberReady ?? 0,
    updated,
    outdated: Math.max(0, total - updated),
  }
}

export function percentOf(some: number, all: number): number {
  return all === 0 ? 0 : Math.min(100, Math.round((100 * some) / all))
}

export function progressOf(workload: Workload): Progress {
  const { kind, spec } = workload
  if (kind === 'Job') return jobProgress(workload)
  if (kind === 'CronJob') return { state: cronJobState(workload), text: spec.schedule ?? '' }
  const { desired, ready, updated, outdated } = podCounts(workload)
  const { type, rollingUpdate } = spec.updateStrategy ?? {}
  // These strategies leave some pods on the earlier template on purpose.
  const isRolling = type !== 'OnDelete' && outdated > (rollingUpdate?.partition ?? 0)
  const readiness = { text: `${ready} of ${desired} ready`, percent: percentOf(ready, desired) }
  const rollout = { text: `${updated} of ${desired} updated`, percent: percentOf(updated, desired) }
  if (spec.paused) return { state: { label: 'paused', tone: 'warning' }, ...(isRolling ? rollout : readiness) }
  if (desired === 0) return { state: { label: 'stopped', tone: 'quiet' }, ...readiness }
  if (isRolling) return { state: { label: 'updating', tone: 'working' }, ...rollout }
  const state: State = ready >= desired ? { label: 'ready', tone: 'well' } : { label: 'not ready', tone: 'working' }
  return { state, ...readiness }
}

function jobProgress({ spec: { completions = 1, suspend }, status = {} }: Workload): Progress {
  const { succeeded = 0, conditions = [] } = status
  const has = (type: string) => conditions.some((condition) => condition.type === type && condition.status === 'True')
  const counts = { text: `${succeeded} of ${completions} done`, percent: percentOf(succeeded, completions) }
  if (has('Failed')) return { state: FAILED, ...counts }
  if (has('Complete')) return { state: { label: 'done', tone: 'quiet' }, ...counts }
  return { state: suspend ? SUSPENDED : RUNNING, ...counts }
}

export const FAILED: State = { label: 'failed', tone: 'broken' }
const SUSPENDED: State = { label: 'suspended', tone: 'quiet' }
const RUNNING: State = { label: 'running', tone: 'working' }

function cronJobState({ spec, status }: Workload): State {
  if (Array.isArray(status?.active) && status.active.length > 0) return RUNNING
  return spec.suspend ? SUSPENDED : { label: 'scheduled', tone: 'well' }
}

export function podSpecOf({ spec }: Workload): Template['spec'] {
  return (spec.template ?? spec.jobTemplate?.spec?.template)?.spec
}

export function imagesOf(workload: Workload): string {
  return (podSpecOf(workload)?.containers ?? []).map(({ image }) => image).join(', ')
}

/** Formats a `labelSelector` query value. */
export function selectorText({ matchLabels = {}, matchExpressions = [] }: Selector): string {
  const labels = Object.entries(matchLabels).map(([key, value]) => `${key}=${value}`)
  const expressions = matchExpressions.map(({ key, operator, values = [] }) => {
    if (operator === 'Exists') return key
    if (operator === 'DoesNotExist') return `!${key}`
    return `${key} ${operator === 'In' ? 'in' : 'notin'} (${values.join(',')})`
  })
  return [...labels, ...expressions].join(',')
}

/** Without registries and digests. */
export function shortImagesOf(workload: Workload): string {
  const containers = podSpecOf(workload)?.containers ?? []
  return containers.map(({ image = '' }) => image.slice(image.lastIndexOf('/') + 1).split('@')[0]).join(', ')
}
