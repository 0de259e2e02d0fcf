/** API discovery, and resolution of command-line arguments to resource types. */

import type { DNSName } from '../../crds/dns/dns-name.ts'
import type * as kinds from '../../crds/index.ts'
import type { ApiObject, ObjectOf } from '../../crds/kind/kind.ts'
import type { HorizontalPodAutoscaler } from '../../crds/kubernetes/autoscaling.ts'
import type { Ingress, IngressClass } from '../../crds/kubernetes/network.ts'
import type { RuntimeClass } from '../../crds/kubernetes/quota.ts'
import type { NotificationReceiver } from '../../crds/notification/receiver.ts'
import type { Requests } from './transport.ts'

/** `T` is the type of the resource's objects. */
export interface ResourceType<T extends ApiObject = ApiObject> {
  /** '' is the core group. */
  readonly group: string
  readonly version: string
  /** Every version in which it is served, the preferred one first. */
  readonly versions: readonly string[]
  readonly kind: string
  readonly plural: string
  readonly singular: string
  readonly shortNames: readonly string[]
  readonly categories: readonly string[]
  readonly namespaced: boolean
  /** Never set: it only carries the type. */
  readonly objectType?: T
}

/** The type of a resource's objects, or their union for a union of resources. */
export type ObjectOfType<R extends ResourceType> = NonNullable<R['objectType']>

interface GroupDiscovery {
  readonly metadata?: { readonly name?: string }
  readonly versions?: readonly {
    readonly version: string
    readonly resources?: readonly {
      readonly resource: string
      readonly responseKind: { readonly kind: string }
      readonly scope: string
      readonly singularResource?: string
      readonly shortNames?: readonly string[]
      readonly categories?: readonly string[]
      readonly verbs?: readonly string[]
    }[]
  }[]
}

const ACCEPT = 'application/json;g=apidiscovery.k8s.io;v=v2;as=APIGroupDiscoveryList,application/json'

/** In the server's order, the core group first; each resource once, in its preferred version. */
export async function discover(
  api: Requests,
  options: { signal?: AbortSignal; timeoutMs?: number } = {},
): Promise<ResourceType[]> {
  const read = (path: string) => api.request('GET', path, { accept: ACCEPT, ...options })
  // In sequence, because opening a second connection takes longer than a request.
  const answers = [await read('/api'), await read('/apis')]
  return answers.flatMap(({ value }) => ((value as { items?: GroupDiscovery[] }).items ?? []).flatMap(typesOf))
}

export function typesOf({ metadata, versions = [] }: GroupDiscovery): ResourceType[] {
  const seen = new Map<string, string[]>()
  const types: ResourceType[] = []
  for (const { version, resources = [] } of versions) {
    for (const each of resources) {
      if (each.verbs?.includes('list') === false) continue
      const served = seen.get(each.resource)
      served?.push(version)
      if (served) continue
      const versions = [version]
      seen.set(each.resource, versions)
      types.push({
        group: metadata?.name ?? '',
        version,
        versions,
        kind: each.responseKind.kind,
        plural: each.resource,
        singular: each.singularResource || each.responseKind.kind.toLowerCase(),
        shortNames: each.shortNames ?? [],
        categories: each.categories ?? [],
        namespaced: each.scope === 'Namespaced',
      })
    }
  }
  return types
}

/**
 * Resolves a plural, singular, kind, short name or category, ignoring case and with an optional `.group`. Throws with
 * the list of known types.
 */
export function resolveTypes(types: readonly ResourceType[], word: string): ResourceType[] {
  const wanted = word.toLowerCase()
  for (const type of types) {
    if (namesOf(type).includes(wanted)) return [type]
    const version = type.versions.find((each) => versionedNamesOf(type, each).includes(wanted))
    if (version !== undefined) return [{ ...type, version }]
  }
  const members = types.filter((type) => type.categories.includes(wanted))
  if (members.length > 0) return members
  const known = [...new Set(types.map(({ plural }) => plural))].toSorted().join(', ')
  throw new Error(`the server has no kind "${word}"; available: ${known}`)
}

function namesOf({ group, kind, plural, singular, shortNames }: ResourceType): string[] {
  const names = [plural, singular, kind.toLowerCase()]
  return [...names, ...(group === '' ? [] : names.map((name) => `${name}.${group}`)), ...shortNames]
}

/** `widgets.v1beta1.example.org` */
function versionedNamesOf({ group, kind, plural, singular }: ResourceType, version: string): string[] {
  return group === '' ? [] : [plural, singular, kind.toLowerCase()].map((name) => `${name}.${version}.${group}`)
}

/** Throws if the server does not serve the kind in this version. */
export function typeOfObject(types: readonly ResourceType[], apiVersion: string, kind: string): ResourceType {
  for (const type of types)
    for (const version of type.kind === kind ? type.versions : [])
      if (apiVersionOf({ ...type, version }) === apiVersion) return { ...type, version }
  const same = types.find((type) => type.kind === kind)
  const hint = same ? `; "${kind}" is in ${apiVersionOf(same)}` : ''
  throw new Error(`the server has no kind "${kind}" in version "${apiVersion}"${hint}`)
}

export function apiVersionOf({ group, version }: Pick<ResourceType, 'group' | 'version'>): string {
  return group === '' ? version : `${group}/${version}`
}

/** Narrows an object whose kind is only known at run time. */
export function isOfType<R extends ResourceType>(object: ApiObject, type: R): object is ObjectOfType<R> {
  return object.kind === type.kind && object.apiVersion === apiVersionOf(type)
}

/** `unit.flotilla.dev/web.service`, as kubectl names objects in its answers. */
export function qualifiedName({ group, singular }: ResourceType, name: string): string {
  return `${group === '' ? singular : `${singular}.${group}`}/${name}`
}

/** Without a namespace, the path covers all namespaces. */
export function collectionPath(type: ResourceType, namespace?: string): string {
  const root = type.group === '' ? `/api/${type.version}` : `/apis/${type.group}/${type.version}`
  const inside = type.namespaced && namespace !== undefined ? `/namespaces/${encodeURIComponent(namespace)}` : ''
  return `${root}${inside}/${type.plural}`
}

export function objectPath(type: ResourceType, name: string, namespace?: string): string {
  return `${collectionPath(type, namespace)}/${encodeURIComponent(name)}`
}

function builtIn<T extends ApiObject>(
  group: string,
  kind: string,
  plural: string,
  ...shortNames: string[]
): ResourceType<T> {
  const names = { kind, plural, singular: kind.toLowerCase(), shortNames, categories: [] }
  return { group, version: 'v1', versions: ['v1'], ...names, namespaced: true }
}

function clusterScoped<T extends ApiObject>(type: ResourceType<T>): ResourceType<T> {
  return { ...type, namespaced: false }
}

export const UNITS = clusterScoped(builtIn<kinds.Unit>('flotilla.dev', 'Unit', 'units', 'un'))
export const MACHINES = clusterScoped(builtIn<kinds.Machine>('flotilla.dev', 'Machine', 'machines', 'ma'))
export const SUBNETS = clusterScoped(builtIn<kinds.Subnet>('flotilla.dev', 'Subnet', 'subnets'))
export const UPDATE_POLICIES = clusterScoped(
  builtIn<kinds.UpdatePolicy>('flotilla.dev', 'UpdatePolicy', 'updatepolicies'),
)
export const UPGRADES = clusterScoped(builtIn<kinds.Upgrade>('flotilla.dev', 'Upgrade', 'upgrades'))
export const LOADED_IMAGES = clusterScoped(builtIn<kinds.LoadedImage>('flotilla.dev', 'LoadedImage', 'loadedimages'))
export const NAMESPACES = clusterScoped(builtIn<kinds.Namespace>('', 'Namespace', 'namespaces', 'ns'))
export const VOLUMES = clusterScoped(builtIn<kinds.PersistentVolume>('', 'PersistentVolume', 'persistentvolumes', 'pv'))
export const CLAIMS = builtIn<kinds.PersistentVolumeClaim>('', 'PersistentVolumeClaim', 'persistentvolumeclaims', 'pvc')
export const VOLUME_BACKUPS = builtIn<kinds.VolumeBackup>('flotilla.dev', 'VolumeBackup', 'volumebackups')
export const ROLLOUTS = builtIn<kinds.Rollout>('flotilla.dev', 'Rollout', 'rollouts')
export const RESTORE_TESTS = builtIn<kinds.RestoreTest>('flotilla.dev', 'RestoreTest', 'restoretests')
export const BACKUP_POLICIES = clusterScoped(
  builtIn<kinds.BackupPolicy>('flotilla.dev', 'BackupPolicy', 'backuppolicies'),
)
export const BACKUP_REPOSITORIES = clusterScoped(
  builtIn<kinds.BackupRepository>('flotilla.dev', 'BackupRepository', 'backuprepositories'),
)
export const RECEIVERS = clusterScoped(
  builtIn<NotificationReceiver>('flotilla.dev', 'NotificationReceiver', 'notificationreceivers'),
)
export const DNS_NAMES = clusterScoped(builtIn<DNSName>('flotilla.dev', 'DNSName', 'dnsnames'))
export const PODS = builtIn<kinds.Pod>('', 'Pod', 'pods', 'po')
export const TRANSFERS = builtIn<kinds.VolumeTransfer>('flotilla.dev', 'VolumeTransfer', 'volumetransfers')
export const DATA_COPIES = builtIn<kinds.DataCopy>('flotilla.dev', 'DataCopy', 'datacopies')
export const SERVICES = builtIn<kinds.Service>('', 'Service', 'services', 'svc')
export const CONFIG_MAPS = builtIn<kinds.ConfigMap>('', 'ConfigMap', 'configmaps', 'cm')
export const SECRETS = builtIn<kinds.Secret>('', 'Secret', 'secrets')
export const EVENTS = builtIn<kinds.Event>('', 'Event', 'events')
export const ENDPOINTS = builtIn<kinds.Endpoints>('', 'Endpoints', 'endpoints', 'ep')
export const ENDPOINT_SLICES = builtIn<kinds.EndpointSlice>('discovery.k8s.io', 'EndpointSlice', 'endpointslices')
export const NETWORK_POLICIES = builtIn<kinds.NetworkPolicy>('networking.k8s.io', 'NetworkPolicy', 'networkpolicies')
export const INGRESSES = builtIn<ObjectOf<typeof Ingress>>('networking.k8s.io', 'Ingress', 'ingresses', 'ing')
export const INGRESS_CLASSES = clusterScoped(
  builtIn<ObjectOf<typeof IngressClass>>('networking.k8s.io', 'IngressClass', 'ingressclasses'),
)
export const DEPLOYMENTS = builtIn<kinds.Deployment>('apps', 'Deployment', 'deployments', 'deploy')
export const REPLICA_SETS = builtIn<kinds.ReplicaSet>('apps', 'ReplicaSet', 'replicasets', 'rs')
export const STATEFUL_SETS = builtIn<kinds.StatefulSet>('apps', 'StatefulSet', 'statefulsets', 'sts')
export const DAEMON_SETS = builtIn<kinds.DaemonSet>('apps', 'DaemonSet', 'daemonsets', 'ds')
export const JOBS = builtIn<kinds.Job>('batch', 'Job', 'jobs')
export const LEASES = builtIn<kinds.Lease>('coordination.k8s.io', 'Lease', 'leases')
export const CRON_JOBS = builtIn<kinds.CronJob>('batch', 'CronJob', 'cronjobs', 'cj')
export const ROLES = builtIn<kinds.Role>('rbac.authorization.k8s.io', 'Role', 'roles')
export const ROLE_BINDINGS = builtIn<kinds.RoleBinding>('rbac.authorization.k8s.io', 'RoleBinding', 'rolebindings')
export const CLUSTER_ROLES = clusterScoped(
  builtIn<kinds.ClusterRole>('rbac.authorization.k8s.io', 'ClusterRole', 'clusterroles'),
)
export const CLUSTER_ROLE_BINDINGS = clusterScoped(
  builtIn<kinds.ClusterRoleBinding>('rbac.authorization.k8s.io', 'ClusterRoleBinding', 'clusterrolebindings'),
)
export const STORAGE_CLASSES = clusterScoped(
  builtIn<kinds.StorageClass>('storage.k8s.io', 'StorageClass', 'storageclasses', 'sc'),
)
export const RUNTIME_CLASSES = clusterScoped(
  builtIn<ObjectOf<typeof RuntimeClass>>('node.k8s.io', 'RuntimeClass', 'runtimeclasses'),
)
export const DISRUPTION_BUDGETS = builtIn<kinds.PodDisruptionBudget>(
  'policy',
  'PodDisruptionBudget',
  'poddisruptionbudgets',
  'pdb',
)
/** In the version that has all their fields. */
export const AUTOSCALERS: ResourceType<HorizontalPodAutoscaler> = {
  ...builtIn<HorizontalPodAutoscaler>('autoscaling', 'HorizontalPodAutoscaler', 'horizontalpodautoscalers', 'hpa'),
  version: 'v2',
  versions: ['v2'],
}

/** The kinds that own pods. */
export const WORKLOAD_TYPES = [DEPLOYMENTS, REPLICA_SETS, STATEFUL_SETS, DAEMON_SETS, JOBS, CRON_JOBS] as const

const KNOWN_TYPES: readonly ResourceType[] = [
  UNITS,
  MACHINES,
  PODS,
  ...WORKLOAD_TYPES,
  SERVICES,
  INGRESSES,
  CLAIMS,
  VOLUMES,
  UPDATE_POLICIES,
  UPGRADES,
]

/** Resolves the name of a machine, workload, Service, Ingress, volume or rollout type without discovery. */
export function knownType(word: string): ResourceType | undefined {
  return KNOWN_TYPES.find((type) => namesOf(type).includes(word.toLowerCase()))
}

export interface Target {
  readonly type: ResourceType
  /** Absent for all objects of the type. */
  readonly name?: string
}

const MIXED = 'use either KIND NAME… or KIND/NAME…, not both'

/**
 * Argument forms: `units`, `unit a b`, `unit/a machine/m1`, `units,machines`. Throws on invalid arguments or an unknown
 * kind.
 */
export function parseTargets(types: readonly ResourceType[], words: readonly string[]): Target[] {
  const [first = '', ...rest] = words
  if (words.some((word) => word.includes('/'))) return words.map((word) => pairOf(types, word))
  const kinds = first.split(',').filter((word) => word !== '')
  if (kinds.length === 0) throw new Error('specify a kind, for example "units"')
  const found = kinds.flatMap((word) => resolveTypes(types, word))
  if (rest.length === 0) return found.map((type) => ({ type }))
  if (found.length > 1) throw new Error(`names require a single kind, but "${first}" matches ${found.length}`)
  return found.flatMap((type) => rest.map((name) => ({ type, name })))
}

/** Like `parseTargets`, with the server's types. The most common kinds need no discovery. */
export async function resolveTargets(api: Requests, words: readonly string[], signal: AbortSignal): Promise<Target[]> {
  try {
    return parseTargets([...KNOWN_TYPES, NAMESPACES, CONFIG_MAPS, SECRETS, EVENTS], words)
  } catch {
    // Invalid arguments fail again.
    return parseTargets(await discover(api, { signal }), words)
  }
}

function pairOf(types: readonly ResourceType[], word: string): Target {
  const at = word.indexOf('/')
  const [kind, name] = [word.slice(0, at), word.slice(at + 1)]
  if (at < 1 || name === '' || name.includes('/')) throw new Error(`"${word}": ${MIXED}`)
  const [type, ...others] = resolveTypes(types, kind)
  if (type === undefined || others.length > 0) throw new Error(`"${kind}" is more than one kind`)
  return { type, name }
}
