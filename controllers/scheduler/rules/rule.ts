/**
 * The interface of a placement rule. Each rule is one file that declares its inputs, its filter and score, what
 * invalidates its cached results, and its messages. Filters and scores are pure; only indexes hold state.
 */
import type { Machine } from '../../../crds/machine/machine.ts'
import type { Unit } from '../../../crds/unit/unit.ts'
import type { XFleet } from '../../../crds/unit/x-fleet.ts'
import type { PodConstraints } from './pod-constraints.ts'

type Spec = Readonly<Unit['spec']>
/** `pod` holds the constraints that only Pods have. */
export type Placement = NonNullable<Spec['placement']> & { readonly pod?: PodConstraints }

/** The parts of a unit that rules read. Constraints from [X-Fleet] and `spec.placement` both apply. */
export interface RuleInput {
  /** The unit's name on the machine, by which other units refer to it. */
  readonly alias: string
  readonly xFleet: XFleet
  readonly placement: Placement
  readonly spec: Omit<Spec, 'machineName' | 'desiredState'>
  /** The key of the unit's group (groups.ts). */
  readonly group: string
  readonly stateLocation: StateLocation | undefined
}

/** Where the current copy of a unit's state directories is. */
export interface StateLocation {
  readonly unitName: string
  readonly machineName: string
  /** If false, the unit only prefers that machine. */
  readonly isRequired: boolean
}

/** A unit's identity and its constraints for each rule. */
export interface PlacementRequest {
  /** The object's unique name. */
  readonly name: string
  readonly alias: string
  readonly labels: Readonly<Record<string, string>>
  readonly group: string
  /** The label whose value defines the unit's group. */
  readonly countBy: string | undefined
  /** Indexed by `Rule.constraintIndex`. Use `Rule.constraintOf` for typed access. */
  readonly constraints: readonly unknown[]
  /** Equal for units with the same machine-only constraints; '' for units without any. */
  readonly signature: string
}

/** The scheduler names pods `pod/NAMESPACE/NAME`. */
export const POD_PREFIX = 'pod/'

export function isPod({ name }: Pick<PlacementRequest, 'name'>): boolean {
  return name.startsWith(POD_PREFIX)
}

interface RuleDefinition<Constraint> {
  /** Unique. Appears in `flotilla why -o json`. */
  readonly name: string
  /** The result depends only on the machine, not on its units, and is shared by all units with equal constraints. */
  readonly isMachineOnly: boolean
  /**
   * A placed unit that violates the rule is evicted. Newly placed units and units on changed machines are rechecked. If
   * other units can cause a violation, `index` must report the affected ones.
   */
  readonly requiredDuringExecution: boolean
  /** The rule checks capacity, which may have been reassigned by the time an evicted unit returns. */
  readonly checksCapacity?: boolean
  /** The rule spreads instances over machines, so it does not apply to Global units. */
  readonly spreadsInstances?: boolean
  /** One unit's constraint also restricts units that declare none, including Global ones. */
  readonly isSymmetric?: boolean
  /** No single command resolves a rejection by this rule. */
  readonly isHardToResolve?: boolean
  /** Extracts the unit's constraint, if any. Units whose constraints are equal as JSON share cached results. */
  constraint?(unit: RuleInput): Constraint | undefined
  /** Narrows the search to a small set of candidate machines. */
  preFilter?(constraint: Constraint | undefined, cluster: Cluster): ReadonlySet<Host> | undefined
  /** Returns undefined if the rule cannot reject any machine for this unit. */
  filter?(constraint: Constraint | undefined, request: PlacementRequest, cluster: Cluster): Filter | undefined
  /** The lowest score wins. Returns undefined if the unit has no preference. */
  score?(constraint: Constraint | undefined, request: PlacementRequest, cluster: Cluster): Score | undefined
  /** State that the rule maintains as units, machines and time change. */
  readonly index?: IndexFactory<Index>
  /** The fields of the spec that the rule ignores. */
  unsupportedFields?(spec: Spec): readonly string[]
  readonly cacheHints?: CacheHints<Constraint>
}

/**
 * Tells the cache when a rule's results change. Without hints, a machine is reevaluated only when its labels or its
 * units change, or when another rule's `machineFields` do.
 */
interface CacheHints<Constraint> {
  /** The machine fields that the rule reads, besides name and labels. */
  machineFields?(machine: Readonly<Machine>): unknown
  /** Must increase with every change that invalidates a result, other than changes on the machine itself. */
  version?(constraint: Constraint | undefined, request: PlacementRequest, cluster: Cluster): number
  /** Whether another unit refers to this one. Its results are then not shared, and any unit change invalidates them. */
  isReferenced?(request: PlacementRequest, cluster: Cluster): boolean
  /** Lower bound of the score, at which the search stops. */
  minScore?(constraint: Constraint | undefined, request: PlacementRequest, cluster: Cluster): number
}

export interface Rule<Constraint = unknown> extends RuleDefinition<Constraint> {
  /** The rule's index in `PlacementRequest.constraints`. */
  readonly constraintIndex: number
  constraintOf(request: PlacementRequest): Constraint | undefined
}

let ruleCount = 0

export function createRule<Constraint>(definition: RuleDefinition<Constraint>): Rule<Constraint> {
  const constraintIndex = ruleCount++
  const constraintOf = ({ constraints }: PlacementRequest) => constraints[constraintIndex] as Constraint | undefined
  return { ...definition, constraintIndex, constraintOf }
}

/** A rule prepared for one unit. */
export interface Filter {
  readonly rejects: (host: Host) => boolean
  /** Explains the rejection. Called only if `rejects` is true. */
  readonly explain: (host: Host) => Omit<Rejection, 'rule'>
}

export type Score = (host: Host) => number

export interface Rejection {
  readonly rule: string
  /** Human-readable. Must be identical for machines that are rejected for the same cause. */
  readonly reason: string
  /** Machine-specific information. */
  readonly detail?: string
  /** A command or instruction that resolves the rejection. */
  readonly fix: string
  /** The unit requires a different machine, so a fix on this one is suggested last. */
  readonly needsOtherMachine?: boolean
}

/** A machine and its units, including the decisions of the current round. */
export interface Host {
  readonly name: string
  /** Position in `Cluster.hosts`. Changes when machines are added or removed. */
  readonly index: number
  /** A small integer that is stable for the host's lifetime. */
  readonly id: number
  readonly machine: Readonly<Machine>
  readonly labels: Readonly<Record<string, string>>
  readonly requests: ReadonlySet<PlacementRequest>
}

export interface Cluster {
  /** Sorted by name. */
  readonly hosts: readonly Host[]
  getHost(name: string): Host | undefined
  getRequest(name: string): PlacementRequest | undefined
  /** The values of a label on the unit's eligible machines. Returns the same array until a machine changes. */
  domains(request: PlacementRequest, topologyKey: string): readonly string[]
  index<T extends Index>(make: IndexFactory<T>): T
  /** Increases when a unit is added or removed or its constraints change. */
  readonly unitChanges: number
  /** Increases when a machine is added, changed or removed. */
  readonly machineChanges: number
}

/** Receives every change, so that filters need not scan the cluster. Rules share one instance per cluster. */
export interface Index {
  /** Called before the unit is placed or evaluated. */
  add?(request: PlacementRequest): void
  /** Called after the unit has left its machine. */
  remove?(request: PlacementRequest): void
  /** The unit was placed (1) or removed (-1). `isTrial`: the move will be undone and must not invalidate anything. */
  move?(request: PlacementRequest, host: Host, by: 1 | -1, isTrial: boolean): void
  /** Called before a machine's fields change. */
  beforeChange?(host: Host): void
  /** Called after a machine was added or changed. */
  afterChange?(host: Host): void
  /** Called after a machine and its placements were removed. */
  removeHost?(host: Host): void
  /** The times (`Time.nowMs`) at which a machine's results change without an event. May include past times. */
  changesAt?(): Iterable<readonly [host: Host, atMs: number]>
  /** Recomputes the index and describes the first inconsistency. */
  findInconsistency?(hosts: readonly Host[]): string | undefined
}

export type IndexFactory<T extends Index> = (units: IndexContext) => T

export interface Time {
  /** Monotonic time. */
  readonly nowMs: number
  /** Wall-clock time. */
  readonly wallMs: number
}

/** The context in which an index looks up units and reports invalidations. */
export interface IndexContext extends Pick<Cluster, 'index'> {
  readonly time: Time
  /** The cluster serves a simulation, so the age of a change is known only from timestamps in the objects. */
  readonly isSnapshot: boolean
  all(): Iterable<PlacementRequest>
  /** Looks up by object name or by name on the machine. */
  findByName(name: string): readonly PlacementRequest[]
  findByAlias(alias: string): readonly PlacementRequest[]
  hostOf(request: PlacementRequest): Host | undefined
  /** Marks the unit to be rechecked for eviction. */
  recheck(name: string): void
  /** Invalidates the cached results for this machine. */
  invalidate(host: Host): void
}

/** Returns the union of the lists, or undefined if it is empty. */
export function mergeUnique<T>(...lists: readonly (readonly T[] | undefined)[]): readonly T[] | undefined {
  let found: readonly T[] | undefined
  for (const list of lists) if (list && list.length > 0) found = found ? [...found, ...list] : list
  return found && found.length > 1 ? [...new Set(found)] : found
}
