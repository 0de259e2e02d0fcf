/** One view of the long-running workloads: Deployments, StatefulSets, DaemonSets and service Units. Pure. */

import { UNITS_NAMESPACE } from '../../crds/group.ts'
import type { DaemonSet, Deployment, Pod, StatefulSet, Unit } from '../../crds/index.ts'
import { selects } from '../../crds/kind/label-selector.ts'
import { isComposeObject } from '../../crds/kubernetes/compose-labels.ts'
import { podLevelResources } from '../../crds/kubernetes/pod/pod-resources.ts'
import { declaresReplicas } from '../../crds/kubernetes/replicated-claims.ts'
import { isMirror } from '../../crds/machine/mirror.ts'
import { isGlobal, isParent, parentUid } from '../../crds/unit/unit-set.ts'
import { parseValidUnit } from '../../crds/unit/unit-trigger.ts'
import { hasDurableState } from '../../lib/domain/backups/state-directories.ts'
import { formatRef, type ObjectRef } from '../../lib/domain/diagnosis/report.ts'
import { isActive } from '../../lib/domain/workloads/pod-state.ts'
import { selectsPrimary } from '../../lib/domain/workloads/primary-service.ts'
import { isPinnedToMachine, mayLeaveState } from '../../lib/domain/workloads/unit-failover.ts'
import { writableVolumes } from '../../lib/domain/workloads/writable-volumes.ts'
import type { Facts } from './facts.ts'

export const APPLICATION_FACTS = ['deployments', 'statefulSets', 'daemonSets', 'units', 'pods', 'services'] as const
export type ApplicationFacts = Pick<Facts, (typeof APPLICATION_FACTS)[number]>
type Labels = Readonly<Record<string, string>>

export interface Application {
  readonly object: ObjectRef
  /** The namespace of its Services and budgets. */
  readonly namespace: string
  /** Those of its pods or instances. */
  readonly labels: Labels
  /** Whether it is a Compose service, whose next apply reverts any change that is not in the file. */
  readonly isCompose: boolean
  /** Undefined if it runs on every machine. */
  readonly replicas: number | undefined
  /** False for a Unit without `spec.replicas`. */
  readonly isScalable: boolean
  /** Its pods or instances. `ref` is in the format of `formatRef`. */
  readonly members: readonly { readonly ref: string; readonly machine: string | undefined }[]
  /** The Services that select it. */
  readonly services: Facts['services']
  readonly images: readonly string[]
  readonly missingRequests: readonly string[]
  readonly hasProbe: boolean
  /** Without such a rule, the scheduler places its replicas by load alone. */
  readonly spreadsOverMachines: boolean
  /** A second replica would not share the data, or would corrupt it. */
  readonly hasData: boolean
  /** Whether it declares that each member holds a copy of the same data. */
  readonly replicatesData: boolean
  /** Whether a failover would start it without its data. */
  readonly mayLeaveState: boolean
  readonly isExclusive: boolean
  /** Whether its spec ties it to one machine. */
  readonly isPinned: boolean
}

const RESOURCES = ['cpu', 'memory']

/** Omits what is stopped or scaled to zero. */
export function listApplications(facts: ApplicationFacts): Application[] {
  const applications = [
    ...facts.deployments.map((workload) => describeWorkload('Deployment', workload, facts)),
    ...facts.statefulSets.map((workload) => describeStatefulSet(workload, facts)),
    ...facts.daemonSets.map((workload) => describeWorkload('DaemonSet', workload, facts)),
    ...facts.units.filter(isLongRunning).map((unit) => describeUnit(unit, facts)),
  ]
  return applications.filter(({ replicas }) => replicas !== 0)
}

function isLongRunning(unit: Readonly<Unit>): boolean {
  const { desiredState, unitName = unit.metadata.name } = unit.spec
  if (desiredState !== 'launched' || !unitName.endsWith('.service') || parentUid(unit) || isMirror(unit)) return false
  return parseValidUnit(unit.spec)?.all('Service', 'Type').at(-1) !== 'oneshot'
}

function describeStatefulSet(set: StatefulSet, facts: ApplicationFacts): Application {
  const application = describeWorkload('StatefulSet', set, facts)
  const primaryServices = facts.services.filter((service) => selectsPrimary(service, set))
  return { ...application, services: [...application.services, ...primaryServices] }
}

function describeWorkload(
  kind: string,
  workload: Deployment | StatefulSet | DaemonSet,
  facts: ApplicationFacts,
): Application {
  const { metadata, spec } = workload
  const { name, namespace = '' } = metadata
  const template = { spec: spec.template.spec ?? { containers: [] } }
  const labels = spec.template.metadata?.labels ?? {}
  const isCompose = isComposeObject({ metadata: { labels } })
  const pods = facts.pods.filter(
    (pod) => pod.metadata.namespace === namespace && isActive(pod) && selects(spec.selector, pod.metadata.labels),
  )
  // A LimitRange adds requests to the pods, but not to the template.
  const isRequested = (resource: string): boolean =>
    hasRequest(template, resource) || (pods.length > 0 && pods.every((pod) => hasRequest(pod, resource)))
  return {
    object: { kind, namespace, name },
    namespace,
    labels,
    isCompose,
    replicas: 'replicas' in spec ? spec.replicas : undefined,
    isScalable: kind !== 'DaemonSet',
    members: pods.map((pod) => ({ ref: formatRef({ kind: 'Pod', ...pod.metadata }), machine: pod.spec.nodeName })),
    services: findServices(namespace, labels, facts),
    images: template.spec.containers.flatMap(({ image }) => image ?? []),
    missingRequests: RESOURCES.filter((resource) => !isRequested(resource)),
    hasProbe: template.spec.containers.some(({ readinessProbe }) => readinessProbe),
    hasData:
      kind === 'StatefulSet' ||
      writableVolumes(template).some((volume) => volume.persistentVolumeClaim ?? volume.hostPath),
    spreadsOverMachines: isCompose || hasMachineRule(template.spec.topologySpreadConstraints),
    replicatesData: kind === 'StatefulSet' && declaresReplicas({ metadata }),
    mayLeaveState: false,
    isExclusive: false,
    isPinned: Boolean(template.spec.nodeName ?? template.spec.nodeSelector?.['kubernetes.io/hostname']),
  }
}

/** A container's request defaults to its limit. */
function hasRequest({ spec }: Pick<Pod, 'spec'>, resource: string): boolean {
  if (resource in (podLevelResources(spec)?.requests ?? {})) return true
  return spec.containers.every(({ resources }) => resource in { ...resources?.limits, ...resources?.requests })
}

function describeUnit(unit: Readonly<Unit>, facts: ApplicationFacts): Application {
  const { metadata, spec } = unit
  const instances = isParent(unit) ? facts.units.filter((other) => parentUid(other) === metadata.uid) : [unit]
  const labels = (isParent(unit) ? spec.template?.labels : metadata.labels) ?? {}
  return {
    object: { kind: 'Unit', name: metadata.name },
    namespace: UNITS_NAMESPACE,
    labels,
    isCompose: false,
    replicas: isGlobal(spec) ? undefined : (spec.replicas ?? 1),
    isScalable: spec.replicas !== undefined,
    members: instances.map((each) => ({
      ref: formatRef({ kind: 'Unit', ...each.metadata }),
      machine: each.spec.machineName,
    })),
    services: findServices(UNITS_NAMESPACE, labels, facts),
    images: [],
    missingRequests: RESOURCES.filter((resource) => spec.resources?.requests?.[resource] === undefined),
    hasProbe: spec.readinessProbe !== undefined,
    hasData: instances.some(hasDurableState),
    replicatesData: false,
    mayLeaveState: mayLeaveState(unit),
    spreadsOverMachines: hasMachineRule(spec.placement?.spread),
    isExclusive: spec.failover === 'exclusive',
    isPinned: spec.failover === 'none' || isPinnedToMachine(unit),
  }
}

function findServices(namespace: string, labels: Labels, { services }: ApplicationFacts): Facts['services'] {
  return services.filter(
    ({ metadata, spec: { selector = {} } }) =>
      metadata.namespace === namespace &&
      Object.keys(selector).length > 0 &&
      selects({ matchLabels: selector }, labels),
  )
}

function hasMachineRule(rules: readonly { readonly topologyKey?: string | undefined }[] = []): boolean {
  return rules.some(({ topologyKey }) => topologyKey === 'kubernetes.io/hostname')
}
