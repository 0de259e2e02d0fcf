/** Predicts the effects of a write to a Unit, including its instances. */

import { isDeepStrictEqual } from 'node:util'
import { isActiveUnit } from '../../controllers/scheduler/cache/index.ts'
import { getPlacementRequest } from '../../controllers/scheduler/rules/placement-request.ts'
import { type Instance, instancesOf, withBinding } from '../../controllers/unit-set/instances.ts'
import { sourceFor } from '../../crds/backup/volume-backup.ts'
import { INSTANCE_OF } from '../../crds/keys/workloads.ts'
import type { ApiObject } from '../../crds/kind/kind.ts'
import { DataCopy } from '../../crds/machine/data-copy.ts'
import type { Unit } from '../../crds/unit/unit.ts'
import { isBoundByOwner, isGlobal, isParent } from '../../crds/unit/unit-set.ts'
import { hasDurableState } from '../../lib/domain/backups/state-directories.ts'
import { copiesOf } from '../../lib/domain/data-copies/copies.ts'
import { maxUnavailableOf } from '../../lib/domain/workloads/max-unavailable.ts'
import { ownerReference } from '../../lib/domain/workloads/owner-references.ts'
import { readRestartStamp, withRestartStamp } from '../../lib/domain/workloads/unit-restart-request.ts'
import { describeEffects, effectOf, type Pair } from './effects.ts'
import type { StoreView } from './predictor.ts'
import type { PlacementSimulator } from './simulator.ts'

export function predictUnitWrite(
  { before, after }: Pair,
  places: PlacementSimulator,
  store: StoreView,
): readonly string[] {
  const children = before?.metadata.uid
    ? places.ownedBy(before.metadata.uid).map((one) => store.read(one) as unknown as Unit)
    : []
  const single: Pair = {
    before: before && !isParent(before) ? before : undefined,
    after: after && !isParent(after) ? after : undefined,
  }
  const pairs = [...(single.before || single.after ? [single] : []), ...pairsOf(after, children, places)]
  return describePairs(withInheritedState(pairs, store), places, paceOf(after, pairs.length))
}

/** A new Unit returns to the state of a deleted one with the same name. */
function withInheritedState(pairs: readonly Pair[], store: StoreView): Pair[] {
  let copies: DataCopy[] | undefined
  return pairs.map((pair) => {
    const { before, after } = pair
    if (before || !after || !hasDurableState(after)) return pair
    copies ??= [...store.list(DataCopy)].map((stored) => store.read(stored) as DataCopy)
    const [newest] = copiesOf(copies, sourceFor(after.metadata))
    if (newest?.status?.reason !== 'OwnerDeleted') return pair
    return { before, after: { ...after, status: { state: { machineName: newest.spec.machineName } } } }
  })
}

/** At most this many instances are simulated. */
const MAX_PLACED = 500

function describePairs(pairs: readonly Pair[], places: PlacementSimulator, pace: string): string[] {
  const settled = new Map(pairs.map((pair) => [pair, findUnchangedMachine(pair)]))
  const open = pairs.filter((pair) => pair.after && settled.get(pair) === undefined)
  const simulated = open.slice(0, MAX_PLACED)
  const leaving = pairs.filter(({ after }) => after === undefined)
  const found = places.place(
    simulated.flatMap(({ after }) => after ?? []),
    [...simulated, ...leaving].flatMap(({ before }) => before?.metadata.name ?? []),
  )
  const left = new Set(open.slice(MAX_PLACED))
  const effects = pairs
    .filter((pair) => !left.has(pair))
    .flatMap((pair) => effectOf(pair, settled.get(pair) ?? found.get(pair.after?.metadata.name ?? '')) ?? [])
  const rest = left.size > 0 ? [`${left.size} more instances were not simulated`] : []
  return [...describeEffects(effects, pace), ...rest]
}

/** Returns the unit's machine if its constraints are unchanged, or undefined if it must be simulated. */
function findUnchangedMachine({ before, after }: Pair): string | undefined {
  const { machineName } = after?.spec ?? {}
  if (after && isActiveUnit(after) && isBoundByOwner(after)) return machineName
  if (!before || !after || !machineName || before.spec.machineName !== machineName) return undefined
  return isActiveUnit(before) &&
    isActiveUnit(after) &&
    isDeepStrictEqual(getPlacementRequest(before), getPlacementRequest(after))
    ? machineName
    : undefined
}

/** Pairs each current instance with its desired version. */
function pairsOf(
  parent: Readonly<Unit> | undefined,
  children: readonly Readonly<Unit>[],
  places: PlacementSimulator,
): Pair[] {
  const known = new Map(children.map((child) => [child.metadata.name, child]))
  const wanted = parent && isParent(parent) ? instancesOf(parent, keysOf(parent, children, places)) : []
  const pairs = wanted.map((instance): Pair => {
    const child = known.get(instance.name)
    known.delete(instance.name)
    return { before: child, after: parent && instanceUnit(parent, instance, child) }
  })
  return [...pairs, ...Array.from(known.values(), (child): Pair => ({ before: child, after: undefined }))]
}

function keysOf(
  parent: Readonly<Unit>,
  children: readonly Readonly<Unit>[],
  places: PlacementSimulator,
): readonly string[] {
  if (isGlobal(parent.spec)) return places.placeGlobal(parent, children)
  return Array.from({ length: parent.spec.replicas ?? 0 }, (_, at) => String(at + 1))
}

function instanceUnit(parent: Readonly<Unit>, { name, spec }: Instance, child: Readonly<Unit> | undefined): Unit {
  const { labels = {}, annotations = {} } = parent.spec.template ?? {}
  const metadata = {
    ...child?.metadata,
    name,
    labels,
    annotations: { ...annotations, [INSTANCE_OF]: parent.metadata.name },
    ownerReferences: [ownerReference(parent as unknown as ApiObject)],
  }
  if (child === undefined) return { ...parent, metadata, spec }
  const stamped = withRestartStamp(spec, readRestartStamp(child.spec))
  return { ...parent, ...child, metadata, spec: withBinding(child.spec, stamped) }
}

function paceOf(parent: Readonly<Unit> | undefined, instances: number): string {
  if (parent === undefined || !isParent(parent)) return ''
  const atOnce = maxUnavailableOf(parent.spec.maxUnavailable, instances)
  if (atOnce === 0) return ', once spec.maxUnavailable is more than 0'
  return atOnce === 1 ? ', one at a time' : `, ${atOnce} at a time`
}
