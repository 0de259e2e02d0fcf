/** Picks the machine that receives a transfer. Pure. */
import type { Unit } from '../../crds/unit/unit.ts'
import { rankMachines } from '../scheduler/simulate.ts'
import { hasMachine, type Observed } from './observed.ts'

export type Placement = { readonly machineName: string } | Refusal

export interface Refusal {
  readonly refusal: string
  /** Transfers of further claims would resolve it. */
  readonly lacksMembers?: boolean
}

interface Choice {
  readonly requested: string | undefined
  /** The units or pods that will run on the machine, unbound. */
  readonly workloads: readonly Readonly<Unit>[]
  readonly excluded: string | undefined
  /** In order of preference. */
  readonly preferred?: readonly (string | undefined)[]
  /** Chosen only if no other machine is suitable. */
  readonly avoided?: readonly string[]
  readonly check: (machineName: string) => Refusal | undefined
}

/** The requested machine, else the first preferred one that is suitable, else the one that the scheduler prefers. */
export function chooseMachine(choice: Choice, observed: Observed): Placement {
  const { requested, workloads, excluded, preferred = [], avoided = [], check } = choice
  if (requested && !hasMachine(requested, observed))
    return { refusal: `machine ${requested} does not exist; run "flotilla get machines"` }
  if (requested) return check(requested) ?? { machineName: requested }

  const fleet = { machines: observed.machines, units: observed.listScheduled(), now: observed.now }
  const names = rankMachines(workloads, fleet).filter((name) => name !== excluded)
  const notAvoided = names.filter((name) => !avoided.includes(name))
  const refusals: Refusal[] = []
  for (const machineName of new Set([...preferred, ...notAvoided, ...names])) {
    if (machineName === undefined || !names.includes(machineName)) continue
    const refusal = check(machineName)
    if (refusal === undefined) return { machineName }
    refusals.push(refusal)
  }
  const reasons = new Set(refusals.map(({ refusal }) => refusal))
  return {
    refusal: [...reasons].join('; ') || 'the fleet has no other machine',
    lacksMembers: refusals.some(({ lacksMembers }) => lacksMembers),
  }
}
