/** Records a Unit's copies on behalf of older agents, which report none. Pure. */
import { createHash } from 'node:crypto'
import { backupNamePrefix } from '../../crds/backup/volume-backup.ts'
import { hasReplacedData, isFinished, replacedStateMachine } from '../../crds/machine/volume-transfer.ts'
import type { Unit } from '../../crds/unit/unit.ts'
import { ACTIVE } from '../../crds/unit/unit-conditions.ts'
import { findCondition } from '../../lib/controller/conditions.ts'
import { type Copy, findCurrent } from '../../lib/domain/data-copies/copies.ts'
import { findMachine, findReplacingTransfer, type Observed, reportsCopies, type Transfer } from './observed.ts'
import type { Step } from './steps.ts'

/** Creates the record that `discriminator` identifies on the machine. Once it exists, `planCopy` gives it a role. */
export function withInferredCopy(
  machineName: string,
  discriminator: string,
  { owner, copies }: Observed,
  planCopy: (copy: Copy) => Step | undefined,
): Step | undefined {
  const hash = createHash('sha256').update(`${owner.name}/${machineName}/${discriminator}`).digest('hex')
  const name = backupNamePrefix(owner) + hash.slice(0, 8)
  const copy = copies.find(({ metadata }) => metadata.name === name)
  return copy ? planCopy(copy) : { do: 'create', name, spec: { owner, machineName, inferred: true } }
}

export function hasOlderAgent(machineName: string | undefined, observed: Observed): boolean {
  return findMachine(machineName, observed) !== undefined && !reportsCopies(machineName, observed)
}

/** An older agent leaves no other trace of where an unloaded Unit has run than this message. */
export function findLastMachine({ status }: Readonly<Unit>): string | undefined {
  return /^stopped on (\S+)$/.exec(findCondition(status?.conditions, ACTIVE)?.message ?? '')?.[1]
}

/** The older agent's machine that keeps the state which the transfer has replaced, if that state has no record yet. */
export function findUnrecordedMachine(transfer: Transfer, observed: Observed): string | undefined {
  const machineName = replacedStateMachine(transfer)
  const isRecorded = observed.copies.some(({ status }) => status?.replacedBy === transfer.metadata.name)
  return hasReplacedData(transfer) && hasOlderAgent(machineName, observed) && !isRecorded ? machineName : undefined
}

/** Whether the upgraded agent reports the copy itself, or the older one no longer keeps it. */
export function isInferenceOutdated(copy: Copy, observed: Observed): boolean {
  const { inferred, machineName } = copy.spec
  if (!inferred || copy.status?.role === undefined || copy === findCurrent(observed.copies)) return false
  if (reportsCopies(machineName, observed)) return true
  if (copy.status?.replacedBy === undefined) return false
  const transfer = findReplacingTransfer(copy, observed)
  return transfer === undefined || (isFinished(transfer) && !hasReplacedData(transfer))
}
