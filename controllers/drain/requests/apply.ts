/** Carries out the actions of a drain request. Every write to the Machine is conditional on the planned version. */
import { createHash } from 'node:crypto'
import { backupNamePrefix, parseSourceKey } from '../../../crds/backup/volume-backup.ts'
import { MACHINE_LEASES } from '../../../crds/group.ts'
import { REMOVED_MACHINE } from '../../../crds/keys/machines.ts'
import { REQUESTED_BY, SOLE_REQUEST } from '../../../crds/keys/volumes.ts'
import { Lease } from '../../../crds/kubernetes/index.ts'
import { isDraining, withDrain, withoutDrain } from '../../../crds/machine/drain.ts'
import { Machine } from '../../../crds/machine/machine.ts'
import { VolumeTransfer } from '../../../crds/machine/volume-transfer.ts'
import { ignoreApiError, isApiError } from '../../../lib/client/api-error.ts'
import type { ApiWriter } from '../../../lib/client/client.ts'
import type { Requests } from '../../../lib/client/transport.ts'
import type { ControllerDeps } from '../../../lib/controller/controller.ts'
import { isMovingVolumes, requestKey, requestStatus } from '../../../lib/domain/machines/drain-request.ts'
import { deleteMember } from '../../../lib/domain/server-api/member-requests.ts'
import { type Action, fail, type Progress } from './steps.ts'

interface Context extends Pick<ControllerDeps, 'events'> {
  readonly client: ApiWriter & Requests
  readonly machine: Readonly<Machine>
  readonly now: Date
  readonly signal: AbortSignal
}

/** A write that the server refuses, such as by a quota or an admission policy, fails the request. */
export async function apply(action: Action, context: Context): Promise<void> {
  try {
    await perform(action, context)
  } catch (error) {
    if (!isApiError(error, 400, 403, 422)) throw error
    await report(fail(error.message), context)
  }
}

function perform(action: Action, context: Context): Promise<unknown> {
  const { machine } = context
  switch (action.do) {
    case 'report':
      return report(action.progress, context)
    case 'start move':
      return createTransfer(action.volume, context)
    case 'start drain':
      return patchMachine({ spec: { taints: withDrain(machine, machine.spec?.drain?.parallel) } }, context)
    case 'remove member':
      return deleteMember(context.client, action.id, context.signal)
    case 'delete machine':
      return deleteMachine(context)
    case 'clear request':
      return patchMachine({ spec: { drain: null } }, context)
    case 'clear status':
      return patchMachine({ status: { drain: null } }, context)
  }
}

function patchMachine(change: { spec: object } | { status: object }, context: Context): Promise<Machine> {
  const { client, machine, signal } = context
  const { name, resourceVersion } = machine.metadata
  const body = { metadata: { resourceVersion }, ...change }
  return client.patch(Machine, name, {
    type: 'merge',
    body,
    signal,
    ...('status' in change && { subresource: 'status' }),
  })
}

async function report(progress: Progress, context: Context): Promise<void> {
  const { phase, message, remaining = null } = progress
  const move = progress.move ? { availableTime: null, ...progress.move } : null
  const machine = phase === 'Failed' ? await endHeldDrain(context) : context.machine
  const stored = requestStatus(machine)
  const phaseTime = stored?.phase === phase ? stored.phaseTime : context.now.toISOString()
  const drain = { id: machine.spec?.drain?.id, phase, phaseTime, message, remaining, move }
  await patchMachine({ status: { drain } }, { ...context, machine })
  if (phase === 'Failed') context.events.record(machine, { type: 'Warning', reason: 'DrainFailed', message })
}

/** A drain that the moves are holding back would start when they fail, and leave the state of Units behind. */
async function endHeldDrain(context: Context): Promise<Readonly<Machine>> {
  const { machine } = context
  if (!isMovingVolumes(machine) || !isDraining(machine)) return machine
  return await patchMachine({ spec: { taints: withoutDrain(machine) } }, context)
}

/** The name derives from the request, so that a repeated call creates nothing twice. */
async function createTransfer(volume: string, { client, machine, signal }: Context): Promise<void> {
  const source = parseSourceKey(volume)
  if (source === undefined) return
  const { kind, namespace, name } = source
  const key = requestKey(machine)
  const suffix = createHash('sha256').update(`${key}/${kind}${name}`).digest('hex').slice(0, 10)
  const annotations = { [REQUESTED_BY]: key, [SOLE_REQUEST]: 'true' }
  const metadata = { name: `move-${backupNamePrefix(source)}${suffix}`, annotations }
  const spec = kind === 'Unit' ? { unitName: name } : { claimName: name }
  await client.create(VolumeTransfer, { metadata, spec }, { namespace, signal }).catch(ignoreApiError(409))
}

/** The agent would recreate its Lease until the deletion revokes its certificate, so the Lease is only marked here. */
async function deleteMachine({ client, events, machine, signal }: Context): Promise<void> {
  const { name, uid = '', resourceVersion = '' } = machine.metadata
  const body = { metadata: { annotations: { [REMOVED_MACHINE]: uid } } }
  await client.patch(Lease, name, { namespace: MACHINE_LEASES, type: 'merge', body, signal }).catch(ignoreApiError(404))
  await client.delete(Machine, name, { uid, resourceVersion, signal })
  events.record(machine, { type: 'Normal', reason: 'Removed', message: 'drained and deleted, as requested' })
}
