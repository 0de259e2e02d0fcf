/** The order of a Rollout's steps, and the rules for their content. Loads no schema. Pure. */
import { FLOTILLA } from '../group.ts'
import type { Violation } from '../kind/kind.ts'
import { recordAt } from '../kind/record.ts'

export interface Step {
  readonly name: string
  readonly after?: readonly string[] | undefined
  readonly apply?: readonly Readonly<Record<string, unknown>>[] | undefined
}

export const MAX_STEPS = 100
export const MAX_OBJECTS = 500
/** As JSON. The journal holds each object several times, and shares one stored object with the plan. */
export const MAX_PLAN_BYTES = 2 ** 20

/** Keeps the order of the list where `after` allows it. Omits the steps that can never start. */
export function orderSteps<T extends Step>(steps: readonly T[]): T[] {
  const ordered: T[] = []
  const names = new Set<string>()
  const canStart = ({ name, after = [] }: T): boolean => !names.has(name) && after.every((other) => names.has(other))
  for (let next = steps.find(canStart); next !== undefined; next = steps.find(canStart)) {
    ordered.push(next)
    names.add(next.name)
  }
  return ordered
}

export function findStepErrors(steps: readonly Step[]): Violation[] {
  const refuse = (message: string): Violation[] => [{ path: ['spec', 'steps'], reason: 'FieldValueForbidden', message }]
  const count = steps.reduce((sum, { apply = [] }) => sum + apply.length, 0)
  if (steps.length > MAX_STEPS) return refuse(`there are ${steps.length} steps, and the limit is ${MAX_STEPS}`)
  if (count > MAX_OBJECTS) return refuse(`there are ${count} objects, and the limit is ${MAX_OBJECTS}`)
  const violations = steps.flatMap((step, index) => findErrorsOfStep(step, index, steps))
  if (violations.length > 0) return violations
  const ordered = orderSteps(steps)
  const blocked = steps.filter((step) => !ordered.includes(step)).map(({ name }) => name)
  return blocked.length === 0 ? [] : refuse(`"after" has a cycle, so these steps never start: ${blocked.join(', ')}`)
}

/** A violation never has the value of an object, which may be a Secret. */
function findErrorsOfStep({ name, after = [], apply = [] }: Step, index: number, steps: readonly Step[]): Violation[] {
  const violations: Violation[] = []
  const refuse = (field: readonly (string | number)[], message: string): void =>
    void violations.push({ path: ['spec', 'steps', index, ...field], reason: 'FieldValueForbidden', message })
  const indexOf = (wanted: string): number => steps.findIndex((step) => step.name === wanted)
  if (indexOf(name) !== index) refuse(['name'], `an earlier step is also named ${name}`)
  const unknown = after.find((other) => indexOf(other) < 0)
  if (unknown !== undefined) refuse(['after'], `no step is named ${unknown}`)
  if (apply.length === 0) refuse(['apply'], 'must have at least one object')
  for (const [at, object] of apply.entries()) {
    const identity = [object.apiVersion, object.kind, recordAt(object, 'metadata')?.name]
    if (!identity.every((value) => typeof value === 'string' && value !== ''))
      refuse(['apply', at], 'must have apiVersion, kind and metadata.name')
    else if (object.kind === 'Rollout' && String(object.apiVersion).startsWith(`${FLOTILLA.group}/`))
      refuse(['apply', at], 'a Rollout cannot apply another one')
  }
  return violations
}
