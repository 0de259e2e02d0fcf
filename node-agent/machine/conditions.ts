/** Lets each subsystem own some of the Machine's conditions, and collects them for the status. */
import { isDeepStrictEqual } from 'node:util'
import type { Machine } from '../../crds/machine/machine.ts'
import type { NewCondition } from '../../lib/controller/conditions.ts'
import { CORE_CONDITIONS, type ConditionReport } from './status.ts'

/** `status` defaults to True. */
export type OwnedCondition = Omit<NewCondition, 'status'> & Partial<Pick<NewCondition, 'status'>>

/** All current conditions of one owner. Those of its types that are not listed are removed from the Machine. */
type Findings = readonly (OwnedCondition | undefined)[]
type MachineMetadata = Pick<Machine, 'metadata'>

export interface ConditionOwner {
  /**
   * Updates the Machine if the conditions have changed. Pass a function for conditions that depend on the time or on the
   * Machine: each status update calls it. A type that the owner has not declared is an error.
   */
  set(found: Findings | ((machine: MachineMetadata) => Findings)): void
}

interface OwnerOptions {
  /** Leaves the stored conditions in place until the first `set`. By default, a restart of the agent removes them. */
  readonly keepsStored?: boolean
}

export interface ConditionRegistry {
  /**
   * Throws if one of the types already has an owner. Call it before the agent starts to run, and also for a disabled
   * subsystem, because a condition without an owner is never removed.
   */
  own(types: readonly string[], options?: OwnerOptions): ConditionOwner
  /** A condition that was set as a value, which the server may not have yet. */
  find(type: string): NewCondition | undefined
  collect(machine: MachineMetadata): ConditionReport[]
  subscribe(onChange: () => void): void
}

export function createConditionRegistry(): ConditionRegistry {
  const ownedTypes = new Set(CORE_CONDITIONS)
  /** By the owner's types. */
  const latest = new Map<readonly string[], ConditionReport | ((machine: MachineMetadata) => ConditionReport)>()
  const listeners: (() => void)[] = []
  return {
    own: (types, { keepsStored = false } = {}) => {
      const taken = types.find((type) => ownedTypes.has(type))
      if (taken) throw new Error(`the condition ${taken} already has an owner`)
      for (const type of types) ownedTypes.add(type)
      if (!keepsStored) latest.set(types, buildReport(types, []))
      return {
        set: (found) => {
          const report =
            typeof found === 'function'
              ? (machine: MachineMetadata) => buildReport(types, found(machine))
              : buildReport(types, found)
          if (isDeepStrictEqual(report, latest.get(types))) return
          latest.set(types, report)
          for (const listener of listeners) listener()
        },
      }
    },
    find: (type) => {
      const values = [...latest.values()].flatMap((report) => (typeof report === 'function' ? [] : report.conditions))
      return values.find((condition) => condition.type === type)
    },
    collect: (machine) =>
      [...latest.values()].map((report) => (typeof report === 'function' ? report(machine) : report)),
    subscribe: (onChange) => void listeners.push(onChange),
  }
}

function buildReport(types: readonly string[], found: Findings): ConditionReport {
  const conditions = found.flatMap((condition): NewCondition[] => (condition ? [{ status: 'True', ...condition }] : []))
  const foreign = conditions.find(({ type }) => !types.includes(type))
  if (foreign) throw new Error(`the condition ${foreign.type} is not one of ${types.join(', ')}`)
  return { types, conditions }
}
