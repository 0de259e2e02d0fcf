/** Checks the application that uses a volume, before and after a transfer. */
import { type BackupSource, sourceKey } from '../../../crds/backup/volume-backup.ts'
import type { Pod } from '../../../crds/kubernetes/index.ts'
import type { Machine } from '../../../crds/machine/machine.ts'
import { affects, isFinished, type VolumeTransfer } from '../../../crds/machine/volume-transfer.ts'
import type { Unit } from '../../../crds/unit/unit.ts'
import { ignoreApiError } from '../../../lib/client/api-error.ts'
import { MACHINES, PODS, TRANSFERS, UNITS } from '../../../lib/client/resources.ts'
import {
  countAvailable,
  listClaimReplicas,
  listUnitReplicas,
  type Replica,
} from '../../../lib/workloads/volume-replicas.ts'
import type { Session } from '../client/session.ts'
import { awaitReplicas, noteUnavailable } from '../workloads/await-replicas.ts'
import { list, listIfAllowed } from './backups.ts'

/** A Unit, or claims that move together. */
export type Application = readonly BackupSource[]

/** The number of replicas that must be available after a move. */
type Expected = number | 'all'

/** An application and its replicas before its data is replaced. */
export interface Baseline {
  readonly application: Application
  readonly replicas: readonly Replica[]
}

/** An application that was down may have a fault that no data repairs, so it does not get the whole timeout. */
const MAX_WAIT_IF_DOWN_MS = 60_000

/** A pod keeps its last status for a while after its machine has been removed. */
export async function readBaseline(session: Session, application: Application): Promise<Baseline> {
  const reported = await readReplicas(session, application)
  if (countAvailable(reported) === 0) return { application, replicas: reported }
  const machines = await list<Machine>(session, MACHINES).catch(ignoreApiError(403))
  const mayExist = (name: string | undefined): boolean =>
    machines === undefined || machines.some(({ metadata }) => metadata.name === name)
  const replicas = reported.map((replica) =>
    mayExist(replica.machineName) ? replica : { ...replica, isAvailable: false },
  )
  return { application, replicas }
}

/**
 * Waits for the application after a restore, revert or import. Resolves with false, after printing why, if it is less
 * available than before. One that was down before gets only a warning.
 */
export async function awaitRestart(session: Session, baseline: Baseline, timeoutMs: number): Promise<boolean> {
  const { application, replicas: before } = baseline
  const available = countAvailable(before)
  if (available > 0) return await awaitRecovery(session, application, available, timeoutMs, 'was replaced')

  const read = (): Promise<Replica[]> => readReplicas(session, application)
  if (before.length === 0 && (await read()).length === 0) return true
  const isDone = (replicas: readonly Replica[]): boolean =>
    countAvailable(replicas) >= Math.max(before.length, replicas.length)
  const hasFailed = (replicas: readonly Replica[]): boolean =>
    replicas.some(({ hasFailedToStart }) => hasFailedToStart) &&
    replicas.every(({ isAvailable, hasFailedToStart }) => isAvailable || hasFailedToStart)
  noteWait(session, application)
  const wait = { read, isDone, hasFailed, timeoutMs: Math.min(timeoutMs, MAX_WAIT_IF_DOWN_MS) }
  const replicas = await awaitReplicas(session, wait)
  if (!isDone(replicas)) {
    session.out.note(
      `warning: the application of ${formatVolumes(application)} was down before, and is not available yet`,
    )
    noteProblems(session, replicas, before.length)
  }
  return true
}

/** Call it before the move. If a running transfer has already stopped the application, its earlier state is unknown. */
export async function countExpectedReplicas(session: Session, application: Application): Promise<Expected> {
  const available = countAvailable(await readReplicas(session, application))
  const transfers = await list<VolumeTransfer>(session, TRANSFERS, application[0]?.namespace)
  const isStopped = transfers
    .filter((transfer) => !isFinished(transfer) && (transfer.status?.phase ?? 'Copying') !== 'Copying')
    .some((transfer) => application.some((volume) => affects(volume, transfer)))
  return isStopped ? 'all' : available
}

/** Resolves with false, after printing why, if the application is less available than before its transfer. */
export async function awaitRecovery(
  session: Session,
  application: Application,
  expected: Expected,
  timeoutMs: number,
  outcome: 'has moved' | 'was replaced' = 'has moved',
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

  noteWait(session, application)
  const replicas = await awaitReplicas(session, { read, isDone, hasFailed, timeoutMs })
  if (isDone(replicas)) return true
  session.out.note(`error: the data of ${formatVolumes(application)} ${outcome}, but its application is not available`)
  noteProblems(session, replicas, required(replicas))
  return false
}

function formatVolumes(application: Application): string {
  return application.map(sourceKey).join(', ')
}

function noteWait({ out }: Session, application: Application): void {
  out.note(`waiting for the application of ${formatVolumes(application)} to become available`)
}

function noteProblems(session: Session, replicas: readonly Replica[], required: number): void {
  noteUnavailable(session, '  ', replicas)
  if (replicas.length < required)
    session.out.note(`  ${replicas.length} of ${required} replicas exist; run: flotilla status`)
}

export function warnOfStop(session: Session, { replicas }: Baseline): void {
  for (const { name, isAvailable } of replicas)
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
