/** The rules for a fleet of 0.1.0, which stored many fields of Kubernetes without acting on them. Pure. */
import type { ApiObject } from '../../../../crds/kind/kind.ts'
import { type Selector, selects } from '../../../../crds/kind/label-selector.ts'
import { controllerOf } from '../../../../crds/kind/owners.ts'
import type { Pod, Service } from '../../../../crds/kubernetes/index.ts'
import { nodeLabels, wellKnownLabels } from '../../../../crds/kubernetes/node-labels.ts'
import type { PodSpec } from '../../../../crds/kubernetes/pod/spec.ts'
import { SAFE_SYSCTLS, withDots } from '../../../../crds/kubernetes/pod/sysctls.ts'
import { STORAGE_DRIVERS } from '../../../../crds/kubernetes/pod/unsupported.ts'
import { SERVICE_NAME_LABEL } from '../../../../crds/kubernetes/well-known-keys.ts'
import type { Machine } from '../../../../crds/machine/machine.ts'
import { checkSpecialAddress } from '../../../../crds/subnet/endpoint-address.ts'
import { parentUid } from '../../../../crds/unit/unit-set.ts'
import { toleratedSeconds } from '../../../../lib/domain/machines/tolerations.ts'
import { podAmounts } from '../../../../lib/domain/workloads/pod-requests.ts'
import { isTerminal } from '../../../../lib/domain/workloads/pod-state.ts'
import { lacksTargetPort } from '../../../../lib/domain/workloads/unit-ports.ts'
import { defineRule, type Fleet, type Rule } from './rule.ts'
import { findWorkloads, haveSameNamespace, isOwnerless, listOwnerlessPods, WORKLOADS } from './workloads.ts'

const before = '0.2.0'
const READ_VERBS = ['get', 'list', 'watch']

const DELETIONS: readonly Rule[] = [
  defineRule({
    before,
    reads: ['pods', 'machines'],
    find: ({ pods, machines }) =>
      listOwnerlessPods(pods).filter((pod) => {
        const taints = findMachine(pod, machines)?.spec?.taints ?? []
        const evicting = taints.filter(({ effect }) => effect === 'NoExecute')
        return evicting.some((taint) => Number.isFinite(toleratedSeconds(pod.spec.tolerations, taint)))
      }),
    subject: 'ownerless pods on machines with a NoExecute taint',
    advice: 'they are deleted; add a toleration without tolerationSeconds before the upgrade',
  }),
  defineRule({
    before,
    reads: ['daemonSets', 'pods', 'machines'],
    find: ({ daemonSets, pods, machines }) =>
      daemonSets.filter(({ metadata, spec }) => {
        const own = pods.filter((pod) => controllerOf(pod.metadata)?.uid === metadata.uid)
        const hosts = own.flatMap((pod) => findMachine(pod, machines) ?? [])
        return hosts.some((machine) => !selects({ matchLabels: spec.template.spec?.nodeSelector }, nodeLabels(machine)))
      }),
    subject: 'DaemonSets with pods on machines that their nodeSelector excludes',
    advice: 'those pods are deleted; correct the labels or the selector before the upgrade',
  }),
  defineRule({
    before,
    reads: ['pods', 'deployments', 'replicaSets', 'statefulSets', 'daemonSets'],
    find: ({ pods, deployments, replicaSets, statefulSets, daemonSets }) => {
      const podOwners = [...replicaSets, ...statefulSets, ...daemonSets]
      const adoptedPods = listOwnerlessPods(pods).filter((pod) => isSelectedByAny(podOwners, pod))
      const adoptedSets = replicaSets.filter((set) => isOwnerless(set) && isSelectedByAny(deployments, set))
      return [...adoptedPods, ...adoptedSets]
    },
    subject: "ownerless objects that match a workload's selector",
    advice: 'the workload adopts and may delete them; relabel them before the upgrade',
  }),
  defineRule({
    before,
    reads: ['pods'],
    find: ({ pods }) => {
      const waiting = pods.filter((pod) => !pod.spec.nodeName && !isTerminal(pod))
      return waiting.filter(
        ({ spec }) => (spec.priorityClassName || spec.priority) && spec.preemptionPolicy !== 'Never',
      )
    },
    subject: 'pending pods with a priority',
    advice: 'they begin to preempt other pods; if they must not, set "preemptionPolicy: Never" before the upgrade',
  }),
]

const TRAFFIC_AND_ACCESS: readonly Rule[] = [
  defineRule({
    before,
    reads: ['units', 'services'],
    find: ({ units, services }) => {
      const inDefault = services.filter(({ metadata }) => metadata.namespace === 'default')
      const defined = units.filter((unit) => parentUid(unit) === undefined)
      return defined.filter((unit) => inDefault.some((service) => lacksTargetPort(unit, service)))
    },
    subject: "Units that do not declare a Service's numeric targetPort",
    advice: 'they lose its traffic; add the port to spec.ports before the upgrade',
  }),
  defineRule({
    before,
    reads: ['services', 'endpoints', 'endpointSlices'],
    find: findSpecialAddresses,
    subject: 'endpoints and external IPs with loopback, link-local or unspecified addresses',
    advice: 'those get no traffic; replace them before the upgrade',
  }),
  defineRule({
    before,
    reads: ['tokenSecrets'],
    find: ({ tokenSecrets }) => tokenSecrets,
    subject: 'Secrets for ServiceAccount tokens',
    advice: 'each gets a token that does not expire; delete the unwanted ones before the upgrade',
  }),
  defineRule({
    before,
    reads: ['roleBindings', 'roles', 'clusterRoles'],
    find: ({ roleBindings, roles, clusterRoles }) => {
      const inDefault = roleBindings.filter(({ metadata }) => metadata.namespace === 'default')
      const defaultRoles = roles.filter(({ metadata }) => metadata.namespace === 'default')
      return inDefault.filter(({ roleRef }) => {
        const candidates = roleRef.kind === 'Role' ? defaultRoles : clusterRoles
        const role = candidates.find(({ metadata }) => metadata.name === roleRef.name)
        return role?.rules?.some(({ verbs }) => verbs.some((verb) => !READ_VERBS.includes(verb)))
      })
    },
    subject: 'RoleBindings that allow writes in the namespace default',
    advice:
      "they no longer cover the fleet's own objects, such as the ConfigMaps and Secrets of Units; users who write those need a ClusterRoleBinding",
  }),
  defineRule({
    before,
    reads: ['updatePolicies', 'machines'],
    find: ({ updatePolicies, machines }) => {
      const wellKnownKeys = new Set(machines.flatMap((machine) => Object.keys(wellKnownLabels(machine))))
      return updatePolicies.filter(({ spec }) => {
        const selectors = [spec, ...(spec.stages ?? [])].flatMap(({ machineSelector }) => machineSelector ?? [])
        return selectors.flatMap(listKeys).some((key) => wellKnownKeys.has(key))
      })
    },
    subject: 'UpdatePolicies that name a well-known Node label',
    advice: 'the label begins to match; check which machines they select before the upgrade',
  }),
]

const NEW_PODS: readonly Rule[] = [
  defineRule({
    before,
    reads: WORKLOADS,
    find: (fleet) =>
      findWorkloads(
        fleet,
        ({ securityContext, volumes = [] }) =>
          securityContext?.fsGroup !== undefined && volumes.some((volume) => volume.persistentVolumeClaim),
      ),
    subject: 'workloads with fsGroup and a claim',
    advice: "their next pod changes the group and mode of the claim's files; if it must not, remove the field",
  }),
  defineRule({
    before,
    reads: WORKLOADS,
    find: (fleet) => findWorkloads(fleet, hasRefusedSecurityField),
    subject: 'workloads with an unsafe sysctl or an unsupported security field',
    advice:
      'their next pod does not start; remove the field, or list the sysctl in FLOTILLA_ALLOWED_UNSAFE_SYSCTLS in /etc/flotilla/agent.env',
  }),
  defineRule({
    before,
    reads: ['runtimeClasses', ...WORKLOADS],
    find: (fleet) => {
      const names = new Set(fleet.runtimeClasses.map(({ metadata }) => metadata.name))
      return findWorkloads(fleet, ({ runtimeClassName }) => Boolean(runtimeClassName && !names.has(runtimeClassName)))
    },
    subject: 'workloads whose RuntimeClass does not exist',
    advice: 'their next pod does not start; create it',
  }),
  defineRule({
    before,
    reads: WORKLOADS,
    find: (fleet) =>
      findWorkloads(fleet, (spec) => {
        const names = [...podAmounts({ spec }, 'requests').keys(), ...podAmounts({ spec }, 'limits').keys()]
        return names.some((name) => name.includes('/'))
      }),
    subject: 'workloads that request an extended resource',
    advice: "their next pod waits for it; after the upgrade, add it to a Node's capacity",
  }),
  defineRule({
    before,
    reads: WORKLOADS,
    find: (fleet) =>
      findWorkloads(fleet, ({ volumes = [] }) =>
        volumes.some((volume) => STORAGE_DRIVERS.some((driver) => driver in volume)),
      ),
    subject: 'workloads with a volume of an unsupported type',
    advice: 'their next pod does not start; replace the volume',
  }),
]

export const RULES_BEFORE_0_2: readonly Rule[] = [...DELETIONS, ...TRAFFIC_AND_ACCESS, ...NEW_PODS]

function findMachine({ spec }: Readonly<Pod>, machines: readonly Machine[]): Machine | undefined {
  return machines.find(({ metadata }) => metadata.name === spec.nodeName)
}

function isSelectedByAny(
  owners: readonly (ApiObject & { spec: { selector: Selector } })[],
  object: ApiObject,
): boolean {
  const neighbors = owners.filter((owner) => haveSameNamespace(owner, object))
  return neighbors.some(({ spec }) => selects(spec.selector, object.metadata.labels))
}

function findSpecialAddresses(fleet: Pick<Fleet, 'services' | 'endpoints' | 'endpointSlices'>): ApiObject[] {
  const manualServices = fleet.services.filter(hasManualEndpoints)
  const isManual = (object: ApiObject, serviceName: string | undefined): boolean =>
    manualServices.some((service) => haveSameNamespace(service, object) && service.metadata.name === serviceName)
  const endpoints = fleet.endpoints.filter((each) => {
    const addresses = (each.subsets ?? []).flatMap((subset) => subset.addresses ?? [])
    return isManual(each, each.metadata.name) && addresses.some(({ ip }) => isSpecial(ip))
  })
  const slices = fleet.endpointSlices.filter((slice) => {
    const addresses = (slice.endpoints ?? []).flatMap((endpoint) => endpoint.addresses)
    return isManual(slice, slice.metadata.labels?.[SERVICE_NAME_LABEL]) && addresses.some(isSpecial)
  })
  const services = fleet.services.filter(({ spec }) => spec.externalIPs?.some(isSpecial))
  return [...services, ...endpoints, ...slices]
}

function isSpecial(address: string): boolean {
  return checkSpecialAddress(address) !== undefined
}

/** The servers maintain the endpoints of the Service `kubernetes`. */
function hasManualEndpoints({ metadata, spec }: Readonly<Service>): boolean {
  const isApiService = metadata.namespace === 'default' && metadata.name === 'kubernetes'
  return !isApiService && Object.keys(spec.selector ?? {}).length === 0
}

function listKeys({ matchLabels = {}, matchExpressions = [] }: Selector): string[] {
  return [...Object.keys(matchLabels), ...matchExpressions.map(({ key }) => key)]
}

/** Only the fields that every machine refuses by default. Others depend on its Docker and its kernel. */
function hasRefusedSecurityField({ hostUsers, securityContext, containers, initContainers = [] }: PodSpec): boolean {
  const ofContainers = [...initContainers, ...containers].map((container) => container.securityContext)
  const hasLocalProfile = [securityContext, ...ofContainers].some((each) => each?.seccompProfile?.type === 'Localhost')
  const hasUnmaskedProc = ofContainers.some((each) => each?.procMount === 'Unmasked')
  const hasUnsafeSysctl = (securityContext?.sysctls ?? []).some(({ name }) => !SAFE_SYSCTLS.has(withDots(name)))
  return hostUsers === false || hasLocalProfile || hasUnmaskedProc || hasUnsafeSysctl
}
