/**
 * Pure drain rules: how a drain is requested and which units it moves. Shared by the drain controller and the API
 * server's support for `kubectl drain`.
 */

import { DRAIN_TAINT } from '../keys/machines.ts'
import type { Unit } from '../unit/unit.ts'
import { isBoundByOwner, isParent } from '../unit/unit-set.ts'
import { readXFleet } from '../unit/x-fleet.ts'
import type { Machine } from './machine.ts'

/** Machine condition: True when no movable units remain. */
export const DRAINED = 'Drained'
/** Its reason when the workloads have left, but DNS caches may still hold the machine's address. */
export const AWAITING_DNS = 'AwaitingDNS'

const DEFAULT_PARALLEL = 4
const MAX_PARALLEL = 1_000

type Taint = NonNullable<NonNullable<Machine['spec']>['taints']>[number]
type Toleration = NonNullable<NonNullable<Unit['spec']['placement']>['tolerations']>[number]

export function drainTaint({ spec }: Pick<Machine, 'spec'>): Taint | undefined {
  return spec?.taints?.find(({ key, effect }) => key === DRAIN_TAINT && effect === 'NoSchedule')
}

export function withoutDrain({ spec }: Pick<Machine, 'spec'>): Taint[] {
  return (spec?.taints ?? []).filter(({ key, effect }) => key !== DRAIN_TAINT || effect !== 'NoSchedule')
}

export function withDrain(machine: Pick<Machine, 'spec'>, parallel?: number): Taint[] {
  const value = parallel === undefined ? {} : { value: String(parallel) }
  return [...withoutDrain(machine), { key: DRAIN_TAINT, effect: 'NoSchedule', ...value }]
}

/** Uncordoning a machine, with any tool, ends its drain. */
export function isDraining(machine: Pick<Machine, 'spec'>): boolean {
  return machine.spec?.unschedulable === true && drainTaint(machine) !== undefined
}

export function drainParallelism(machine: Pick<Machine, 'spec'>): number {
  const requested = Number(drainTaint(machine)?.value)
  return Number.isInteger(requested) && requested >= 1 ? Math.min(requested, MAX_PARALLEL) : DEFAULT_PARALLEL
}

/** Units that must be moved together. */
export interface DrainGroup {
  /** Sorted by name, except that MachineOf targets precede the units that follow them. */
  readonly units: readonly Readonly<Unit>[]
  /** Why the units cannot be moved, or undefined if they can. */
  readonly blockedReason: string | undefined
}

/**
 * Groups the units assigned to the machine, sorted by each group's first name. Omits instances of Global units, which
 * are tied to the machine, and units that are already stopping.
 */
export function findDrainGroups(machine: string, units: readonly Readonly<Unit>[]): DrainGroup[] {
  const placed = units
    .filter((unit) => unit.spec.machineName === machine && isMovable(unit))
    .toSorted((a, b) => (a.metadata.name < b.metadata.name ? -1 : 1))
  const followed = buildPeerGraph(placed)
  const groups: DrainGroup[] = []
  const seen = new Set<Readonly<Unit>>()
  for (const unit of placed) {
    if (seen.has(unit)) continue
    const members = findConnected(unit, followed.either)
    for (const member of members) seen.add(member)
    const inOrder = sortByPeerOrder(
      placed.filter((each) => members.has(each)),
      followed.by,
    )
    groups.push({ units: inOrder, blockedReason: explainGroupPinned(inOrder) })
  }
  return groups
}

function isMovable(unit: Readonly<Unit>): boolean {
  const isStopping = unit.metadata.deletionTimestamp !== undefined || unit.spec.desiredState === 'inactive'
  return !isStopping && !isParent(unit) && !isBoundByOwner(unit)
}

type Relation = ReadonlyMap<Readonly<Unit>, ReadonlySet<Readonly<Unit>>>

/** The MachineOf relation among these units, directed (`by`) and undirected (`either`). */
function buildPeerGraph(units: readonly Readonly<Unit>[]): { readonly by: Relation; readonly either: Relation } {
  const named = new Map<string, Readonly<Unit>[]>()
  for (const unit of units)
    for (const name of new Set([unit.metadata.name, aliasOf(unit)])) named.set(name, [...(named.get(name) ?? []), unit])
  const by = new Map(units.map((unit) => [unit, new Set(peersOf(unit).flatMap((name) => named.get(name) ?? []))]))
  const either = new Map(units.map((unit) => [unit, new Set(by.get(unit))]))
  for (const [follower, leaders] of by) for (const leader of leaders) either.get(leader)?.add(follower)
  return { by, either }
}

function aliasOf({ metadata, spec }: Readonly<Unit>): string {
  return spec.unitName ?? metadata.name
}

function peersOf(unit: Readonly<Unit>): string[] {
  const alias = aliasOf(unit)
  const peers = [...readXFleet(unit.spec.content, alias).machineOf, ...(unit.spec.placement?.machineOf ?? [])]
  return peers.filter((peer) => peer !== alias)
}

function findConnected(from: Readonly<Unit>, relation: Relation): Set<Readonly<Unit>> {
  const found = new Set([from])
  for (const unit of found) for (const next of relation.get(unit) ?? []) found.add(next)
  return found
}

/** Topological order that otherwise keeps the name order. In a cycle, the first unit visited comes last. */
function sortByPeerOrder(units: readonly Readonly<Unit>[], follows: Relation): Readonly<Unit>[] {
  const seen = new Set<Readonly<Unit>>()
  const ordered = new Set<Readonly<Unit>>()
  for (const unit of units) {
    const trail = [unit]
    for (let top = trail.at(-1); top; top = trail.at(-1)) {
      seen.add(top)
      const leader = [...(follows.get(top) ?? [])].find((each) => !seen.has(each))
      if (leader) trail.push(leader)
      else ordered.add(trail.pop() ?? top)
    }
  }
  return [...ordered]
}

function explainGroupPinned(units: readonly Readonly<Unit>[]): string | undefined {
  const [first, why] = units.map((unit) => [unit, explainUnitPinned(unit)] as const).find(([, reason]) => reason) ?? []
  if (first === undefined || why === undefined) return undefined
  return units.length === 1 ? why : `with ${first.metadata.name}: ${why}`
}

function explainUnitPinned({ spec }: Readonly<Unit>): string | undefined {
  if (spec.failover === 'none') return 'its failover is none'
  return spec.placement?.tolerations?.some(toleratesDrain) ? `it tolerates ${DRAIN_TAINT}` : undefined
}

/** As in Kubernetes, an empty key matches all keys and an empty effect matches all effects. */
function toleratesDrain({ key = '', operator = 'Equal', effect = 'NoSchedule' }: Toleration): boolean {
  if (effect !== 'NoSchedule') return false
  return key === '' ? operator === 'Exists' : key === DRAIN_TAINT
}
