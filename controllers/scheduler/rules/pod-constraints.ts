/** Pod-only constraints, as built by `../pods.ts`. They apply during scheduling and are ignored during execution. */
import type { Selector } from '../../../crds/kind/label-selector.ts'
import type { Pressure } from '../../../lib/domain/machines/pressure.ts'

export interface PodConstraints {
  /** `spec.nodeSelector` and node affinity. */
  readonly machines?: NodeAffinityConstraints
  readonly ports?: readonly HostPort[]
  readonly interPod?: InterPodConstraints
  readonly spread?: readonly SpreadTerm[]
  readonly claims?: readonly ClaimConstraint[]
  /** The pod requests devices through `spec.resourceClaims`. */
  readonly hasResourceClaims?: true
  /** The pod tolerates cordoned machines, as DaemonSet pods do. */
  readonly ignoresCordon?: true
  /** Machines with these conditions accept the pod too. */
  readonly toleratedPressures?: readonly Pressure[]
  /** The pod's template, as a Machine's `status.preparedTemplates` would list it. */
  readonly template?: string
  /** The pod's workload, as a Machine's `status.containerFiles` would list it. */
  readonly succession?: Succession
  /** Higher priorities are scheduled first. */
  readonly priority?: number
}

export interface NodeAffinityConstraints {
  readonly labels?: Readonly<Record<string, string>>
  readonly anyOf?: readonly MachineTerm[]
  readonly preferred?: readonly { readonly weight: number; readonly term: MachineTerm }[]
}

/** Both must match. An empty term matches no machine. */
export interface MachineTerm {
  readonly labels?: Selector['matchExpressions']
  /** Only `metadata.name` is supported. */
  readonly fields?: Selector['matchExpressions']
}

export interface ClaimConstraint {
  /** `NAMESPACE/NAME` */
  readonly name: string
  /** Why the claim is unusable on every machine, phrased to follow the claim's name. */
  readonly problem?: string
  /** Absent if the volume is provisioned on the machine of the first Pod. */
  readonly volume?: Pick<NodeAffinityConstraints, 'anyOf'>
  /** The claim is ReadWriteOncePod. */
  readonly isExclusive?: true
  /** For a claim that binds once its first Pod is placed: the available volumes that match it, smallest first. */
  readonly candidates?: readonly ({ readonly name: string } & Pick<NodeAffinityConstraints, 'anyOf'>)[]
  /** No volume can be provisioned for it, so it needs one of the candidates. */
  readonly needsCandidate?: true
}

export interface HostPort {
  readonly port: number
  readonly protocol: string
  /** '' for all addresses. */
  readonly address: string
}

/** Selects pods. Without a selector it matches none. */
export interface PodSelector {
  readonly selector?: Selector
  readonly namespaces: readonly string[]
  /** Additional namespaces. Only the namespace's name label can be matched. */
  readonly namespaceSelector?: Selector
}

export interface InterPodTerm extends PodSelector {
  readonly topologyKey: string
  /** The term matches the pod that declares it. */
  readonly matchesSelf: boolean
}

export interface InterPodConstraints {
  /** Required affinity and anti-affinity. */
  readonly affinity?: readonly InterPodTerm[]
  readonly antiAffinity?: readonly InterPodTerm[]
  /** A negative weight means anti-affinity. */
  readonly preferred?: readonly { readonly weight: number; readonly term: InterPodTerm }[]
}

export interface SpreadTerm extends PodSelector {
  readonly topologyKey: string
  readonly maxSkew: number
  readonly minDomains: number
  readonly isRequired: boolean
  readonly matchesSelf: boolean
}

/** See lib/domain/workloads/container-files.ts. */
export interface Succession {
  readonly key: string
  readonly replicaKey: string
}
