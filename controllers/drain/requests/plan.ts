/**
 * Decides the next action for a Machine's `spec.drain`. Pure.
 *
 * Every plan evaluates the steps from the first, so a step acts only while all earlier ones are still complete.
 */
import { DRAINED, isDraining } from '../../../crds/machine/drain.ts'
import type { DrainRequest } from '../../../crds/machine/drain-fields.ts'
import { isFinished } from '../../../crds/machine/volume-transfer.ts'
import { findCondition } from '../../../lib/controller/conditions.ts'
import { canReceiveCopy, findSoleCopies } from '../../../lib/domain/images/holders.ts'
import { activeRequest, requestStatus } from '../../../lib/domain/machines/drain-request.ts'
import { isMachineReady } from '../../../lib/domain/machines/state.ts'
import { sameJson } from '../../../lib/encoding/same-json.ts'
import { checkQuorum, isLostServer, removeMember, removeUnreachableMember } from './etcd-member.ts'
import { checkKeptData, checkUnmountedData } from './kept-data.ts'
import { moveVolumes } from './move-volumes.ts'
import { listStayingReplicas } from './staying-replicas.ts'
import { type Action, fail, type Incomplete, type Observed, type Step } from './steps.ts'

const STEPS: readonly Step[] = [
  checkQuorum,
  checkUnmountedData,
  moveVolumes,
  awaitTransfers,
  checkKeptData,
  removeUnreachableMember,
  drain,
  awaitImageCopies,
  awaitDns,
  removeMember,
  deleteMachine,
]
const REPORTED_FIELDS = ['phase', 'message', 'remaining', 'move'] as const
/** Lets a polling client read the result of the drain, which names the workloads that stay. */
const DELETION_DELAY_MS = 500

/** Returns undefined if there is nothing to do now. */
export function plan(observed: Observed): Action | undefined {
  const { machine } = observed
  if (machine.spec?.drain === undefined) return machine.status?.drain ? { do: 'clear status' } : undefined
  // Flotilla's API server does this itself; another one does not.
  if (!machine.spec.unschedulable) return { do: 'clear request' }
  const request = activeRequest(machine)
  if (request === undefined) return undefined

  const { action, ...progress } = evaluateSteps(request, observed)
  const stored = requestStatus(machine)
  const isStored = REPORTED_FIELDS.every((field) => sameJson(stored?.[field], progress[field]))
  return isStored ? action : { do: 'report', progress }
}

function evaluateSteps(request: DrainRequest, observed: Observed): Incomplete {
  for (const step of STEPS) {
    const incomplete = step(request, observed)
    if (incomplete) return incomplete
  }
  const remaining = listStayingReplicas(request, observed)
  if (remaining.length === 0) return { phase: 'Succeeded', message: 'its volumes have moved, and it is drained' }
  const message = `the data of ${remaining.join(', ')} stays on ${observed.machine.metadata.name}, because every other available machine has a replica of it`
  return { phase: 'Succeeded', message, remaining }
}

/** A removal must neither interrupt a move from the machine, nor strand data that the user was not warned about. */
function awaitTransfers(_: DrainRequest, { machine, transfers }: Observed): Incomplete | undefined {
  if (!isMachineReady(machine)) return undefined
  const { name } = machine.metadata
  const running = transfers.filter((transfer) => !isFinished(transfer))
  const incoming = running.find(({ status }) => status?.machineName === name)
  if (incoming)
    return fail(`volumetransfer/${incoming.metadata.name} is copying data to ${name}; wait for it, or delete it`)
  const outgoing = running.find(({ status }) => status?.sourceMachine === name)
  return outgoing && { phase: 'MovingVolumes', message: `waiting for volumetransfer/${outgoing.metadata.name}` }
}

function drain(request: DrainRequest, observed: Observed): Incomplete | undefined {
  if (isLostServer(request, observed)) return undefined
  const { machine } = observed
  const progress = { phase: 'Draining', message: 'moving its workloads' } as const
  if (!isDraining(machine)) return { ...progress, action: { do: 'start drain' } }
  const drained = findCondition(machine.status?.conditions, DRAINED)
  const isDrained = drained?.status === 'True' && drained.observedGeneration === machine.metadata.generation
  return isDrained ? undefined : progress
}

/** The API server asks the other machines to copy the images of a machine that is being removed. */
function awaitImageCopies(_: DrainRequest, { machine, images: observed }: Observed): Incomplete | undefined {
  if (observed === undefined || !isMachineReady(machine)) return undefined
  const { images, machines } = observed
  const others = machines.filter(({ metadata }) => metadata.name !== machine.metadata.name)
  const awaited = findSoleCopies(machine, images, machines).find(
    (image) => image.spec.copies > 0 && others.some((other) => canReceiveCopy(other, image.spec)),
  )
  return awaited && { phase: 'Draining', message: `copying the image ${awaited.spec.reference} to another machine` }
}

function awaitDns({ remove }: DrainRequest, { dnsWait }: Observed): Incomplete | undefined {
  return remove && dnsWait ? { phase: 'Removing', message: dnsWait.message } : undefined
}

function deleteMachine({ remove }: DrainRequest, { machine, now }: Observed): Incomplete | undefined {
  if (!remove) return undefined
  const { deletionTimestamp, finalizers = [] } = machine.metadata
  if (deletionTimestamp) return { phase: 'Removing', message: `waiting for the finalizer ${finalizers.join(', ')}` }
  const progress = { phase: 'Removing', message: 'deleting the Machine' } as const
  const phaseAgeMs = Math.abs(now.getTime() - Date.parse(requestStatus(machine)?.phaseTime ?? ''))
  return phaseAgeMs < DELETION_DELAY_MS ? progress : { ...progress, action: { do: 'delete machine' } }
}
