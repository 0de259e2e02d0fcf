/** What only a Pod can ask of its place, as `../pods.ts` reads it. Rules about it are kept for its coming, not for its staying. */
import type { Selector } from '../../../crds/label-selector.ts'
import type { Pressure } from '../../../crds/machine-pressure.ts'

export interface PodWishes {
  /** `spec.nodeSelector`, and the node affinity beside it. */
  readonly machines?: MachineWishes
  readonly ports?: readonly HostPort[]
  readonly neighbours?: NeighbourWishes
  readonly spread?: readonly SpreadTerm[]
  readonly claims?: readonly ClaimWish[]
  /** Cordoned machines take it too, as those of a DaemonSet. */
  readonly ignoresCordon?: true
  /** Machines with these conditions accept the pod too. */
  readonly toleratedPressures?: readonly Pressure[]
  /** The higher go first. */
  readonly priority?: number
}

export interface MachineWishes {
  readonly labels?: Readonly<Record<string, string>>
  /** One of them is enough. */
  readonly anyOf?: readonly MachineTerm[]
  readonly preferred?: readonly { readonly weight: number; readonly term: MachineTerm }[]
}

/** Both hold; with neither it finds nothing. */
export interface MachineTerm {
  readonly labels?: Selector['matchExpressions']
  /** `metadata.name` is all there is. */
  readonly fields?: Selector['matchExpressions']
}

export interface ClaimWish {
  /** `NAMESPACE/NAME` */
  readonly name: string
  /** Why no machine will do, as the end of a sentence about it. */
  readonly trouble?: string
  /** Absent: it is made where the first Pod comes. */
  readonly volume?: Pick<MachineWishes, 'anyOf'>
  /** The claim is ReadWriteOncePod. */
  readonly isExclusive?: true
  /** For a claim that binds once its first Pod is placed: the available volumes that match it, smallest first. */
  readonly candidates?: readonly ({ readonly name: string } & Pick<MachineWishes, 'anyOf'>)[]
  /** No volume can be provisioned for it, so it needs one of the candidates. */
  readonly needsCandidate?: true
}

export interface HostPort {
  readonly port: number
  readonly protocol: string
  /** '' for all addresses. */
  readonly address: string
}

/** Which pods are meant; without a selector none. */
export interface PodsMeant {
  readonly selector?: Selector
  readonly namespaces: readonly string[]
  /** More namespaces, by their name alone. */
  readonly namespaceSelector?: Selector
}

export interface NeighbourTerm extends PodsMeant {
  readonly topologyKey: string
  /** The pod that asks is one of those meant. */
  readonly isSelf: boolean
}

export interface NeighbourWishes {
  /** Where such pods are, or where they are not. */
  readonly near?: readonly NeighbourTerm[]
  readonly apart?: readonly NeighbourTerm[]
  /** Below zero: rather apart. */
  readonly preferred?: readonly { readonly weight: number; readonly term: NeighbourTerm }[]
}

export interface SpreadTerm extends PodsMeant {
  readonly topologyKey: string
  readonly maxSkew: number
  readonly minDomains: number
  readonly isHard: boolean
  readonly isSelf: boolean
}
