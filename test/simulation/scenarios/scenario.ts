import type { Operator } from '../operator/operator.ts'
import { STATEFUL_KINDS, type Stateful } from '../operator/stateful.ts'
import type { ScenarioInfo } from '../protocol.ts'
import { startOnFirstMachine } from './contents.ts'

export interface Scenario extends ScenarioInfo {
  /** Defaults to 2. */
  readonly machineCount?: number
  /** A sweep calls `beginSweep` after its setup. Crashes follow the writes from then on. */
  play(operator: Operator, beginSweep: () => void): Promise<void>
}

/** One scenario for a claim, and one for a Unit. The workload begins on m1, with the label `old`. */
export function forEachKind(
  info: ScenarioInfo,
  play: (workload: Stateful, beginSweep: () => void) => Promise<void>,
): Scenario[] {
  return Object.entries(STATEFUL_KINDS).map(([kind, WorkloadClass]) => ({
    ...info,
    name: `${info.name}/${kind}`,
    async play(operator, beginSweep) {
      const workload = new WorkloadClass(operator)
      await startOnFirstMachine(workload)
      await play(workload, beginSweep)
    },
  }))
}
