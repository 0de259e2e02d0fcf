/** The step that moves a machine's data: one application at a time in the whole fleet, until it is available. Pure. */
import { sourceKey } from '../../../crds/backup/volume-backup.ts'
import { REBOOT_LOCK_ANNOTATION } from '../../../crds/keys/machines.ts'
import { REQUESTED_BY } from '../../../crds/keys/volumes.ts'
import type { DrainMove, DrainRequest } from '../../../crds/machine/drain-fields.ts'
import type { Machine } from '../../../crds/machine/machine.ts'
import {
  findAvailability,
  isFinished,
  listMembers,
  transferTarget,
  type VolumeTransfer,
} from '../../../crds/machine/volume-transfer.ts'
import { hasActiveRequest, requestKey, requestStatus } from '../../../lib/domain/machines/drain-request.ts'
import { listRemaining } from './applications.ts'
import { checkFailovers } from './kept-data.ts'
import { listStayingReplicas } from './staying-replicas.ts'
import { fail, type Incomplete, type Observed } from './steps.ts'

export function moveVolumes(request: DrainRequest, observed: Observed): Incomplete | undefined {
  if (!request.moveVolumes) return undefined
  const staying = listStayingReplicas(request, observed)
  const remaining = listRemaining(request, observed).filter((volume) => !staying.includes(volume))
  const move = requestStatus(observed.machine)?.move
  const current = move && followMove(move, observed)
  if (current?.phase === 'Failed') return current
  const incomplete =
    checkFailovers(observed) ??
    current ??
    awaitOtherWork(remaining, observed) ??
    chooseMove(request, remaining, observed)
  return incomplete && { ...incomplete, remaining }
}

/** The drain requests the move of the first volume, and the transfer controller adds the others. */
function followMove(stored: DrainMove, observed: Observed): Incomplete | undefined {
  const [volume = ''] = stored.volumes
  const requested = findOwnTransfer(volume, observed)
  if (requested === undefined) {
    if (stored.state === 'Pending') return { ...describeMove(stored), action: { do: 'start move', volume } }
    const outcome = stored.state === 'Moved' ? 'has moved, but may be unavailable' : 'was not moved'
    return fail(`${volume} ${outcome}: its VolumeTransfer was deleted`)
  }
  const members = listMembers(requested, observed.transfers)
  const failed = members.find(({ status }) => status?.phase === 'Failed')
  if (failed) return fail(`${sourceKey(transferTarget(failed))} was not moved: ${failed.status?.message}`)
  const move: DrainMove = {
    volumes: members.map(transferTarget).map(sourceKey),
    state: members.every(isFinished) ? 'Moved' : 'Started',
    availableReplicas: requested.status?.baseline?.availableReplicas ?? stored.availableReplicas,
  }
  return stored.state === 'Moved' ? awaitApplication(move, requested) : describeMove(move)
}

function describeMove(move: DrainMove): Incomplete {
  return { phase: 'MovingVolumes', message: `moving ${move.volumes.join(', ')}`, move }
}

function findOwnTransfer(volume: string, { machine, transfers }: Observed): Readonly<VolumeTransfer> | undefined {
  return transfers
    .filter(({ metadata }) => metadata.annotations?.[REQUESTED_BY] === requestKey(machine))
    .find((transfer) => sourceKey(transferTarget(transfer)) === volume)
}

/** An application that was down before, or that has been scaled down since, does not delay the drain. */
function awaitApplication(move: DrainMove, transfer: Readonly<VolumeTransfer>): Incomplete | undefined {
  const { status, reason, message: problems, lastTransitionTime } = findAvailability(transfer) ?? {}
  if (move.availableReplicas === 0 || status === 'True' || reason === 'ReplicasMissing') return undefined
  const volumes = move.volumes.join(', ')
  const workload = transfer.spec.unitName ? volumes : `the workload of ${volumes}`
  if (reason === 'Stabilizing') {
    const message = `checking that ${workload} stays available`
    return { phase: 'Waiting', message, move: { ...move, availableTime: lastTransitionTime } }
  }
  const cause = problems ? `: ${problems.split('\n')[0]}` : ''
  return { phase: 'Waiting', message: `waiting for ${workload} to become available after its move${cause}`, move }
}

function awaitOtherWork(
  remaining: readonly string[],
  { machine, others, transfers }: Observed,
): Incomplete | undefined {
  const { name } = machine.metadata
  if (isRebooting(machine)) return { phase: 'Waiting', message: `waiting for the reboot of ${name} to finish` }
  const concernsMachine = (transfer: Readonly<VolumeTransfer>): boolean =>
    [transfer.status?.sourceMachine, transfer.status?.machineName].includes(name) ||
    remaining.includes(sourceKey(transferTarget(transfer)))
  const running = transfers.find((transfer) => !isFinished(transfer) && concernsMachine(transfer))
  if (running) return { phase: 'MovingVolumes', message: `waiting for volumetransfer/${running.metadata.name}` }
  const busy = others.find((other) => hasActiveRequest(other) && requestStatus(other)?.move)
  if (busy === undefined || remaining.length === 0) return undefined
  const phase = requestStatus(busy)?.phase === 'Waiting' ? 'Waiting' : 'MovingVolumes'
  return { phase, message: `waiting for a volume move from machine/${busy.metadata.name}` }
}

/** A machine whose update has failed keeps its reboot lock, but must still be able to give up its data. */
function isRebooting({ metadata, status }: Readonly<Machine>): boolean {
  return metadata.annotations?.[REBOOT_LOCK_ANNOTATION] !== undefined && status?.update?.phase !== 'Failed'
}

function chooseMove(request: DrainRequest, remaining: readonly string[], observed: Observed): Incomplete | undefined {
  const [next] = remaining
  if (next === undefined) return undefined
  const { name } = observed.machine.metadata
  const { allowedVolumes = remaining } = request
  if (!allowedVolumes.includes(next)) return fail(`${next} is on ${name}, but is not in spec.drain.allowedVolumes`)
  if (findOwnTransfer(next, observed)) return fail(`${next} has returned to ${name} since it was moved`)
  return describeMove({ volumes: [next], state: 'Pending', availableReplicas: 0 })
}
