/** Checks the application that uses a volume, before and after a transfer. */
import { type BackupSource, sourceKey } from '../../../crds/backup/volume-backup.ts'
import type { Pod } from '../../../crds/kubernetes/index.ts'
import { isFinished, type VolumeTransfer } from '../../../crds/machine/volume-transfer.ts'
import type { Unit } from '../../../crds/unit/unit.ts'
import { PODS, TRANSFERS, UNITS } from '../../../lib/client/resources.ts'
import {
  countAvailable,
  listClaimReplicas,
  listUnitReplicas,
  type Replica,
} from '../../../lib/workloads/volume-replicas.ts'
import type { Session } from '../client/session.ts'
import { awaitReplicas, noteUnavailable } from '../workloads/await-replicas.ts'
import { list, listIfAllowed } from './backups.ts'
import { affects } from './transfers.ts'

/** A Unit, or claims that move together. */
export type Application = readonly BackupSource[]

/** The number of replicas that must be available after a move. */
type Expected = number | 'all'

/** Call it before the move. If a running transfer has already stopped the application, its earlier state is unknown. */
export async function countExpectedReplicas(session: Session, application: Application): Promise<Expected> {
  const available = countAvailable(await readReplicas(session, application))
  const transfers = await list<VolumeTransfer>(session, TRANSFERS, application[0]?.namespace)
  const isStopped = transfers
    .filter((transfer) => !isFinished(transfer) && (transfer.status?.phase ?? 'Copying') !== 'Copying')
    .some((transfer) => application.some((volume) => affects(volume, transfer)))
  return isStopped ? 'all' : available
}

/** Resolves with false, after printing why, if the application is less available than before its move. */
export async function awaitRecovery(
  session: Session,
  application: Application,
  expected: Expected,
  timeoutMs: number,
): Promise<boolean> {
  const read = (): Promise<Replica[]> => readReplicas(session, application)
  if (expected === 0) {
    noteUnavailable(session, 'warning: ', await read())
    return true
  }
  const required = (replicas: readonly Replica[]): number => (expected === 'all' ? replicas.length : expected)
  const isDone = (replicas: readonly Replica[]): boolean => countAvailable(replicas) >= required(replicas)
  const hasFailed = (replicas: readonly Replica[]): boolean => {
    const failed = replicas.filter((replica) => replica.hasFailed).length
    return failed > 0 && replicas.length - failed < required(replicas)
  }

  const volumes = application.map(sourceKey).join(', ')
  session.out.note(`waiting for the application of ${volumes} to become available`)
  const replicas = await awaitReplicas(session, { read, isDone, hasFailed, timeoutMs })
  if (isDone(replicas)) return true
  session.out.note(`error: the data of ${volumes} has moved, but its application is not available`)
  noteUnavailable(session, '  ', replicas)
  if (replicas.length < required(replicas))
    session.out.note(`  ${replicas.length} of ${expected} replicas exist; run: flotilla status`)
  return false
}

export async function warnOfStop(session: Session, application: Application): Promise<void> {
  for (const { name, isAvailable } of await readReplicas(session, application))
    if (isAvailable) session.out.note(`warning: ${name} will be stopped, even if no other replica is available`)
}

/** Empty if the user may not list them. */
async function readReplicas(session: Session, application: Application): Promise<Replica[]> {
  const [first] = application
  if (first?.kind === 'Unit') {
    const units = await listIfAllowed<Unit>(session, UNITS, undefined)
    const unit = units.find(({ metadata }) => metadata.name === first.name)
    return listUnitReplicas(unit, units)
  }
  const claimNames = application.map(({ name }) => name)
  return listClaimReplicas(claimNames, await listIfAllowed<Pod>(session, PODS, first?.namespace))
}
