/** The step that moves a machine's data: one application at a time in the whole fleet, until it is available. Pure. */
import { parseSourceKey, sourceKey } from '../../../crds/backup/volume-backup.ts'
import type { DrainMove, DrainRequest } from '../../../crds/machine/drain-fields.ts'
import { hasActiveRequest, REQUESTED_BY, requestKey, requestStatus } from '../../../crds/machine/drain-request.ts'
import type { Machine } from '../../../crds/machine/machine.ts'
import { isFinished, transferTarget, type VolumeTransfer } from '../../../crds/machine/volume-transfer.ts'
import { countAvailable, STABLE_MS } from '../../../lib/workloads/volume-replicas.ts'
import { REBOOT_LOCK_ANNOTATION } from '../../update/reboot-lock.ts'
import { findApplication, listRemaining, listReplicas } from './applications.ts'
import { fail, type Incomplete, type Observed } from './steps.ts'

/** A stopped pod that has no replacement after this time was scaled down or deleted. */
const REPLACEMENT_TIMEOUT_MS = 30_000

export function moveVolumes(request: DrainRequest, observed: Observed): Incomplete | undefined {
  if (!request.moveVolumes) return undefined
  const remaining = listRemaining(request, observed)
  const move = requestStatus(observed.machine)?.move
  const current = move && followMove(move, observed)
  if (current?.phase === 'Failed') return current
  const incomplete =
    checkAbandonedState(observed) ??
    current ??
    awaitOtherWork(remaining, observed) ??
    chooseMove(request, remaining, observed)
  return incomplete && { ...incomplete, remaining }
}

function followMove(move: DrainMove, observed: Observed): Incomplete | undefined {
  const { volumes, state } = move
  if (state === 'Moved') return awaitReplicas(move, observed)
  const transfers = volumes.map((volume) => findOwnTransfer(volume, observed))
  if (state === 'Pending' && transfers.includes(undefined))
    return { ...describeMove(move), action: { do: 'start move', volumes } }
  for (const [index, transfer] of transfers.entries()) {
    if (transfer === undefined) return fail(`${volumes[index]} was not moved: its VolumeTransfer was deleted`)
    if (transfer.status?.phase === 'Failed') return fail(`${volumes[index]} was not moved: ${transfer.status.message}`)
  }
  const hasMoved = transfers.every((transfer) => transfer?.status?.phase === 'Succeeded')
  return describeMove({ ...move, state: hasMoved ? 'Moved' : 'Started' })
}

function describeMove(move: DrainMove): Incomplete {
  return { phase: 'MovingVolumes', message: `moving ${move.volumes.join(', ')}`, move }
}

function findOwnTransfer(volume: string, { machine, transfers }: Observed): Readonly<VolumeTransfer> | undefined {
  return transfers
    .filter(({ metadata }) => metadata.annotations?.[REQUESTED_BY] === requestKey(machine))
    .find((transfer) => sourceKey(transferTarget(transfer)) === volume)
}

function awaitReplicas({ availableTime, ...move }: DrainMove, observed: Observed): Incomplete | undefined {
  if (move.availableReplicas === 0) return undefined
  const replicas = listReplicas(move.volumes, observed)
  const unavailable = replicas.filter(({ isAvailable }) => !isAvailable)
  if (countAvailable(replicas) >= move.availableReplicas)
    return awaitStability(move, availableTime ?? observed.now.toISOString(), observed)
  const { phase, phaseTime = '' } = requestStatus(observed.machine) ?? {}
  const waitedMs = phase === 'Waiting' ? observed.now.getTime() - Date.parse(phaseTime) : 0
  if (unavailable.length === 0 && waitedMs > REPLACEMENT_TIMEOUT_MS) return undefined
  const awaited = unavailable[0]?.name ?? `the workload of ${move.volumes.join(', ')}`
  return { phase: 'Waiting', message: `waiting for ${awaited} to become available after its move`, move }
}

function awaitStability(move: DrainMove, availableTime: string, { now }: Observed): Incomplete | undefined {
  if (Math.abs(now.getTime() - Date.parse(availableTime)) >= STABLE_MS) return undefined
  const message = `checking that the workload of ${move.volumes.join(', ')} stays available`
  return { phase: 'Waiting', message, move: { ...move, availableTime } }
}

/** A Unit that fails over or is stopped no longer shows that the machine has its state. */
function checkAbandonedState({ machine, transfers, getUnit }: Observed): Incomplete | undefined {
  const { name } = machine.metadata
  for (const volume of requestStatus(machine)?.remaining ?? []) {
    const source = parseSourceKey(volume)
    const unit = source?.kind === 'Unit' ? getUnit(source.name) : undefined
    if (unit === undefined || unit.metadata.deletionTimestamp) continue
    const { machineName, desiredState } = unit.spec
    if (machineName === name && desiredState !== 'inactive') continue
    const latestMove = transfers
      .filter(({ status }) => status?.units?.includes(unit.metadata.name) && status.phase !== 'Failed')
      .toSorted((a, b) => Date.parse(a.status?.phaseTime ?? '') - Date.parse(b.status?.phaseTime ?? ''))
      .at(-1)
    if (latestMove?.status?.sourceMachine === name) continue
    return fail(`${volume} has left ${name} without its state; copy that yourself, because a retry leaves it behind`)
  }
  return undefined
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
  const volumes = findApplication(next, observed)
  const availableReplicas = countAvailable(listReplicas(volumes, observed))
  return describeMove({ volumes, state: 'Pending', availableReplicas })
}
