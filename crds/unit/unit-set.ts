/** A unit set is a Unit that has `replicas` or is Global. Its instances are Units that it owns. */

import { FLOTILLA } from '../group.ts'
import { INSTANCE_OF } from '../keys/workloads.ts'
import type { Metadata } from '../kind/kind.ts'
import { isMirror } from '../machine/mirror.ts'
import { readXFleet } from './x-fleet.ts'

interface SpecLike {
  readonly content?: string
  readonly replicas?: number | undefined
  readonly placement?: { readonly global?: boolean | undefined } | undefined
}
interface UnitLike {
  readonly metadata: Readonly<Metadata>
  readonly spec: SpecLike
}

const memo = new WeakMap<SpecLike, boolean>()

/** Checks both the unit file and the fields. Cached by spec object, which informers never modify in place. */
export function isGlobal(spec: SpecLike): boolean {
  let known = memo.get(spec)
  if (known === undefined) {
    known = spec.placement?.global === true || readXFleet(spec.content ?? '').global
    memo.set(spec, known)
  }
  return known
}

export function parentUid(unit: Pick<UnitLike, 'metadata'>): string | undefined {
  return findParent(unit)?.uid
}

export function parentName(unit: Pick<UnitLike, 'metadata'>): string | undefined {
  return findParent(unit)?.name
}

function findParent({ metadata }: Pick<UnitLike, 'metadata'>) {
  return metadata.ownerReferences?.find(
    ({ controller, kind, apiVersion }) => controller && kind === 'Unit' && apiVersion.startsWith(`${FLOTILLA.group}/`),
  )
}

/**
 * A parent is never bound to a machine. An instance is never a parent, although it inherits its parent's Global
 * setting.
 */
export function isParent(unit: UnitLike): boolean {
  const isInstance = parentUid(unit) !== undefined || unit.metadata.annotations?.[INSTANCE_OF] !== undefined
  return !isInstance && !isMirror(unit) && (unit.spec.replicas !== undefined || isGlobal(unit.spec))
}

/** Only the unit-set controller binds an instance of a Global unit, and only its own machine binds a mirror. */
export function isBoundByOwner(unit: UnitLike): boolean {
  return isMirror(unit) || (parentUid(unit) !== undefined && isGlobal(unit.spec))
}
