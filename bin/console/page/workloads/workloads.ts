/** API paths, state and pod selectors of the workload kinds. */
import type { Selector } from '../../../../crds/kind/label-selector.ts'
import type { State } from '../format/states.ts'

export interface WorkloadKind {
  /** `Deployment` */
  readonly kind: string
  readonly group: string
  /** `deployments` */
  readonly resource: string
  readonly isScalable: boolean
  /** Supports a rolling restart. */
  readonly isRestartable: boolean
}

const apps = { group: 'apps', isScalable: true, isRestartable: true }
const KINDS: readonly WorkloadKind[] = [
  { ...apps, kind: 'Deployment', resource: 'deployments' },
  { ...apps, kind: 'StatefulSet', resource: 'statefulsets' },
  { ...apps, kind: 'DaemonSet', resource: 'daemonsets', isScalable: false },
  { ...apps, kind: 'ReplicaSet', resource: 'replicasets', isRestartable: false },
  { kind: 'Job', group: 'batch', resource: 'jobs', isScalable: false, isRestartable: false },
]

export function workloadKind(name: string): WorkloadKind | undefined {
  return KINDS.find(({ kind }) => kind.toLowerCase() === name.toLowerCase())
}

export function collectionOf({ group, resource }: WorkloadKind, namespace: string): string {
  return `/apis/${group}/v1/namespaces/${encodeURIComponent(namespace)}/${resource}`
}

export interface Workload {
  readonly apiVersion: string
  readonly kind: string
  readonly metadata: {
    readonly name: string
    readonly namespace?: string
    readonly uid?: string
    readonly ownerReferences?: readonly Owner[]
  }
  readonly spec: { readonly replicas?: number; readonly selector?: Selector; readonly completions?: number }
  readonly status?: WorkloadStatus
}

interface Owner {
  readonly kind: string
  readonly name: string
  readonly controller?: boolean | undefined
}

interface WorkloadStatus {
  readonly readyReplicas?: number
  readonly updatedReplicas?: number
  readonly numberReady?: number
  readonly desiredNumberScheduled?: number
  readonly succeeded?: number
  readonly failed?: number
  readonly conditions?: readonly {
    readonly type: string
    readonly status: string
    readonly reason?: string
    readonly message?: string
  }[]
}

export function workloadState({ kind, spec, status = {} }: Workload): State {
  if (kind === 'Job') return jobState(spec.completions ?? 1, status)
  const [ready, wanted] = [
    status.readyReplicas ?? status.numberReady ?? 0,
    status.desiredNumberScheduled ?? spec.replicas ?? (kind === 'DaemonSet' ? 0 : 1),
  ]
  const word = `${ready} of ${wanted} ready`
  if (ready >= wanted) return { word, tone: wanted === 0 ? 'quiet' : 'well' }
  return { word, tone: ready === 0 ? 'broken' : 'warning' }
}

function jobState(completions: number, { succeeded = 0, conditions = [] }: WorkloadStatus): State {
  const has = (type: string) => conditions.some((condition) => condition.type === type && condition.status === 'True')
  const word = `${succeeded} of ${completions} done`
  if (has('Failed')) return { word: `failed, ${word}`, tone: 'broken' }
  return { word, tone: has('Complete') ? 'quiet' : 'working' }
}

export function problemConditions({ status }: Workload): readonly string[] {
  return (status?.conditions ?? [])
    .filter(({ type, status: holds }) => holds === (BAD_WHEN_TRUE.has(type) ? 'True' : 'False'))
    .map(({ type, reason = '', message = '' }) => [type, reason, message].filter((part) => part !== '').join(': '))
}

const BAD_WHEN_TRUE: ReadonlySet<string> = new Set(['ReplicaFailure', 'Failed', 'Suspended', 'FailureTarget'])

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
