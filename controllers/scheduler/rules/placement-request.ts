/** Extracts a unit's constraints for all rules. */
import { isDeepStrictEqual } from 'node:util'
import type { Unit } from '../../../crds/unit/unit.ts'
import { readXFleet } from '../../../crds/unit/x-fleet.ts'
import { groupOf } from './groups.ts'
import { RULES } from './index.ts'
import type { PlacementRequest, RuleInput } from './rule.ts'
import { readStateLocation } from './state.ts'

const memo = new WeakMap<Readonly<Unit>, PlacementRequest>()

/** Memoized by object, because informers never mutate one. */
export function getPlacementRequest(unit: Readonly<Unit>): PlacementRequest {
  let known = memo.get(unit)
  if (!known) {
    known = buildPlacementRequest(unit)
    memo.set(unit, known)
  }
  return known
}

/** Reuses the previous result if the constraints are unchanged, which keeps caches keyed by it valid. */
export function reusePlacementRequest(unit: Readonly<Unit>, before: Readonly<Unit>): PlacementRequest {
  const known = memo.get(before)
  if (!known || memo.has(unit) || !hasSameConstraints(unit, before)) return getPlacementRequest(unit)
  memo.set(unit, known)
  return known
}

/** Must compare every field that `buildPlacementRequest` reads. */
function hasSameConstraints(
  { metadata: a, spec, status }: Readonly<Unit>,
  { metadata: b, spec: before, status: statusBefore }: Readonly<Unit>,
): boolean {
  const isSameUnit = a.name === b.name && isSame(a.labels, b.labels) && isSame(a.ownerReferences, b.ownerReferences)
  const isSameState = status?.state?.machineName === statusBefore?.state?.machineName
  return isSameUnit && isSameState && isSameSpec(spec, before) && isSameSpec(before, spec)
}

type Spec = Readonly<Unit['spec']>

/** Fields that change during scheduling and that no rule reads. */
const IGNORED_FIELDS: ReadonlySet<string> = new Set<Exclude<keyof Spec, keyof RuleInput['spec']>>([
  'machineName',
  'desiredState',
])

function isSameSpec(spec: Spec, before: Spec): boolean {
  for (const key in spec)
    if (!IGNORED_FIELDS.has(key) && !isSame(spec[key as keyof Spec], before[key as keyof Spec])) return false
  return true
}

function isSame(a: unknown, b: unknown): boolean {
  return a === b || (a !== undefined && b !== undefined && isDeepStrictEqual(a, b))
}

const MACHINE_RULES = RULES.filter(({ isMachineOnly }) => isMachineOnly)
const NOTHING: readonly unknown[] = RULES.map(() => undefined)

function buildPlacementRequest(unit: Readonly<Unit>): PlacementRequest {
  const { metadata, spec } = unit
  const { name, labels = {} } = metadata
  const { placement = {}, unitName: alias = name } = spec
  const group = groupOf(metadata, alias, placement.countBy)
  const stateLocation = readStateLocation(unit)
  const input: RuleInput = { alias, xFleet: readXFleet(spec.content, alias), placement, spec, group, stateLocation }
  const constraints = readConstraints(input)
  const isFree = MACHINE_RULES.every(({ constraintIndex }) => constraints[constraintIndex] === undefined)
  const signature = isFree
    ? ''
    : JSON.stringify(MACHINE_RULES.map(({ constraintIndex }) => constraints[constraintIndex]))
  return { name, alias, labels, group, countBy: placement.countBy, constraints, signature }
}

/** Units without constraints, the common case, share one array. */
function readConstraints(input: RuleInput): readonly unknown[] {
  const constraints = [...NOTHING]
  for (const rule of RULES) constraints[rule.constraintIndex] = rule.constraint?.(input)
  return constraints.every((constraint) => constraint === undefined) ? NOTHING : constraints
}
