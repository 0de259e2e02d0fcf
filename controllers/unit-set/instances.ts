/** Derives the desired instances from a parent. They inherit its spec, except the fields that describe the set. */
import { isDeepStrictEqual } from 'node:util'
import type { Unit } from '../../crds/unit/unit.ts'
import { instanceName } from '../../crds/unit/unit-name.ts'
import { sanitizeResources } from '../../crds/unit/unit-resources.ts'
import { isGlobal } from '../../crds/unit/unit-set.ts'

export type Spec = Unit['spec']

export interface Instance {
  /** A number, or the name of a machine. */
  readonly key: string
  readonly name: string
  /** Complete except for a replica's binding, which the scheduler owns. */
  readonly spec: Spec
}

const ROLLED = ['content', 'dropIns', 'environment', 'credentials', 'placement', 'ports', 'readinessProbe'] as const

/** `keys`: replica numbers, or the machine names of a Global unit. */
export function instancesOf(parent: Readonly<Unit>, keys: readonly string[]): Instance[] {
  const { replicas: _r, maxUnavailable: _u, minReadySeconds: _s, template: _t, machineName: _n, ...rest } = parent.spec
  const { unitName, resources, progressDeadlineSeconds: _d, ...others } = rest
  const shared = { ...others, ...(resources && { resources: sanitizeResources(resources) }) }
  const global = isGlobal(parent.spec)
  const { name } = parent.metadata
  return keys.map((key) => ({
    key,
    name: instanceName(name, key),
    spec: global
      ? { ...shared, failover: staying(shared.failover), unitName: unitName ?? name, machineName: key }
      : { ...shared, ...(unitName === undefined ? {} : { unitName: instanceName(unitName, key) }) },
  }))
}

/** An instance of a Global unit never fails over. It is deleted with its Machine. */
function staying(failover: Spec['failover']): Spec['failover'] {
  return failover === 'reschedule' ? 'none' : failover
}

/**
 * Compares the fields that can make an instance unavailable and therefore need a rolling update. Other fields change
 * at once.
 */
export function isUpToDate(spec: Readonly<Spec>, wanted: Readonly<Spec>): boolean {
  return ROLLED.every((field) => spec[field] === wanted[field] || isDeepStrictEqual(spec[field], wanted[field]))
}

/** Returns `wanted` with the rolled fields and the binding taken from `spec`. */
export function withoutRolledFields(spec: Readonly<Spec>, wanted: Readonly<Spec>): Spec {
  const merged: Record<string, unknown> = { ...wanted }
  for (const field of ROLLED) {
    delete merged[field]
    if (spec[field] !== undefined) merged[field] = spec[field]
  }
  return withBinding(spec, merged as Spec)
}

/** Returns `wanted` with the replica's current binding. */
export function withBinding(spec: Readonly<Spec>, wanted: Readonly<Spec>): Spec {
  if (wanted.machineName !== undefined || spec.machineName === undefined) return wanted
  return { ...wanted, machineName: spec.machineName }
}

/** Sorts integers numerically and other keys lexically. */
export function byKey(a: string, b: string): number {
  const [x, y] = [Number(a), Number(b)]
  if (Number.isInteger(x) && Number.isInteger(y) && x !== y) return x - y
  return a < b ? -1 : a > b ? 1 : 0
}
