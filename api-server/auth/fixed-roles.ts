/**
 * The fixed roles of Flotilla's components.
 *
 * A machine can write only its own objects. Of the ConfigMaps, Secrets and records of data, it can read only those that
 * its work references (machine-sources.ts). It cannot use log, exec and action, which would let one machine control
 * another.
 */

import {
  API_SERVER_USER,
  CONTROLLERS_USER,
  type Identity,
  MASTERS_GROUP,
  machineOf,
} from '../../crds/access/identity.ts'
import { UNIT_BACKUP_NAMESPACE } from '../../crds/backup/volume-backup.ts'
import { IMAGE_ARCHIVE } from '../../crds/image/loaded-image.ts'
import { TRANSFER_STREAM } from '../../crds/machine/volume-transfer.ts'
import { BOOTSTRAPPERS_GROUP } from '../../lib/domain/access/bootstrap-token.ts'
import { IMAGE_RECOVERY } from '../../lib/domain/images/recovery.ts'
import { UPGRADE_BACKUP_PATH } from '../../lib/domain/server-api/backup.ts'
import { MEMBERS_PATH } from '../../lib/domain/server-api/control-plane.ts'

/** A check that needs the object; see `meetsCondition`. */
export type Condition =
  | 'holds-unit'
  | 'holds-pod'
  | 'holds-backup'
  | 'ends-pod'
  | 'holds-volume'
  | 'ends-volume'
  | 'receives-transfer'
  | 'requests-check'
  | 'runs-test'
  | 'stores-copy'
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
  /** A term that the field selector of a list or watch must have. */
  readonly selector?: string
  readonly condition?: Condition
}

/** A trailing '*' matches any suffix. */
export interface PathRule {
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

export const SUPERUSER: Role = {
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
    { verbs: ['create'], groups: ['networking.k8s.io'], resources: ['networkpolicies'], subresources: OBJECT },
    { verbs: ['patch'], groups: ['networking.k8s.io'], resources: ['ingresses'], subresources: ['status'] },
    // The ACME controller stores its account key and the certificates.
    { verbs: ['create'], groups: [''], resources: ['secrets'], subresources: OBJECT },
    // Upgrades run a script on each machine. Creating Units already lets the controllers run code there as root.
    { verbs: ['create', 'get'], groups: [FLOTILLA], resources: ['machines'], subresources: ['exec'] },
    // Loaded images are streamed to and from the backup repository.
    { verbs: ['create'], groups: [FLOTILLA], resources: ['loadedimages'], subresources: [IMAGE_ARCHIVE] },
    { verbs: ['create'], groups: [FLOTILLA], resources: ['machines'], subresources: ['images'] },
    // A drain has images pulled before it evicts their pods.
    { verbs: ['create'], groups: [''], resources: ['namespaces'], subresources: ['images'] },
  ],
  paths: [
    ...DISCOVERY_PATHS,
    { verbs: ['get'], paths: [MEMBERS_PATH] },
    { verbs: ['delete'], paths: [`${MEMBERS_PATH}/*`] },
    { verbs: ['post'], paths: [UPGRADE_BACKUP_PATH] },
  ],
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

/** Names each flotilla.dev kind, so that machines cannot read a new one by default. */
function machineReadRules(name: string): ResourceRule[] {
  const read = { verbs: READ, groups: [FLOTILLA], subresources: STORED }
  const list = { ...read, verbs: ['list', 'watch'] }
  return [
    { ...read, resources: ['machines', 'units', 'subnets', 'updatepolicies', 'loadedimages'] },
    // A reboot on the host waits until the machine's address has left the DNS caches.
    { ...read, verbs: ['list'], resources: ['dnsnames'] },
    {
      ...list,
      resources: ['restoretests', 'volumebackups', 'volumetransfers'],
      selector: `status.machineName=${name}`,
    },
    { ...list, resources: ['datacopies'], selector: `spec.machineName=${name}` },
    // An agent checks whether another machine has, or has received, the state of a Unit.
    { ...read, resources: ['datacopies', 'volumetransfers'], namespaces: [UNIT_BACKUP_NAMESPACE] },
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
      ...machineReadRules(name),
      { verbs: READ, groups: [''], resources: ['namespaces', 'services'], subresources: OBJECT },
      { verbs: READ, groups: ['discovery.k8s.io'], resources: ['endpointslices'], subresources: OBJECT },
      { verbs: READ, groups: ['networking.k8s.io'], resources: ['networkpolicies'], subresources: OBJECT },
      { verbs: READ, groups: ['networking.k8s.io'], resources: ['ingresses', 'ingressclasses'], subresources: OBJECT },
      { verbs: READ, groups: ['node.k8s.io'], resources: ['runtimeclasses'], subresources: OBJECT },
      { verbs: change, groups: [FLOTILLA], resources: ['machines'], subresources: ['', 'status'], names: [name] },
      { ...ownStatus, resources: ['units'], condition: 'holds-unit' },
      { ...ownStatus, resources: ['volumebackups'], condition: 'holds-backup' },
      { ...ownStatus, resources: ['restoretests'], condition: 'runs-test' },
      { ...ownStatus, resources: ['datacopies'], condition: 'stores-copy' },
      {
        verbs: ['create'],
        groups: [FLOTILLA],
        resources: ['datacopies'],
        subresources: OBJECT,
        condition: 'stores-copy',
      },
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
      // Only images that a user has loaded, which every pod may run. The server chooses the ID.
      { verbs: ['create'], groups: [FLOTILLA], resources: ['loadedimages'], subresources: [IMAGE_ARCHIVE] },
      // Only records that the server has signed, and has lost in a restore.
      { verbs: ['create'], groups: [FLOTILLA], resources: ['loadedimages'], subresources: [IMAGE_RECOVERY] },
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
