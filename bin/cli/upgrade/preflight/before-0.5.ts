/** The rules for a fleet of 0.4.0 or older. Pure. */
import { NEEDED_USAGES } from '../../../../crds/image/loaded-image.ts'
import { ISOLATION_LABEL } from '../../../../crds/keys/network.ts'
import { SHARED_PATH } from '../../../../crds/keys/volumes.ts'
import type { ApiObject } from '../../../../crds/kind/kind.ts'
import { isComposeObject } from '../../../../crds/kubernetes/compose-labels.ts'
import type { Unit } from '../../../../crds/unit/unit.ts'
import { isTemplate } from '../../../../crds/unit/unit-name.ts'
import { isParent, parentUid } from '../../../../crds/unit/unit-set.ts'
import { isDeclaredShared, namedMachine } from '../../../../lib/domain/data-copies/volume-affinity.ts'
import { SAME_NAMESPACE_POLICY } from '../../../../lib/domain/network/namespace-isolation.ts'
import { readAllowedPorts } from '../../../../lib/domain/ports/allowed-ports.ts'
import { listBindings } from '../../../../lib/domain/ports/bindings.ts'
import { createRestrictionLookup, listReservations } from '../../../../lib/domain/ports/reservations.ts'
import { covers, type RoleObject } from '../../../../lib/domain/rbac/policy.ts'
import { mayLeaveState } from '../../../../lib/domain/workloads/unit-failover.ts'
import { defineRule, type Rule } from './rule.ts'
import { listWorkloads, WORKLOADS } from './workloads.ts'

const before = '0.5.0'
const BUILT_IN_ROLE_LABEL = 'kubernetes.io/bootstrapping'
const COMPOSE_WORKLOADS = ['deployments', 'statefulSets', 'jobs'] as const

export const RULES_BEFORE_0_5: readonly Rule[] = [
  defineRule({
    before,
    reads: ['units'],
    find: ({ units }) => units.filter((unit) => isDefinedByUser(unit) && mayLeaveState(unit)),
    subject: 'Units that can lose their StateDirectory=',
    advice:
      'a failover or a drain starts them empty on another machine; after the upgrade, run "flotilla set failover NAME none", or set "disposableState: true"',
  }),
  defineRule({
    before,
    reads: ['volumes', 'claims'],
    find: ({ volumes, claims }) => {
      const readOnlyClaims = claims.filter(({ spec }) => spec.accessModes?.includes('ReadOnlyMany'))
      const readOnlyNames = new Set(readOnlyClaims.map(({ spec }) => spec.volumeName))
      const local = volumes.filter(
        ({ metadata, spec }) => (spec.local ?? spec.hostPath) && !readOnlyNames.has(metadata.name),
      )
      return local.filter((volume) => namedMachine(volume) === undefined && !isDeclaredShared(volume))
    },
    subject: 'local volumes that name no machine',
    advice: `each can be pinned to the machine that uses it; if every machine has the same files, annotate it with ${SHARED_PATH}=true before the upgrade`,
  }),
  defineRule({
    before,
    reads: ['services', 'namespaces', 'machines', ...WORKLOADS],
    find: (fleet, now) => {
      const { machines, namespaces, services } = fleet
      const reservations = listReservations({ machines, subnets: [], serverSlices: [] }, now)
      const listRestrictions = createRestrictionLookup(reservations, machines)
      return [...services, ...listWorkloads(fleet)].filter((publisher) => {
        const namespace = namespaces.find(({ metadata }) => metadata.name === publisher.metadata.namespace)
        const allowed = readAllowedPorts(namespace)
        const restrictions = listBindings(publisher).flatMap(listRestrictions)
        return restrictions.some(({ item }) => !allowed.includes(item))
      })
    },
    subject: 'objects that publish a reserved port or a foreign external IP',
    advice:
      'only an administrator can create them again, unless their namespace allows that; after the upgrade, "flotilla status" prints the command',
  }),
  defineRule({
    before,
    since: '0.4.0',
    reads: ['networkPolicies', ...COMPOSE_WORKLOADS],
    find: ({ networkPolicies, deployments, statefulSets, jobs }) => {
      const projects = listProjectNamespaces([...deployments, ...statefulSets, ...jobs])
      const isolations = networkPolicies.filter(
        ({ metadata }) => metadata.name === SAME_NAMESPACE_POLICY && metadata.labels?.[ISOLATION_LABEL],
      )
      const selectingAll = isolations.filter(({ spec }) => Object.keys(spec?.podSelector ?? {}).length === 0)
      return selectingAll.filter(({ metadata }) => projects.has(metadata.namespace))
    },
    subject: 'policies of "set isolation" that open a Compose project to its whole namespace',
    advice:
      "the project stops accepting connections from the rest of its namespace; before the upgrade, add NetworkPolicies for pods that connect to a service from outside the service's networks",
  }),
  defineRule({
    before,
    since: '0.4.0',
    reads: ['namespaces', ...COMPOSE_WORKLOADS],
    find: ({ namespaces, deployments, statefulSets, jobs }) => {
      const projects = listProjectNamespaces([...deployments, ...statefulSets, ...jobs])
      return namespaces.filter(({ metadata }) => projects.has(metadata.name))
    },
    subject: 'Compose projects of 0.4.0',
    advice:
      'their next apply can restart services and rerun tasks; first check their files as in "Compose projects of 0.4.0" in docs/operations/upgrading.md',
  }),
  defineRule({
    before,
    since: '0.3.0',
    reads: ['roles', 'clusterRoles'],
    find: ({ roles, clusterRoles }) => {
      const own = [...roles, ...clusterRoles].filter(({ metadata }) => !metadata.labels?.[BUILT_IN_ROLE_LABEL])
      return own.filter((role) => allows(role, 'create', 'volumetransfers') && !allows(role, 'list', 'datacopies'))
    },
    subject: 'roles for volumes that lack datacopies',
    advice: 'commands that move or restore volumes need access to datacopies.flotilla.dev; add it to the role',
  }),
  defineRule({
    before,
    since: '0.3.0',
    reads: ['receivers'],
    find: ({ receivers }) => receivers.filter(({ spec }) => spec.format === 'alertmanager'),
    subject: 'receivers for Alertmanager',
    advice: 'degraded workloads get severity="warning"; make sure that Alertmanager routes it',
  }),
  defineRule({
    before,
    since: '0.4.0',
    reads: ['loadedImages', 'backupRepositories'],
    find: ({ loadedImages, backupRepositories }) => {
      const acceptsUploads = backupRepositories.some(({ spec }) => !spec.suspend && !spec.readOnly)
      const needed = loadedImages.filter(({ status }) => status && NEEDED_USAGES.includes(status.usage))
      return acceptsUploads ? needed.filter(({ status }) => status?.backup === undefined) : []
    },
    subject: 'loaded images without a backup',
    advice: 'they begin to be backed up; leave room for them in the repository',
  }),
]

/** Instances follow their set, and a plain template does not run. */
function isDefinedByUser(unit: Readonly<Unit>): boolean {
  const isPlainTemplate = isTemplate(unit.spec.unitName ?? unit.metadata.name) && !isParent(unit)
  return !isPlainTemplate && parentUid(unit) === undefined
}

function listProjectNamespaces(workloads: readonly ApiObject[]): Set<string | undefined> {
  return new Set(workloads.filter(isComposeObject).map(({ metadata }) => metadata.namespace))
}

function allows({ rules }: RoleObject, verb: string, resource: string): boolean {
  const wanted = { apiGroups: ['flotilla.dev'], resources: [resource], verbs: [verb] }
  return (rules ?? []).some((rule) => covers(rule, wanted))
}
