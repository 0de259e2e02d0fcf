/** Schema and validation of a Unit's `spec.resources`. */
import * as z from 'zod'
import type { Violation } from '../kind/kind.ts'
import { Quantity } from '../kind/metadata.ts'
import { checkResourceAmount, quantityNumber } from '../kind/quantity.ts'
import { parseUnitName } from './unit-name.ts'

export const Resources = z.strictObject({
  requests: z
    .record(z.string(), Quantity)
    .optional()
    .describe('Resources that the scheduler reserves for the unit: cpu and memory.'),
  limits: z
    .strictObject({
      cpu: Quantity.optional().describe('Maximum CPU usage in cores. 500m is half a core.'),
      memory: Quantity.optional().describe('Maximum memory in bytes. The unit is killed if it exceeds the limit.'),
      tasks: Quantity.optional().describe('Maximum number of processes and threads.'),
    })
    .optional()
    .describe('Limits that systemd enforces. Changes apply without restarting the unit.'),
})

export type Resources = z.input<typeof Resources>
export type Limits = NonNullable<Resources['limits']>
type Amounts = NonNullable<Resources['requests']>

const LIMITS = ['cpu', 'memory', 'tasks'] as const

/** Unit types that have a control group (systemd.resource-control(5)). */
const LIMITABLE = new Set(['service', 'socket', 'mount', 'swap', 'slice', 'scope'])
/** systemd's minimums: 0.01% of a core, one page and one task. */
const MINIMUM_LIMITS: Readonly<Record<keyof Limits, number>> = { cpu: 0.0001, memory: 4096, tasks: 1 }

/** Returns why this type of unit cannot have limits, or undefined if it can. */
export function checkSupportsLimits(unitName: string): string | undefined {
  const { type } = parseUnitName(unitName)
  if (LIMITABLE.has(type)) return undefined
  return `a ${type} unit has no processes to limit; set the limits on the unit that runs the processes`
}

/** Rejects amounts that are meaningless or that systemd rejects. Values unchanged from `before` are accepted. */
export function checkResources(
  unitName: string,
  requested: Resources | undefined,
  before: Resources = {},
): Violation[] {
  if (requested === undefined) return []
  return [
    ...checkLimits(unitName, requested.limits, before.limits),
    ...checkRequests(requested.requests, before.requests),
  ]
}

function checkLimits(unitName: string, limits: Limits = {}, before: Limits = {}): Violation[] {
  const given = LIMITS.filter((limit) => limits[limit] !== undefined && limits[limit] !== before[limit])
  const path = ['spec', 'resources', 'limits']
  const problem = given.length > 0 ? checkSupportsLimits(unitName) : undefined
  if (problem !== undefined) return [{ path, message: problem }]
  return given.flatMap((limit) => {
    const isEnough = quantityNumber(limits[limit]) >= MINIMUM_LIMITS[limit]
    const message = isEnough ? checkResourceAmount(limit, limits[limit]) : `must be at least ${MINIMUM_LIMITS[limit]}`
    return message === undefined ? [] : [{ path: [...path, limit], message }]
  })
}

/** A negative request would add capacity that does not exist. */
function checkRequests(requests: Amounts = {}, before: Amounts = {}): Violation[] {
  return Object.entries(requests).flatMap(([name, amount]) => {
    const message = amount === before[name] ? undefined : checkResourceAmount(name, amount)
    return message === undefined ? [] : [{ path: ['spec', 'resources', 'requests', name], message }]
  })
}

/** Rounds invalid amounts, stored before they were validated, to valid ones. */
export function sanitizeResources<R extends Resources>(resources: R): R {
  const { requests = {}, limits = {} } = resources
  const isValid = ([name, amount]: readonly [string, unknown]): boolean =>
    checkResourceAmount(name, amount) === undefined
  if ([...Object.entries(requests), ...Object.entries(limits)].every(isValid)) return resources
  const rounded = (amounts: Amounts | Limits, round: (value: number) => number) =>
    Object.fromEntries(
      Object.entries(amounts).map((each) => [
        each[0],
        isValid(each) ? each[1] : Math.max(0, round(quantityNumber(each[1]))),
      ]),
    )
  return { ...resources, requests: rounded(requests, Math.ceil), limits: rounded(limits, Math.floor) }
}
