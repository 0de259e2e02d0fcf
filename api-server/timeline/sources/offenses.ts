/** Distinguishes the exits that a machine caused to protect itself from crashes, by the reports in its status. */
import { Machine } from '../../../crds/index.ts'
import type { RelatedObjects } from '../../../crds/kind/kind.ts'
import { formatUse, type Offender } from '../../../crds/machine/offenders.ts'
import { waitFor } from '../../../lib/async/wait-for.ts'
import type { Finding } from './detector.ts'

export interface ObservedExit extends Pick<Offender, 'workload' | 'container'> {
  readonly machine: string | undefined
  /** By the machine's clock. */
  readonly time: string | null | undefined
  /** Whether a signal can explain the exit. */
  readonly isSignaled: boolean
}

type Outcome = Pick<Finding, 'reason' | 'summary'>

const FILLED_DISK: Outcome = { reason: 'DiskExhausted', summary: 'was stopped for filling a disk' }
export const OFFENSES: Readonly<Record<Offender['resource'], Outcome>> = {
  memory: { reason: 'MemoryExhausted', summary: "was killed for using up a machine's memory" },
  tasks: { reason: 'TasksExhausted', summary: "was killed for using up a machine's tasks" },
  disk: FILLED_DISK,
  inodes: FILLED_DISK,
}

/** The agent writes the Machine's status and the workload's separately, so the report may arrive after the exit. */
const REPORT_DELAY_MS = 3_000
/** Between a kill and the exit, or between the kernel's kill and its report. Shorter than the backoff after a kill. */
const TOLERANCE_MS = 8_000

/** Resolves with the report that explains the exit, if there is one. */
export function findOffense(exit: ObservedExit, related: RelatedObjects): Promise<Offender | undefined> {
  const find = (): Offender | undefined => {
    const machine = related.find(Machine, exit.machine ?? '') as Machine | undefined
    return machine?.status?.offenders?.find((offender) => explains(offender, exit))
  }
  const timeoutMs = exit.isSignaled ? REPORT_DELAY_MS : 0
  return waitFor(find, { what: 'a report of the machine', timeoutMs, everyMs: 100 }).catch(() => undefined)
}

function explains({ workload, container, volume, action, time }: Offender, exit: ObservedExit): boolean {
  // A pod that has filled a volume in memory is killed as a whole. A Unit's exit has no container.
  const killed = volume === undefined ? container : undefined
  const isOtherContainer = killed !== undefined && exit.container !== undefined && killed !== exit.container
  if (workload !== exit.workload || isOtherContainer) return false
  const delayMs = Date.parse(exit.time ?? '') - Date.parse(time)
  // A stopped workload has a grace period, and is reported until it starts again.
  if (action === 'Stopped') return delayMs >= -TOLERANCE_MS
  return action === 'Killed' && exit.isSignaled && Math.abs(delayMs) <= TOLERANCE_MS
}

export function describeOffense(subject: string, offender: Offender): Outcome & Pick<Finding, 'cause'> {
  return { ...OFFENSES[offender.resource], cause: `${subject} used ${formatUse(offender)}` }
}
