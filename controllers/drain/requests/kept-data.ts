/** Fails a request that was to move a machine's data, if a copy that no move takes along would stay there. Pure. */
import type { DrainRequest } from '../../../crds/machine/drain-fields.ts'
import { requestStatus } from '../../../crds/machine/drain-request.ts'
import { type Copy, findCurrent, ownerKey } from '../../../lib/data-copies/copies.ts'
import { describeChoices, findSoleDataCopies } from '../../../lib/data-copies/on-machine.ts'
import { abbreviateList } from '../../../lib/util/text.ts'
import { isMachineReady } from '../../../lib/workloads/machine-state.ts'
import { fail, type Incomplete, type Observed } from './steps.ts'

const MAX_NAMED = 3

/** Detects a Unit that has failed over while it was waiting for its move. */
export function checkFailovers(observed: Observed): Incomplete | undefined {
  const { machine, copies } = observed
  const { remaining = [] } = requestStatus(machine) ?? {}
  const hasFailedOver = (owner: string): boolean => {
    const current = findCurrent(copies.filter((copy) => ownerKey(copy) === owner))
    return current?.spec.machineName !== machine.metadata.name && current?.status?.origin?.operation !== 'Move'
  }
  const left = listUndecided(observed).find(
    (copy) =>
      copy.status?.reason === 'LeftBehind' && remaining.includes(ownerKey(copy)) && hasFailedOver(ownerKey(copy)),
  )
  return left && fail(`${ownerKey(left)} has left ${machine.metadata.name} without its state; ${describeChoices(left)}`)
}

/** The copies on a machine that is not ready cannot be rescued, so they do not prevent its removal. */
export function checkKeptData({ remove, moveVolumes }: DrainRequest, observed: Observed): Incomplete | undefined {
  if (!remove || !moveVolumes || !isMachineReady(observed.machine)) return undefined
  const undecided = listUndecided(observed).map((copy) => `${ownerKey(copy)} (${describeChoices(copy)})`)
  if (undecided.length === 0) return undefined
  const { name } = observed.machine.metadata
  return fail(
    `${name} keeps data that may exist nowhere else: ${abbreviateList(undecided, MAX_NAMED)}. ` +
      'To leave it on the disk, remove the machine without --move-volumes',
  )
}

function listUndecided({ machine, copies }: Observed): Copy[] {
  return findSoleDataCopies(machine.metadata.name, copies)
    .filter(({ needsDecision }) => needsDecision)
    .map(({ copy }) => copy)
}
