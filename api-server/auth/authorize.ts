/**
 * The fixed roles of Flotilla's components, with Kubernetes' attributes and messages. If a decision depends on the
 * object, it carries a condition, which the registry checks with `meetsCondition` inside its read-modify-write.
 *
 * A machine can read every flotilla.dev object but write only its own, and can read only the ConfigMaps and Secrets
 * that its workloads reference (machine-sources.ts). Only users and the API server can use log, exec and action, which
 * would let one machine control another.
 */
import { BOOTSTRAPPERS_GROUP } from '../../crds/access/bootstrap-token.ts'
import {
  API_SERVER_USER,
  CONTROLLERS_USER,
  type Identity,
  MASTERS_GROUP,
  machineOf,
} from '../../crds/access/identity.ts'
import { changesOnlyTestResult } from '../../crds/backup/restore-test.ts'
import { changesOnlyDirectoryState, DIRECTORY_MACHINE } from '../../crds/machine/volume-directories.ts'
import { changesOnlyProgress, TRANSFER_STREAM } from '../../crds/machine/volume-transfer.ts'
import { CONTROL_PLANE_PATH } from '../../lib/server-api/control-plane.ts'
import { isAllowedMirror, isMirrorOn } from './mirror-restrictions.ts'

export interface ResourceAttributes {
  /** get, list, watch, create, update, patch, delete, deletecollection. */
  readonly verb: string
  /** '' is the core group. */
  readonly group: string
  readonly resource: string
  readonly subresource?: string | undefined
  /** Absent or '' for cluster-scoped kinds and for lists over all namespaces. */
  readonly namespace?: string | undefined
  /** Absent or '' for collections. */
  readonly name?: string | undefined
  readonly path?: undefined
}

export interface PathAttributes {
  /** The HTTP method in lower case. */
  readonly verb: string
  /** Without the query. */
  readonly path: string
}

export type Attributes = ResourceAttributes | PathAttributes

/** If `condition` is set, the object must also meet it. `reason` may be empty. */
export interface Allowed {
  readonly allowed: true
  readonly reason: string
  readonly condition?: Condition
}

/** The `reason` of a denial is the full message of the 403. */
export type Decision = Allowed | { readonly allowed: false; readonly reason: string }

/** The fields that conditions read. */
export interface ConditionSubject {
  readonly metadata?:
    | {
        readonly name?: string | undefined
        readonly deletionTimestamp?: string | undefined
        readonly annotations?: Record<string, string>
        readonly ownerReferences?: readonly { readonly kind: string; readonly name: string }[]
      }
    | undefined
  readonly spec?:
    | {
        readonly machineName?: string | undefined
        readonly nodeName?: string | undefined
        readonly serviceAccountName?: string | undefined
        readonly unitName?: string | undefined
        readonly parent?: string | undefined
        readonly cidr?: string | undefined
        readonly persistentVolumeReclaimPolicy?: string | undefined
      }
    | undefined
  readonly status?: Readonly<Partial<Record<'machineName' | 'sourceMachine' | 'phase', string | undefined>>> | undefined
}

export function authorize(identity: Identity, attributes: Attributes): Decision {
  return decideByRole(identity, attributes) ?? { allowed: false, reason: forbiddenMessage(identity, attributes) }
}

/** Returns undefined if no fixed role allows the request. */
export function decideByRole(identity: Identity, attributes: Attributes): Allowed | undefined {
  const roles = rolesOf(identity)
  if (attributes.path !== undefined) {
    const allowed = roles.some((role) => role.paths.some((rule) => pathMatches(rule, attributes)))
    return allowed ? allow(identity) : undefined
  }
  let conditional: Condition | undefined
  for (const role of roles)
    for (const rule of role.resources) {
      if (!resourceMatches(rule, attributes)) continue
      if (rule.condition === undefined) return allow(identity)
      conditional ??= rule.condition
    }
  return conditional && allow(identity, conditional)
}

/**
 * Whether the caller may act on `object`: the stored object for an update or patch (never the submitted one), and the
 * submitted object for a create.
 */
export function meetsCondition(identity: Identity, condition: Condition, object: ConditionSubject): boolean {
  if (condition === 'holds-unit') return ownsUnit(identity, object)
  if (condition === 'own-subnet') return ownsSubnet(identity, object)
  const machine = machineOf(identity)
  const { metadata, spec, status } = object
  if (machine === undefined) return false
  if (condition === 'holds-pod') return spec?.nodeName === machine
  if (condition === 'holds-backup' || condition === 'runs-test')
    return status?.machineName === machine && (status.phase === 'Pending' || status.phase === 'Running')
  // The source of a Unit's move reports that it has set the state aside.
  if (condition === 'receives-transfer')
    return status?.machineName === machine || (spec?.unitName !== undefined && status?.sourceMachine === machine)
  if (condition === 'own-mirror') return isMirrorOn(machine, object)
  // A machine may only confirm a requested deletion, or delete its own mirror pod.
  if (condition === 'ends-pod')
    return spec?.nodeName === machine && (metadata?.deletionTimestamp !== undefined || isMirrorOn(machine, object))
  if (condition === 'holds-volume') return metadata?.annotations?.[DIRECTORY_MACHINE] === machine
  // A machine confirms that it removed the directory of a released volume.
  if (condition === 'ends-volume')
    return (
      metadata?.annotations?.[DIRECTORY_MACHINE] === machine &&
      spec?.persistentVolumeReclaimPolicy === 'Delete' &&
      status?.phase === 'Released'
    )
  return metadata?.name === machine
}

/**
 * Whether the caller may change `current` to `next`; both are the same object for a create. A machine cannot give away
 * its subnet or take another's. A new subnet lease must be named after its CIDR, which prevents duplicates.
 */
export function isTransitionAllowed(
  identity: Identity,
  condition: Condition,
  current: ConditionSubject,
  next: ConditionSubject,
): boolean {
  if (condition === 'holds-volume') return changesOnlyDirectoryState(current, next)
  if (condition === 'receives-transfer') return changesOnlyProgress(current, next)
  if (condition === 'runs-test') return changesOnlyTestResult(current.status, next.status)
  if (condition === 'own-mirror') return isAllowedMirror(machineOf(identity) ?? '', next)
  if (condition !== 'own-subnet') return true
  const isCalledRight = next !== current || next.metadata?.name === next.spec?.cidr?.replace('/', '-')
  return isCalledRight && ownsSubnet(identity, next) && next.spec?.cidr === current.spec?.cidr
}

/** Whether the unit is assigned to the machine or still runs on it. */
export function ownsUnit(identity: Identity, unit: ConditionSubject): boolean {
  const machine = machineOf(identity)
  return machine !== undefined && (unit.spec?.machineName === machine || unit.status?.machineName === machine)
}

/** Only leased subnets have an owner; root subnets do not. */
function ownsSubnet(identity: Identity, { spec }: ConditionSubject): boolean {
  return spec?.parent !== undefined && spec.machineName === machineOf(identity)
}

/** The message of a 403, worded as in kube-apiserver. */
export function forbiddenMessage(identity: Identity, attributes: Attributes): string {
  const user = `User ${JSON.stringify(identity.user)}`
  if ('path' in attributes)
    return `forbidden: ${user} cannot ${attributes.verb} path ${JSON.stringify(attributes.path)}`
  const { verb, group, resource, subresource, namespace, name } = attributes
  const kind = group ? `${resource}.${group}` : resource
  const what = name ? `${kind} ${JSON.stringify(name)}` : kind
  const full = JSON.stringify(subresource ? `${resource}/${subresource}` : resource)
  const where = namespace ? `in the namespace ${JSON.stringify(namespace)}` : 'at the cluster scope'
  return `${what} is forbidden: ${user} cannot ${verb} resource ${full} in API group ${JSON.stringify(group)} ${where}`
}

/** Superusers get no reason. */
function allow(identity: Identity, condition?: Condition): Allowed {
  const reason = rolesOf(identity).includes(SUPERUSER) ? '' : `the role of ${identity.user} allows it`
  return condition ? { allowed: true, reason: `${reason} if ${condition}`, condition } : { allowed: true, reason }
}

function resourceMatches(rule: ResourceRule, requested: ResourceAttributes): boolean {
  return (
    matches(rule.verbs, requested.verb) &&
    matches(rule.groups, requested.group) &&
    matches(rule.resources, requested.resource) &&
    matches(rule.subresources, requested.subresource ?? '') &&
    matches(rule.namespaces, requested.namespace ?? '') &&
    (rule.names === undefined || rule.names.includes(requested.name ?? '')) // no '*' here: it could be an object's name
  )
}

function pathMatches(rule: PathRule, { verb, path }: PathAttributes): boolean {
  return matches(rule.verbs, verb) && rule.paths.some((allowed) => pathIsUnder(allowed, path))
}

function pathIsUnder(allowed: string, path: string): boolean {
  return allowed.endsWith('*') ? path.startsWith(allowed.slice(0, -1)) : path === allowed
}

function matches(allowed: readonly string[] | undefined, value: string): boolean {
  return allowed === undefined || allowed.includes('*') || allowed.includes(value)
}

/** A check that needs the object; see `meetsCondition`. */
type Condition =
  | 'holds-unit'
  | 'holds-pod'
  | 'holds-backup'
  | 'ends-pod'
  | 'holds-volume'
  | 'ends-volume'
  | 'receives-transfer'
  | 'runs-test'
  | 'own-mirror'
  | 'own-name'
  | 'own-subnet'

/** Every field that is set must match. '*' matches anything, except in `names`. */
export interface ResourceRule {
  readonly verbs: readonly string[]
  readonly groups: readonly string[]
  readonly resources: readonly string[]
  /** '' is the object itself. */
  readonly subresources: readonly string[]
  readonly namespaces?: readonly string[]
  readonly names?: readonly string[]
  readonly condition?: Condition
}

/** A trailing '*' matches any suffix. */
interface PathRule {
  readonly verbs: readonly string[]
  readonly paths: readonly string[]
}

interface Role {
  readonly resources: readonly ResourceRule[]
  readonly paths: readonly PathRule[]
}

const FLOTILLA = 'flotilla.dev'
const MACHINE_LEASES = 'flotilla-machines'
const ALL = ['*']
const OBJECT = ['']
const READ = ['get', 'list', 'watch']
/** Excludes log, exec and action, which access a machine. */
const STORED = ['', 'status', 'scale']

/** Components keep access to discovery even if the RBAC roles that grant it are changed. */
const DISCOVERY_PATHS: readonly PathRule[] = [
  { verbs: ['get'], paths: ['/api', '/api/*', '/apis', '/apis/*', '/openapi', '/openapi/*', '/readyz', '/version'] },
]

const WORKLOAD_RESOURCES = [
  ...['pods', 'replicationcontrollers', 'replicasets', 'deployments', 'daemonsets', 'statefulsets'],
  ...['controllerrevisions', 'jobs', 'cronjobs'],
]

const VOLUMES = ['persistentvolumes', 'persistentvolumeclaims']

const SUPERUSER: Role = {
  resources: [{ verbs: ALL, groups: ALL, resources: ALL, subresources: ALL }],
  paths: [{ verbs: ALL, paths: ALL }],
}

const CONTROLLERS: Role = {
  resources: [
    { verbs: ALL, groups: [FLOTILLA], resources: ALL, subresources: STORED },
    { verbs: ALL, groups: ['coordination.k8s.io'], resources: ['leases'], subresources: OBJECT },
    { verbs: ALL, groups: ['', 'events.k8s.io'], resources: ['events'], subresources: OBJECT },
    // The garbage collector watches all kinds, deletes dependents, and removes owner references and finalizers.
    { verbs: [...READ, 'patch', 'delete'], groups: ALL, resources: ALL, subresources: OBJECT },
    { verbs: ['update'], groups: ['policy'], resources: ['poddisruptionbudgets'], subresources: ['status'] },
    {
      verbs: ['create', 'update', 'patch'],
      groups: ['', 'apps', 'batch'],
      resources: WORKLOAD_RESOURCES,
      subresources: STORED,
    },
    { verbs: ['get', 'update'], groups: ALL, resources: ALL, subresources: ['scale'] },
    { verbs: ['update'], groups: ['autoscaling'], resources: ['horizontalpodautoscalers'], subresources: ['status'] },
    { verbs: ['update', 'patch'], groups: [''], resources: ['resourcequotas'], subresources: ['status'] },
    { verbs: ['create'], groups: [''], resources: ['pods'], subresources: ['binding', 'eviction'] },
    { verbs: ['create', 'update'], groups: [''], resources: ['endpoints'], subresources: OBJECT },
    { verbs: ['create', 'update'], groups: ['discovery.k8s.io'], resources: ['endpointslices'], subresources: OBJECT },
    { verbs: ['patch'], groups: [''], resources: ['services', ...VOLUMES], subresources: ['status'] },
    { verbs: ['create'], groups: [''], resources: VOLUMES, subresources: OBJECT },
    { verbs: ['create'], groups: ['storage.k8s.io'], resources: ['storageclasses'], subresources: OBJECT },
    { verbs: ['create'], groups: ['networking.k8s.io'], resources: ['ingressclasses'], subresources: OBJECT },
    { verbs: ['patch'], groups: ['networking.k8s.io'], resources: ['ingresses'], subresources: ['status'] },
    // The ACME controller stores its account key and the certificates.
    { verbs: ['create'], groups: [''], resources: ['secrets'], subresources: OBJECT },
    // Upgrades run a script on each machine. Creating Units already lets the controllers run code there as root.
    { verbs: ['create', 'get'], groups: [FLOTILLA], resources: ['machines'], subresources: ['exec'] },
  ],
  paths: [...DISCOVERY_PATHS, { verbs: ['get'], paths: [`${CONTROL_PLANE_PATH}/members`] }],
}

const CERTIFICATES = {
  groups: ['certificates.k8s.io'],
  resources: ['certificatesigningrequests'],
  subresources: OBJECT,
}

/** A join token allows creating and reading certificate signing requests. */
const BOOTSTRAPPERS: Role = { resources: [{ verbs: ['create', ...READ], ...CERTIFICATES }], paths: [] }

/** Cached because the fixed roles depend only on the identity. */
const known = new WeakMap<Identity, readonly Role[]>()

/** The fixed roles of an identity. RBAC can grant more. */
export function rolesOf(identity: Identity): readonly Role[] {
  let roles = known.get(identity)
  if (roles === undefined) {
    roles = findRoles(identity)
    known.set(identity, roles)
  }
  return roles
}

function findRoles(identity: Identity): readonly Role[] {
  const { user, groups } = identity
  if (groups.includes(MASTERS_GROUP) || user === API_SERVER_USER) return [SUPERUSER]
  const machine = machineOf(identity)
  return [
    ...(groups.includes(BOOTSTRAPPERS_GROUP) ? [BOOTSTRAPPERS] : []),
    ...(user === CONTROLLERS_USER ? [CONTROLLERS] : []),
    ...(machine === undefined ? [] : [machineRole(machine)]),
  ]
}

function machineRole(name: string): Role {
  const lease = { groups: ['coordination.k8s.io'], resources: ['leases'], subresources: OBJECT }
  const ownLease = { ...lease, namespaces: [MACHINE_LEASES] }
  const change = ['update', 'patch']
  const ownStatus = { verbs: change, groups: [FLOTILLA], subresources: ['status'] }
  const transfer = { groups: [FLOTILLA], resources: ['volumetransfers'], condition: 'receives-transfer' } as const
  return {
    resources: [
      { verbs: READ, groups: [FLOTILLA], resources: ALL, subresources: STORED },
      { verbs: READ, groups: [''], resources: ['namespaces', 'services'], subresources: OBJECT },
      { verbs: READ, groups: ['discovery.k8s.io'], resources: ['endpointslices'], subresources: OBJECT },
      { verbs: READ, groups: ['networking.k8s.io'], resources: ['networkpolicies'], subresources: OBJECT },
      { verbs: READ, groups: ['networking.k8s.io'], resources: ['ingresses', 'ingressclasses'], subresources: OBJECT },
      { verbs: READ, groups: ['node.k8s.io'], resources: ['runtimeclasses'], subresources: OBJECT },
      { verbs: change, groups: [FLOTILLA], resources: ['machines'], subresources: ['', 'status'], names: [name] },
      { ...ownStatus, resources: ['units'], condition: 'holds-unit' },
      { ...ownStatus, resources: ['volumebackups'], condition: 'holds-backup' },
      { ...ownStatus, resources: ['restoretests'], condition: 'runs-test' },
      { verbs: READ, groups: [''], resources: ['pods', 'services'], subresources: OBJECT },
      { verbs: change, groups: [''], resources: ['pods'], subresources: ['status'], condition: 'holds-pod' },
      { verbs: ['delete'], groups: [''], resources: ['pods'], subresources: OBJECT, condition: 'ends-pod' },
      { verbs: ['create'], groups: [''], resources: ['pods'], subresources: OBJECT, condition: 'own-mirror' },
      { verbs: READ, groups: [''], resources: ['persistentvolumes'], subresources: OBJECT },
      {
        verbs: ['patch'],
        groups: [''],
        resources: ['persistentvolumes'],
        subresources: OBJECT,
        condition: 'holds-volume',
      },
      {
        verbs: ['delete'],
        groups: [''],
        resources: ['persistentvolumes'],
        subresources: OBJECT,
        condition: 'ends-volume',
      },
      {
        verbs: ['create', 'delete'],
        groups: [FLOTILLA],
        resources: ['units'],
        subresources: OBJECT,
        condition: 'own-mirror',
      },
      {
        verbs: ['create', 'delete', ...change],
        groups: [FLOTILLA],
        resources: ['subnets'],
        subresources: ['', 'status'],
        condition: 'own-subnet',
      },
      { verbs: ['patch'], subresources: ['status'], ...transfer },
      { verbs: ['create'], subresources: [TRANSFER_STREAM.subresource], ...transfer },
      // The network probe reads a silent peer's Lease to tell a dead machine from a blocked route.
      { verbs: ['get'], ...ownLease },
      { verbs: change, ...ownLease, names: [name] },
      { verbs: ['create'], ...ownLease, condition: 'own-name' }, // a create's name is in its body, not in its URL
      { verbs: ['create', 'get'], ...CERTIFICATES },
      // The agent verifies the clients of its metrics endpoints.
      { verbs: ['create'], groups: ['authentication.k8s.io'], resources: ['tokenreviews'], subresources: OBJECT },
      {
        verbs: ['create'],
        groups: ['authorization.k8s.io'],
        resources: ['subjectaccessreviews'],
        subresources: OBJECT,
      },
      { verbs: ['create', 'patch'], groups: ['', 'events.k8s.io'], resources: ['events'], subresources: OBJECT },
    ],
    paths: DISCOVERY_PATHS,
  }
}
