/** Translates a Pod's spec into placement constraints. Pure. */

import { CONFIG_HASH } from '../../crds/keys/compose.ts'
import type { Selector } from '../../crds/kind/label-selector.ts'
import { isComposeObject, SERVICE_LABEL, toTemplateKey } from '../../crds/kubernetes/compose-labels.ts'
import type { Pod } from '../../crds/kubernetes/index.ts'
import { MACHINE_SPREAD } from '../../crds/kubernetes/node-labels.ts'
import { unmergedRequirements } from '../../crds/kubernetes/pod/label-keys.ts'
import { PRESSURES, toleratesPressure } from '../../lib/domain/machines/pressure.ts'
import { toleratedSeconds } from '../../lib/domain/machines/tolerations.ts'
import { replicaKey, successionKey } from '../../lib/domain/workloads/container-files.ts'
import { POD_TEMPLATE_HASH } from '../workloads/shared/template-hash.ts'
import { matchesPodSelector } from './rules/placed-pods.ts'
import type {
  HostPort,
  InterPodConstraints,
  InterPodTerm,
  MachineTerm,
  NodeAffinityConstraints,
  PodConstraints,
  PodSelector,
  SpreadTerm,
} from './rules/pod-constraints.ts'

type Spec = Pod['spec']
type Affinity = NonNullable<Spec['affinity']>
type PodTerm = NonNullable<
  NonNullable<Affinity['podAffinity']>['requiredDuringSchedulingIgnoredDuringExecution']
>[number]
type NodeTerm = NonNullable<
  NonNullable<Affinity['nodeAffinity']>['requiredDuringSchedulingIgnoredDuringExecution']
>['nodeSelectorTerms'][number]

const CORDON = { key: 'node.kubernetes.io/unschedulable', effect: 'NoSchedule' } as const

/** `name` is the scheduler's name for the pod, `pod/NAMESPACE/NAME`. */
export function buildPodConstraints(pod: Readonly<Pod>, name: string): PodConstraints {
  const { spec } = pod
  const machines = buildNodeAffinity(spec)
  const ports = portsOf(spec)
  const interPod = buildPodAffinity(pod, name)
  const spread = (spec.topologySpreadConstraints ?? defaultSpread(pod)).map((term): SpreadTerm => {
    const podSelector = buildPodSelector(pod, term)
    return {
      ...podSelector,
      topologyKey: term.topologyKey,
      maxSkew: term.maxSkew,
      minDomains: term.minDomains ?? 1,
      isRequired: term.whenUnsatisfiable !== 'ScheduleAnyway',
      matchesSelf: matchesSelf(pod, name, podSelector),
    }
  })
  const toleratedPressures = PRESSURES.filter((type) => toleratesPressure(pod, type))
  const configHash = pod.metadata.annotations?.[CONFIG_HASH]
  const key = successionKey(pod)
  return {
    ...(key && { succession: { key, replicaKey: replicaKey(key, pod) } }),
    ...(configHash && { template: toTemplateKey(pod.metadata.namespace ?? '', configHash) }),
    ...(toleratedPressures.length > 0 && { toleratedPressures }),
    ...(machines && { machines }),
    ...(ports.length > 0 && { ports }),
    ...(interPod && { interPod }),
    ...(spread.length > 0 && { spread }),
    ...(toleratedSeconds(spec.tolerations, CORDON) > 0 && { ignoresCordon: true }),
    ...(spec.resourceClaims?.length && { hasResourceClaims: true }),
    ...(spec.priority && { priority: spec.priority }),
  }
}

/**
 * A Compose file has no key that keeps replicas apart. The rule is not in the template, because adding it there would
 * restart the deployed services.
 */
function defaultSpread(pod: Readonly<Pod>): NonNullable<Spec['topologySpreadConstraints']> {
  const { [SERVICE_LABEL]: service, [POD_TEMPLATE_HASH]: revision } = pod.metadata.labels ?? {}
  if (!isComposeObject(pod) || service === undefined || revision === undefined) return []
  const labelSelector = { matchLabels: { [POD_TEMPLATE_HASH]: revision, [SERVICE_LABEL]: service } }
  return [{ ...MACHINE_SPREAD, labelSelector }]
}

function buildNodeAffinity({ nodeSelector, affinity }: Spec): NodeAffinityConstraints | undefined {
  const {
    requiredDuringSchedulingIgnoredDuringExecution: required,
    preferredDuringSchedulingIgnoredDuringExecution: preferred,
  } = affinity?.nodeAffinity ?? {}
  if (!nodeSelector && !required && !preferred) return undefined
  return {
    ...(nodeSelector && { labels: nodeSelector }),
    ...(required && { anyOf: required.nodeSelectorTerms.map(termOf) }),
    ...(preferred && { preferred: preferred.map(({ weight, preference }) => ({ weight, term: termOf(preference) })) }),
  }
}

export function termOf({ matchExpressions, matchFields }: NodeTerm): MachineTerm {
  return { ...(matchExpressions && { labels: matchExpressions }), ...(matchFields && { fields: matchFields }) }
}

function portsOf({ containers, initContainers = [] }: Spec): HostPort[] {
  // Among init containers, only sidecars keep their ports.
  const staying = initContainers.filter(({ restartPolicy }) => restartPolicy === 'Always')
  return [...containers, ...staying].flatMap(({ ports = [] }) =>
    ports.flatMap(({ hostPort, protocol = 'TCP', hostIP }) => {
      const address = hostIP === undefined || hostIP === '0.0.0.0' || hostIP === '::' ? '' : hostIP
      return hostPort ? { port: hostPort, protocol, address } : []
    }),
  )
}

function buildPodAffinity(pod: Readonly<Pod>, name: string): InterPodConstraints | undefined {
  const { podAffinity, podAntiAffinity } = pod.spec.affinity ?? {}
  if (!podAffinity && !podAntiAffinity) return undefined
  const toTerm = (term: PodTerm): InterPodTerm => {
    const podSelector = buildPodSelector(pod, term)
    return { ...podSelector, topologyKey: term.topologyKey, matchesSelf: matchesSelf(pod, name, podSelector) }
  }
  const required = (terms: typeof podAffinity) =>
    (terms?.requiredDuringSchedulingIgnoredDuringExecution ?? []).map(toTerm)
  const preferred = (terms: typeof podAffinity, sign: 1 | -1) =>
    (terms?.preferredDuringSchedulingIgnoredDuringExecution ?? []).map(({ weight, podAffinityTerm }) => ({
      weight: sign * weight,
      term: toTerm(podAffinityTerm),
    }))
  const [affinity, antiAffinity] = [required(podAffinity), required(podAntiAffinity)]
  const soft = [...preferred(podAffinity, 1), ...preferred(podAntiAffinity, -1)]
  return {
    ...(affinity.length > 0 && { affinity }),
    ...(antiAffinity.length > 0 && { antiAffinity }),
    ...(soft.length > 0 && { preferred: soft }),
  }
}

interface PodSelectorTerm {
  readonly labelSelector?: Selector | undefined
  readonly namespaces?: readonly string[] | undefined
  readonly namespaceSelector?: Selector | undefined
  readonly matchLabelKeys?: readonly string[] | undefined
  readonly mismatchLabelKeys?: readonly string[] | undefined
}

function buildPodSelector({ metadata }: Readonly<Pod>, term: PodSelectorTerm): PodSelector {
  const { labelSelector, namespaces = [], namespaceSelector } = term
  // The server merges the keys into a new pod, but not into a template or a pod of an earlier release.
  const byOwnLabels = unmergedRequirements(term, (key) => metadata.labels?.[key])
  const isHere = namespaces.length === 0 && namespaceSelector === undefined
  return {
    namespaces: isHere ? [metadata.namespace ?? ''] : namespaces,
    ...(namespaceSelector && { namespaceSelector }),
    ...(labelSelector && {
      selector: { ...labelSelector, matchExpressions: [...(labelSelector.matchExpressions ?? []), ...byOwnLabels] },
    }),
  }
}

function matchesSelf({ metadata }: Readonly<Pod>, name: string, podSelector: PodSelector): boolean {
  return matchesPodSelector(podSelector, { name, labels: metadata.labels ?? {} })
}
