/** Prints the units that leave a draining machine, and the transfers that move its data. */

import { parseSourceKey, sourceKey } from '../../../crds/backup/volume-backup.ts'
import { REQUESTED_BY } from '../../../crds/keys/volumes.ts'
import type { Machine } from '../../../crds/machine/machine.ts'
import { transferTarget, type VolumeTransfer } from '../../../crds/machine/volume-transfer.ts'
import type { Unit } from '../../../crds/unit/unit.ts'
import { ignoreApiError } from '../../../lib/client/api-error.ts'
import { TRANSFERS, UNITS } from '../../../lib/client/resources.ts'
import { requestKey, requestStatus } from '../../../lib/domain/machines/drain-request.ts'
import { listObjects, readObjectIfExists } from '../../../lib/domain/operations/client/objects.ts'
import { type Replica, toUnitReplica } from '../../../lib/domain/workloads/volume-replicas.ts'
import { fieldEquals } from '../../../lib/http/query.ts'
import type { Session } from '../client/session.ts'
import { createTransferPrinter, type Print, type TransferPrinter } from '../volumes/transfers.ts'
import { awaitReplicas, noteUnavailable } from '../workloads/await-replicas.ts'

const START_TIMEOUT_MS = 5_000

export interface UnitProgress {
  /** Prints the units that have left since the last call. */
  poll(print: Print): Promise<void>
  /** The units that have left, with their new machines ('' if not yet scheduled), and those still on the machine. */
  result(): { readonly moved: Readonly<Record<string, string>>; readonly left: readonly string[] }
}

/** Call it before the drain starts, because units may leave before the first poll. */
export async function trackUnits(session: Session, machine: string): Promise<UnitProgress> {
  const { api, signal } = session
  const moved = new Map<string, string>()
  let present = await unitsOn(session, machine)
  return {
    poll: async (print) => {
      const before = present
      present = await unitsOn(session, machine)
      for (const name of [...before].filter((each) => !present.has(each)).toSorted()) {
        const unit = await readObjectIfExists(api, UNITS, name, { signal })
        moved.set(name, unit?.spec.machineName ?? '')
        await print(`unit/${name} left ${machine}${describeDestination(unit)}`)
      }
    },
    result: () => ({ moved: Object.fromEntries(moved), left: [...present].toSorted() }),
  }
}

/** A machine is drained as soon as its last unit has stopped, so this waits briefly for the units to start elsewhere. */
export async function warnOfUnavailableUnits(session: Session, progress: UnitProgress): Promise<void> {
  const moved = new Set(Object.keys(progress.result().moved))
  if (moved.size === 0) return
  const read = async (): Promise<Replica[]> =>
    (await listObjects(session.api, UNITS, { signal: session.signal })).items
      .filter(({ metadata }) => moved.has(metadata.name) && !metadata.deletionTimestamp)
      .filter(({ spec }) => spec.desiredState !== 'inactive')
      .map(toUnitReplica)
  const isDone = (replicas: readonly Replica[]): boolean =>
    replicas.every(({ isAvailable, hasFailed }) => isAvailable || hasFailed)
  try {
    noteUnavailable(session, 'warning: ', await awaitReplicas(session, { read, isDone, timeoutMs: START_TIMEOUT_MS }))
  } catch (error) {
    if (session.signal.aborted) throw error
    session.out.note('warning: the moved units could not be checked; run: flotilla status')
  }
}

function describeDestination(unit: Readonly<Unit> | undefined): string {
  if (unit === undefined) return ': it is gone'
  return unit.spec.machineName ? ` for ${unit.spec.machineName}` : ' and is not scheduled yet'
}

/** Units scheduled to the machine or still running on it. */
async function unitsOn({ api, signal }: Session, machine: string): Promise<Set<string>> {
  const names = new Set<string>()
  for (const path of ['spec.machineName', 'status.machineName']) {
    const { items } = await listObjects(api, UNITS, { fieldSelector: fieldEquals(path, machine), signal })
    for (const { metadata } of items) names.add(metadata.name)
  }
  return names
}

interface Moves {
  /** The volumes that have yet to move. */
  readonly unmoved: readonly string[]
  /** Whether a move waits for its application to stop, which a disruption budget can prevent. */
  readonly isStopping: boolean
}

/** Prints the progress of a request's transfers. */
export type MoveProgress = (machine: Readonly<Machine>) => Promise<Moves>

export function trackMoves(session: Session): MoveProgress {
  const { api, signal } = session
  // The user may be allowed to list the transfers of only these namespaces.
  const namespaces = new Set<string | undefined>()
  const hidden = new Set<string | undefined>()
  const printers = new Map<string, TransferPrinter>()
  return async (machine) => {
    const { remaining = [], move } = requestStatus(machine) ?? {}
    const unmoved = new Set([...remaining, ...(move?.volumes ?? [])])
    for (const volume of unmoved) namespaces.add(parseSourceKey(volume)?.namespace)
    const transfers: VolumeTransfer[] = []
    for (const namespace of [...namespaces].filter((each) => !hidden.has(each))) {
      const listed = await listObjects(api, TRANSFERS, { namespace, signal }).catch(ignoreApiError(403))
      transfers.push(...(listed?.items ?? []))
      if (listed) continue
      hidden.add(namespace)
      session.out.note(`warning: you may not list volumetransfers in ${namespace}, so their progress is not shown`)
    }
    const requested = transfers.filter(({ metadata }) => metadata.annotations?.[REQUESTED_BY] === requestKey(machine))
    for (const transfer of requested) {
      const volume = sourceKey(transferTarget(transfer))
      const printer = printers.get(volume) ?? createTransferPrinter(session.out.note)
      printers.set(volume, printer)
      await printer(transfer)
      if (transfer.status?.phase === 'Succeeded') unmoved.delete(volume)
    }
    return { unmoved: [...unmoved], isStopping: requested.some(({ status }) => status?.phase === 'Stopping') }
  }
}
