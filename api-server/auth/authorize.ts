/**
 * May this caller do that? A pure decision over the fixed roles of our own parts, in Kubernetes' words and with its
 * texts. Where the answer depends on the object (a machine may report only on units it holds), the decision carries a
 * condition that the registry checks with `meetsCondition` inside its read-modify-write, on the object it is about to
 * change. A machine may see every flotilla.dev object and write only what is its own; of ConfigMaps and Secrets it may
 * read those that its units name (unit-sources.ts). Nobody but people (and the API server itself) reaches log, exec and
 * action, which would let one machine command another.
 */
import { BOOTSTRAPPERS_GROUP } from '../../crds/bootstrap-token.ts'
import { changesOnlyDirectoryState, FOLDER_ON } from '../../crds/volume-folders.ts'
import { API_SERVER_USER, CONTROLLERS_USER, type Identity, MASTERS_GROUP, machineOf } from './identity.ts'
import { isMirrorOn, mayMirror } from './own-mirrors.ts'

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

/** `condition` must still be met where it is set; `reason` may be empty. */
export interface Allowed {
  readonly allowed: true
  readonly reason: string
  readonly condition?: Condition
}

/** `reason` of a denial is the 403's whole message. */
export type Decision = Allowed | { readonly allowed: false; readonly reason: string }

/** The parts of a stored object that conditions look at. */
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
        readonly parent?: string | undefined
        readonly cidr?: string | undefined
        readonly persistentVolumeReclaimPolicy?: string | undefined
      }
    | undefined
  readonly status?: { readonly machineName?: string | undefined; readonly phase?: string | undefined } | undefined
}

export function authorize(identity: Identity, attributes: Attributes): Decision {
  return decideByRole(identity, attributes) ?? { allowed: false, reason: forbiddenMessage(identity, attributes) }
}

/** What the fixed roles say; undefined where none of them allows it. */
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
 * Whether an object is one the caller may act on: for an update or patch the object as it is stored (never as the
 * request would make it), for a create the object as sent. Throws nothing; not met = 403 with `forbiddenMessage`.
 */
export function meetsCondition(identity: Identity, condition: Condition, object: ConditionSubject): boolean {
  if (condition === 'holds-unit') return ownsUnit(identity, object)
  if (condition === 'own-subnet') return ownsSubnet(identity, object)
  const machine = machineOf(identity)
  const { metadata, spec, status } = object
  if (machine === undefined) return false
  if (condition === 'holds-pod') return spec?.nodeName === machine
  if (condition === 'own-mirror') return isMirrorOn(machine, object)
  // Somebody wanted its end: the machine says that it has come.
  if (condition === 'ends-pod')
    return spec?.nodeName === machine && (metadata?.deletionTimestamp !== undefined || isMirrorOn(machine, object))
  if (condition === 'holds-volume') return metadata?.annotations?.[FOLDER_ON] === machine
  // Nobody wants what is in it: the machine says that the folder is gone.
  if (condition === 'ends-volume')
    return (
      metadata?.annotations?.[FOLDER_ON] === machine &&
      spec?.persistentVolumeReclaimPolicy === 'Delete' &&
      status?.phase === 'Released'
    )
  return metadata?.name === machine
}

/**
 * Whether it may make this of an object that meets the condition: no machine gives away its range, or takes another's. A
 * new lease is called by its range, so that nobody has one twice; `current` is the object itself there.
 */
export function mayBecome(
  identity: Identity,
  condition: Condition,
  current: ConditionSubject,
  next: ConditionSubject,
): boolean {
  if (condition === 'holds-volume') return changesOnlyDirectoryState(current, next)
  if (condition === 'own-mirror') return mayMirror(machineOf(identity) ?? '', next)
  if (condition !== 'own-subnet') return true
  const isCalledRight = next !== current || next.metadata?.name === next.spec?.cidr?.replace('/', '-')
  return isCalledRight && ownsSubnet(identity, next) && next.spec?.cidr === current.spec?.cidr
}

/** A machine's units: those it should run and those it still holds. */
export function ownsUnit(identity: Identity, unit: ConditionSubject): boolean {
  const machine = machineOf(identity)
  return machine !== undefined && (unit.spec?.machineName === machine || unit.status?.machineName === machine)
}

/** The range that a machine leases; a root is nobody's. */
function ownsSubnet(identity: Identity, { spec }: ConditionSubject): boolean {
  return spec?.parent !== undefined && spec.machineName === machineOf(identity)
}

/** The text of a 403, as a kube-apiserver words it. */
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

/** Of those who may do everything it is no use to say why. */
function allow(identity: Identity, condition?: Condition): Allowed {
  const reason = rolesOf(identity).includes(EVERYTHING) ? '' : `the role of ${identity.user} allows it`
  return condition ? { allowed: true, reason: `${reason} if ${condition}`, condition } : { allowed: true, reason }
}

function resourceMatches(rule: ResourceRule, asked: ResourceAttributes): boolean {
  return (
    matches(rule.verbs, asked.verb) &&
    matches(rule.groups, asked.group) &&
    matches(rule.resources, asked.resource) &&
    matches(rule.subresources, asked.subresource ?? '') &&
    matches(rule.namespaces, asked.namespace ?? '') &&
    (rule.names === undefined || rule.names.includes(asked.name ?? '')) // no '*' here: it could be somebody's name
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

/** What cannot be told from the request alone; see `meetsCondition`. */
type Condition =
  | 'holds-unit'
  | 'holds-pod'
  | 'ends-pod'
  | 'holds-volume'
  | 'ends-volume'
  | 'own-mirror'
  | 'own-name'
  | 'own-subnet'

/** Every listed field must match; '*' in a list matches anything (not in `names`); a field left out is not looked at. */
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

/** A path ending in '*' matches every path that begins with what is before it. */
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
/** What is stored, as against log, exec and action, which reach into a machine. */
const STORED = ['', 'status', 'scale']

/** Our own parts find their way whatever becomes of the roles that give people the same. */
const WAY: readonly PathRule[] = [
  { verbs: ['get'], paths: ['/api', '/api/*', '/apis', '/apis/*', '/openapi', '/openapi/*', '/readyz', '/version'] },
]

const PODS_AND_MAKERS = [
  ...['pods', 'replicationcontrollers', 'replicasets', 'deployments', 'daemonsets', 'statefulsets'],
  ...['controllerrevisions', 'jobs', 'cronjobs'],
]

const VOLUMES = ['persistentvolumes', 'persistentvolumeclaims']

const EVERYTHING: Role = {
  resources: [{ verbs: ALL, groups: ALL, resources: ALL, subresources: ALL }],
  paths: [{ verbs: ALL, paths: ALL }],
}

const CONTROLLERS: Role = {
  resources: [
    { verbs: ALL, groups: [FLOTILLA], resources: ALL, subresources: STORED },
    { verbs: ALL, groups: ['coordination.k8s.io'], resources: ['leases'], subresources: OBJECT },
    { verbs: ALL, groups: ['', 'events.k8s.io'], resources: ['events'], subresources: OBJECT },
    // The garbage collector follows whatever has owners, and deletes it or takes its references and finalizers off.
    { verbs: [...READ, 'patch', 'delete'], groups: ALL, resources: ALL, subresources: OBJECT },
    { verbs: ['update'], groups: ['policy'], resources: ['poddisruptionbudgets'], subresources: ['status'] },
    {
      verbs: ['create', 'update', 'patch'],
      groups: ['', 'apps', 'batch'],
      resources: PODS_AND_MAKERS,
      subresources: STORED,
    },
    { verbs: ['create'], groups: [''], resources: ['pods'], subresources: ['binding', 'eviction'] },
    { verbs: ['create', 'update'], groups: [''], resources: ['endpoints'], subresources: OBJECT },
    { verbs: ['create', 'update'], groups: ['discovery.k8s.io'], resources: ['endpointslices'], subresources: OBJECT },
    { verbs: ['patch'], groups: [''], resources: ['services', ...VOLUMES], subresources: ['status'] },
    { verbs: ['create'], groups: [''], resources: VOLUMES, subresources: OBJECT },
    { verbs: ['create'], groups: ['storage.k8s.io'], resources: ['storageclasses'], subresources: OBJECT },
  ],
  paths: WAY,
}

const CERTIFICATES = {
  groups: ['certificates.k8s.io'],
  resources: ['certificatesigningrequests'],
  subresources: OBJECT,
}

/** Who holds a token may ask for a certificate, and see what becomes of it. */
const BOOTSTRAPPERS: Role = { resources: [{ verbs: ['create', ...READ], ...CERTIFICATES }], paths: [] }

/** A memo, not state: an identity lives as long as its connection, and its roles follow from it alone. */
const known = new WeakMap<Identity, readonly Role[]>()

/** Every fixed role an identity has; RBAC may add to them. */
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
  if (groups.includes(MASTERS_GROUP) || user === API_SERVER_USER) return [EVERYTHING]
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
  return {
    resources: [
      { verbs: READ, groups: [FLOTILLA], resources: ALL, subresources: STORED },
      { verbs: READ, groups: [''], resources: ['namespaces', 'services'], subresources: OBJECT },
      { verbs: READ, groups: ['discovery.k8s.io'], resources: ['endpointslices'], subresources: OBJECT },
      { verbs: READ, groups: ['networking.k8s.io'], resources: ['networkpolicies'], subresources: OBJECT },
      { verbs: READ, groups: ['node.k8s.io'], resources: ['runtimeclasses'], subresources: OBJECT },
      { verbs: change, groups: [FLOTILLA], resources: ['machines'], subresources: ['', 'status'], names: [name] },
      { verbs: change, groups: [FLOTILLA], resources: ['units'], subresources: ['status'], condition: 'holds-unit' },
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
      // The network probe reads a silent peer's Lease to tell a dead machine from a blocked route.
      { verbs: ['get'], ...ownLease },
      { verbs: change, ...ownLease, names: [name] },
      { verbs: ['create'], ...ownLease, condition: 'own-name' }, // a create's name is in its body, not in its URL
      { verbs: ['create', 'get'], ...CERTIFICATES },
      { verbs: ['create', 'patch'], groups: ['', 'events.k8s.io'], resources: ['events'], subresources: OBJECT },
    ],
    paths: WAY,
  }
}
