/**
 * The built-in ClusterRoles and ClusterRoleBindings, with Kubernetes' names and permissions. `admin`, `edit` and `view`
 * are aggregated by label, which is how both custom resources and Flotilla's kinds extend them.
 */

import { isDeepStrictEqual } from 'node:util'
import {
  ANONYMOUS,
  AUTHENTICATED_GROUP,
  ETCD_V2_USER,
  FLEET_V1_USER,
  MASTERS_GROUP,
} from '../../../crds/access/identity.ts'
import {
  type BindingObject,
  covers,
  isAggregated,
  missingRules,
  type PolicyRule,
  RBAC_GROUP,
  type RoleObject,
  type Subject,
} from './policy.ts'

const READ = ['get', 'list', 'watch']
const WRITE = ['create', 'delete', 'deletecollection', 'patch', 'update']
const AGGREGATE_TO = 'rbac.authorization.k8s.io/aggregate-to-'
export const AUTO_UPDATE = 'rbac.authorization.kubernetes.io/autoupdate'

const BUILT_IN = {
  labels: { 'kubernetes.io/bootstrapping': 'rbac-defaults' },
  annotations: { [AUTO_UPDATE]: 'true' },
}

type Level = 'admin' | 'edit' | 'view'

const rule = (verbs: readonly string[], group: string, ...resources: string[]): PolicyRule => ({
  verbs,
  apiGroups: [group],
  resources,
})

const withStatus = (...resources: readonly string[]) => resources.flatMap((one) => [one, `${one}/status`])
const withScale = (...resources: readonly string[]) => resources.flatMap((one) => [one, `${one}/scale`])

const SCALED = ['deployments', 'replicasets', 'statefulsets'] as const
const CLAIMS = ['resourceclaims', 'resourceclaimtemplates'] as const
const POD_CONNECT_RESOURCES = ['pods/attach', 'pods/exec', 'pods/portforward', 'pods/proxy'] as const
/** Resources that moved from `extensions` to `apps`. */
const EXTENSIONS = ['daemonsets', ...withScale('deployments', 'replicasets'), 'replicationcontrollers/scale'] as const

const VIEW: readonly PolicyRule[] = [
  rule(READ, '', 'bindings', 'configmaps', 'endpoints', 'events', 'limitranges', 'pods/log', 'serviceaccounts'),
  rule(READ, '', ...withStatus('namespaces', 'persistentvolumeclaims', 'pods', 'resourcequotas', 'services')),
  rule(READ, '', ...withStatus('replicationcontrollers'), 'replicationcontrollers/scale'),
  rule(READ, 'apps', 'controllerrevisions', ...withStatus('daemonsets', ...SCALED)),
  rule(READ, 'apps', ...SCALED.map((one) => `${one}/scale`)),
  rule(READ, 'autoscaling', ...withStatus('horizontalpodautoscalers')),
  rule(READ, 'batch', ...withStatus('cronjobs', 'jobs')),
  rule(READ, 'discovery.k8s.io', 'endpointslices'),
  rule(READ, 'extensions', ...EXTENSIONS, 'daemonsets/status', 'deployments/status', 'replicasets/status'),
  rule(READ, 'extensions', ...withStatus('ingresses'), 'networkpolicies'),
  rule(READ, 'networking.k8s.io', ...withStatus('ingresses'), 'networkpolicies'),
  rule(READ, 'policy', ...withStatus('poddisruptionbudgets')),
  rule(READ, 'resource.k8s.io', ...CLAIMS, 'resourceclaims/status'),
]

const EDIT: readonly PolicyRule[] = [
  rule(READ, '', ...POD_CONNECT_RESOURCES, 'secrets', 'services/proxy'),
  rule(['impersonate'], '', 'serviceaccounts'),
  rule(['create'], '', 'pods/eviction', 'serviceaccounts/token'),
  rule(WRITE, '', 'pods', ...POD_CONNECT_RESOURCES, 'services', 'services/proxy'),
  rule(WRITE, '', 'configmaps', 'events', 'persistentvolumeclaims', 'secrets', 'serviceaccounts'),
  rule(WRITE, '', ...withScale('replicationcontrollers')),
  rule(WRITE, 'apps', 'daemonsets', 'deployments/rollback', ...withScale(...SCALED)),
  rule(WRITE, 'autoscaling', 'horizontalpodautoscalers'),
  rule(WRITE, 'batch', 'cronjobs', 'jobs'),
  rule(WRITE, 'extensions', ...EXTENSIONS, 'deployments/rollback', 'ingresses', 'networkpolicies'),
  rule(WRITE, 'networking.k8s.io', 'ingresses', 'networkpolicies'),
  rule(WRITE, 'policy', 'poddisruptionbudgets'),
  rule(WRITE, 'resource.k8s.io', ...CLAIMS),
  rule([...READ, ...WRITE], 'coordination.k8s.io', 'leases'),
]

const ADMIN: readonly PolicyRule[] = [
  rule(['create'], 'authorization.k8s.io', 'localsubjectaccessreviews'),
  rule([...READ, ...WRITE], RBAC_GROUP, 'rolebindings', 'roles'),
]

const FLOTILLA = 'flotilla.dev'

/** Writing units gives root on their machines, so `edit` also includes exec and actions. */
const FLEET: Readonly<Record<Level, readonly PolicyRule[]>> = {
  view: [
    rule(READ, FLOTILLA, 'machines', 'machines/status', 'subnets', 'subnets/status', 'units', 'units/status'),
    rule(READ, FLOTILLA, 'units/log', 'units/scale', 'units/status-text', 'updatepolicies', 'updatepolicies/status'),
    rule(READ, FLOTILLA, 'backuppolicies', ...withStatus('backuprepositories', 'volumebackups')),
    rule(READ, FLOTILLA, ...withStatus('notificationreceivers', 'volumetransfers', 'datacopies')),
    rule(READ, FLOTILLA, ...withStatus('dnsnames', 'loadedimages', 'restoretests', 'upgrades')),
    rule(READ, FLOTILLA, ...withStatus('rollouts')),
    rule(['get'], FLOTILLA, 'rollouts/log'),
    rule(READ, '', 'nodes', 'nodes/status'),
    rule(READ, 'networking.k8s.io', 'ingresses/log'),
    rule(['get'], 'networking.k8s.io', 'ingresses/check'),
    rule(['get'], '', 'namespaces/images'),
    // The same Events as in the core group, the only one that Kubernetes' `view` role covers.
    rule(READ, 'events.k8s.io', 'events'),
  ],
  edit: [
    rule(WRITE, FLOTILLA, 'units'),
    rule(WRITE, FLOTILLA, 'volumebackups'),
    rule(WRITE, FLOTILLA, 'volumetransfers'),
    rule(['patch', 'update'], FLOTILLA, 'datacopies'),
    rule(['create'], FLOTILLA, 'volumetransfers/import'),
    rule(['create'], '', 'persistentvolumeclaims/export'),
    // A pod that mounts the claim could do the same.
    rule(['create'], '', 'persistentvolumeclaims/files'),
    rule(['create', 'delete'], '', 'namespaces/images'),
    rule(WRITE, FLOTILLA, 'restoretests', 'rollouts'),
    // Kubernetes' `edit` role lacks this, although it can replace a pod with one of any size.
    rule(['get', 'patch', 'update'], '', 'pods/resize'),
    rule(['patch', 'update'], FLOTILLA, 'units/scale'),
    rule(['create', 'get'], FLOTILLA, 'units/action', 'units/exec'),
  ],
  admin: [
    rule(WRITE, FLOTILLA, 'dnsnames', 'loadedimages', 'machines', 'subnets', 'updatepolicies'),
    rule(WRITE, FLOTILLA, 'backuppolicies', ...withStatus('notificationreceivers')),
    rule(['create', 'get'], FLOTILLA, 'machines/exec', 'machines/images', 'machines/log'),
    rule(['patch', 'update'], '', 'nodes'),
    // Drains, removals and rebalancing depend on where the data is stored.
    rule(READ, '', 'persistentvolumes'),
    rule(READ, 'storage.k8s.io', 'storageclasses'),
  ],
}

/** `admin` includes `edit`, which includes `view`. */
function aggregated(name: Level, joins: Level | undefined, from: readonly string[]): RoleObject {
  return {
    metadata: { name, annotations: BUILT_IN.annotations, labels: { ...BUILT_IN.labels, ...aggregationLabels(joins) } },
    aggregationRule: { clusterRoleSelectors: from.map((label) => ({ matchLabels: { [label]: 'true' } })) },
    rules: [],
  }
}

function contribution(name: string, to: Level, rules: readonly PolicyRule[]): RoleObject {
  return {
    metadata: { name, annotations: BUILT_IN.annotations, labels: { ...BUILT_IN.labels, ...aggregationLabels(to) } },
    rules,
  }
}

function aggregationLabels(to: Level | undefined): Record<string, string> {
  return to === undefined ? {} : { [`${AGGREGATE_TO}${to}`]: 'true' }
}

const CLUSTER_ADMIN: RoleObject = {
  metadata: { name: 'cluster-admin', ...BUILT_IN },
  rules: [
    { verbs: ['*'], apiGroups: ['*'], resources: ['*'] },
    { verbs: ['*'], nonResourceURLs: ['*'] },
  ],
}

const HEALTH = ['/healthz', '/livez', '/readyz']
const VERSION = ['/version', '/version/']
const DISCOVERY = ['/api', '/api/*', '/apis', '/apis/*', '/openapi', '/openapi/*']
const KEYS = ['/.well-known/openid-configuration', '/openid/v1/jwks']

const getPathsRule = (...paths: readonly string[]): PolicyRule => ({ verbs: ['get'], nonResourceURLs: paths })

/** Kubernetes' roles for discovery, health and reviews. */
const BASICS: Readonly<Record<string, readonly PolicyRule[]>> = {
  'system:auth-delegator': [
    rule(['create'], 'authentication.k8s.io', 'tokenreviews'),
    rule(['create'], 'authorization.k8s.io', 'subjectaccessreviews'),
  ],
  'system:basic-user': [
    rule(['create'], 'authorization.k8s.io', 'selfsubjectaccessreviews', 'selfsubjectrulesreviews'),
    rule(['create'], 'authentication.k8s.io', 'selfsubjectreviews'),
  ],
  'system:discovery': [getPathsRule(...DISCOVERY, ...HEALTH, ...VERSION)],
  'system:monitoring': [
    getPathsRule(...HEALTH, ...HEALTH.map((path) => `${path}/*`), '/metrics', '/metrics/slis'),
    rule(['get'], '', 'nodes/metrics'),
  ],
  'system:public-info-viewer': [getPathsRule(...HEALTH, ...VERSION)],
  'system:service-account-issuer-discovery': [getPathsRule(...KEYS.flatMap((path) => [path, `${path}/`]))],
}

/** Permissions of the dedicated etcd v2 listener on the objects that it exposes as keys. */
const LEGACY_V2: RoleObject = {
  metadata: { name: ETCD_V2_USER, ...BUILT_IN },
  rules: [rule([...READ, 'create', 'delete', 'update'], FLOTILLA, 'subnets')],
}

/**
 * Permissions of the dedicated fleet v1 listener: fleetctl's operations, and machine metadata, which is stored as
 * labels.
 */
const LEGACY_FLEET: RoleObject = {
  metadata: { name: FLEET_V1_USER, ...BUILT_IN },
  rules: [rule([...READ, ...WRITE], FLOTILLA, 'units'), rule([...READ, 'patch'], FLOTILLA, 'machines')],
}

export const BUILT_IN_ROLES: readonly RoleObject[] = [
  CLUSTER_ADMIN,
  LEGACY_FLEET,
  LEGACY_V2,
  ...Object.entries(BASICS).map(([name, rules]) => ({ metadata: { name, ...BUILT_IN }, rules })),
  aggregated('admin', undefined, [`${AGGREGATE_TO}admin`]),
  aggregated('edit', 'admin', [`${AGGREGATE_TO}edit`]),
  aggregated('view', 'edit', [`${AGGREGATE_TO}view`]),
  contribution('system:aggregate-to-admin', 'admin', ADMIN),
  contribution('system:aggregate-to-edit', 'edit', EDIT),
  contribution('system:aggregate-to-view', 'view', VIEW),
  contribution('system:aggregated-metrics-reader', 'view', [
    rule(READ, 'metrics.k8s.io', 'nodes', 'pods', 'units'),
    rule(['get'], 'metrics.k8s.io', 'nodes/history', 'pods/history', 'units/history'),
  ]),
  contribution('flotilla:aggregate-to-admin', 'admin', FLEET.admin),
  contribution('flotilla:aggregate-to-edit', 'edit', FLEET.edit),
  contribution('flotilla:aggregate-to-view', 'view', FLEET.view),
]

/** The least privileged of the roles for users that grants `wanted`, a rule with one verb and one resource or path. */
export function findSmallestRole(wanted: PolicyRule): Level | 'cluster-admin' {
  for (const level of ['view', 'edit', 'admin'] as const) {
    const parts = BUILT_IN_ROLES.filter(({ metadata }) => metadata.labels?.[`${AGGREGATE_TO}${level}`] === 'true')
    if (parts.some(({ rules = [] }) => rules.some((held) => covers(held, wanted)))) return level
  }
  return 'cluster-admin'
}

function bindingTo(name: string, kind: 'Group' | 'User', ...subjects: readonly string[]): BindingObject {
  return {
    metadata: { name, ...BUILT_IN },
    roleRef: { apiGroup: RBAC_GROUP, kind: 'ClusterRole', name },
    subjects: subjects.map((subject) => ({ apiGroup: RBAC_GROUP, kind, name: subject })),
  }
}

export const BUILT_IN_BINDINGS: readonly BindingObject[] = [
  bindingTo('cluster-admin', 'Group', MASTERS_GROUP),
  bindingTo(ETCD_V2_USER, 'User', ETCD_V2_USER),
  bindingTo(FLEET_V1_USER, 'User', FLEET_V1_USER),
  bindingTo('system:basic-user', 'Group', AUTHENTICATED_GROUP),
  bindingTo('system:discovery', 'Group', AUTHENTICATED_GROUP),
  bindingTo('system:monitoring', 'Group', 'system:monitoring'),
  bindingTo('system:public-info-viewer', 'Group', AUTHENTICATED_GROUP, ...ANONYMOUS.groups),
  bindingTo('system:service-account-issuer-discovery', 'Group', 'system:serviceaccounts'),
]

/** Adds the missing parts of `wanted` to `existing`. Returns undefined if nothing is missing. */
export function updatedRole<R extends RoleObject>(existing: R, wanted: RoleObject): R | undefined {
  if (isProtected(existing)) return undefined
  const missing = isAggregated(wanted) ? [] : missingRules(existing.rules ?? [], wanted.rules ?? [])
  const selectors = existing.aggregationRule?.clusterRoleSelectors ?? []
  const missingItems = (wanted.aggregationRule?.clusterRoleSelectors ?? []).filter(
    (selector) => !selectors.some((known) => isDeepStrictEqual(known, selector)),
  )
  return changed(existing, {
    ...existing,
    metadata: mergedMetadata(existing, wanted),
    ...(missing.length > 0 && { rules: [...(existing.rules ?? []), ...missing] }),
    ...(missingItems.length > 0 && { aggregationRule: { clusterRoleSelectors: [...selectors, ...missingItems] } }),
  })
}

/** Like `updatedRole`. A binding that references another role is treated as user-owned and left unchanged. */
export function updatedBinding<B extends BindingObject>(existing: B, wanted: BindingObject): B | undefined {
  if (isProtected(existing) || existing.roleRef.name !== wanted.roleRef.name) return undefined
  const known = existing.subjects ?? []
  const missingItems = (wanted.subjects ?? []).filter((subject) => !known.some((one) => sameSubject(one, subject)))
  return changed(existing, {
    ...existing,
    metadata: mergedMetadata(existing, wanted),
    ...(missingItems.length > 0 && { subjects: [...known, ...missingItems] }),
  })
}

type WithMetadata = Pick<RoleObject, 'metadata'>

function isProtected({ metadata }: WithMetadata): boolean {
  return metadata.annotations?.[AUTO_UPDATE] === 'false'
}

function mergedMetadata({ metadata: existing }: WithMetadata, { metadata: wanted }: WithMetadata) {
  return {
    ...existing,
    labels: { ...wanted.labels, ...existing.labels },
    annotations: { ...wanted.annotations, ...existing.annotations },
  }
}

function changed<T>(existing: T, next: T): T | undefined {
  return isDeepStrictEqual(existing, next) ? undefined : next
}

function sameSubject(a: Subject, b: Subject): boolean {
  return a.kind === b.kind && a.name === b.name && (a.namespace ?? '') === (b.namespace ?? '')
}
