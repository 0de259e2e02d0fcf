/** Stored objects of a running fleet, with their statuses, for simulations that need no server. */
import type { StoreView } from '../../../api-server/dry-run/predictor.ts'
import { type BackupSource, parseSourceKey } from '../../../crds/backup/volume-backup.ts'
import type { ApiObject, Kind } from '../../../crds/kind/kind.ts'
import { type CopyStatus, DataCopy } from '../../../crds/machine/data-copy.ts'
import { machine, unit } from './objects.ts'

type Fields = Record<string, unknown>

export function host(name: string, labels = {}, { cpu = '4', spec = {}, ready = 'True' as 'True' | 'Unknown' } = {}) {
  const { status, ...rest } = machine(name, { ready, spec })
  const addresses = [{ type: 'InternalIP', address: `192.0.2.${name.slice(1)}` }]
  return { ...rest, metadata: { name, labels }, status: { ...status, addresses, allocatable: { cpu, pods: '110' } } }
}

export function runningUnit(name: string, machineName: string, spec = {}, metadata = {}, status = {}) {
  const conditions = [{ type: 'Active', status: 'True', reason: 'Running', message: '', lastTransitionTime: '' }]
  return unit(name, {
    spec: { machineName, ...spec },
    metadata,
    status: { machineName, conditions, ...status } as never,
  })
}

export const ownedBy = (apiVersion: string, kind: string, name: string) => ({
  ownerReferences: [{ apiVersion, kind, name, uid: name, controller: true }],
})

export const inDefault = (apiVersion: string, kind: string, name: string, fields: Fields, metadata: Fields = {}) => ({
  apiVersion,
  kind,
  metadata: { name, namespace: 'default', uid: name, ...metadata },
  ...fields,
})

/** `cpu` and `container` apply to the pod's only container. */
export function runningPod(name: string, nodeName: string, { cpu, container, ...spec }: Fields = {}, metadata = {}) {
  const containers = [{ name: 'app', resources: { requests: cpu ? { cpu } : {} }, ...(container as Fields) }]
  const status = { phase: 'Running', conditions: [{ type: 'Ready', status: 'True' }] }
  return inDefault('v1', 'Pod', name, { spec: { nodeName, containers, ...spec }, status }, metadata)
}

/** A controller and its pods, `NAME-0` on the first machine and so on. */
export function replicated(kind: string, name: string, machines: string[], pod: Fields = {}, spec: Fields = {}) {
  const apiVersion = kind === 'Job' ? 'batch/v1' : 'apps/v1'
  const finalizers = kind === 'Job' ? ['batch.kubernetes.io/job-tracking'] : []
  const metadata = { labels: { app: name }, finalizers, ...ownedBy(apiVersion, kind, name) }
  const size = kind === 'Job' ? { parallelism: machines.length } : { replicas: machines.length }
  return [
    inDefault(apiVersion, kind, name, { spec: { ...size, template: { spec: pod }, ...spec } }),
    ...machines.map((each, at) => runningPod(`${name}-${at}`, each, pod, metadata)),
  ]
}

export const budget = (app: string, spec: Fields) =>
  inDefault('policy/v1', 'PodDisruptionBudget', app, { spec: { selector: { matchLabels: { app } }, ...spec } })

export const spreadOver = (topologyKey: string, app: string, whenUnsatisfiable = 'DoNotSchedule') => ({
  topologySpreadConstraints: [{ topologyKey, maxSkew: 1, whenUnsatisfiable, labelSelector: { matchLabels: { app } } }],
})

export function apartFrom(app: string, topologyKey = 'kubernetes.io/hostname') {
  const terms = [{ topologyKey, labelSelector: { matchLabels: { app } } }]
  return { affinity: { podAntiAffinity: { requiredDuringSchedulingIgnoredDuringExecution: terms } } }
}

export const ofKind = (objects: readonly object[], { kind }: Pick<Kind, 'kind'>) =>
  (objects as ApiObject[]).filter((object) => object.kind === kind)

export const storeOf = (objects: readonly object[]): StoreView => ({
  list: (kind) => ofKind(objects, kind) as never,
  find: () => undefined,
  read: (stored) => stored as never,
})

/** The record of a copy, which is current by default. `ownerKey` is `unit/NAME` or `pvc/NAMESPACE/NAME`. */
export function copyOn(machineName: string, ownerKey: string, status: CopyStatus = {}): DataCopy {
  const owner = parseSourceKey(ownerKey) as BackupSource
  return {
    apiVersion: DataCopy.apiVersion,
    kind: DataCopy.kind,
    metadata: { name: `${owner.name}-${machineName}`, namespace: owner.namespace },
    spec: { owner, machineName },
    status: { role: 'Current', state: 'Present', generation: 2, ...status },
  }
}
