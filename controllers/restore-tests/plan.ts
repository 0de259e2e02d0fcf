/** Decides what a restore test restores, where it runs, and when it has lost its machine. Pure. */

import { isReplicaBackup, listRestorableSources } from '../../crds/backup/replica-backups.ts'
import {
  DEFAULT_COMMAND_TIMEOUT_SECONDS,
  type RestoreTest,
  type RestoreTestSettings,
  type RestoreTestStatus,
  type TestedBackup,
} from '../../crds/backup/restore-test.ts'
import { type BackupSource, sourceKey, type VolumeBackup } from '../../crds/backup/volume-backup.ts'
import type { Machine } from '../../crds/machine/machine.ts'
import { findCondition } from '../../lib/controller/conditions.ts'
import { findSetMember, setSources } from '../../lib/domain/backups/backup-set.ts'
import { acceptEmptyCommand, describeEmptiness, findSuddenlyEmpty } from '../../lib/domain/backups/empty-backups.ts'
import { requestedSource } from '../../lib/domain/backups/restore-test-history.ts'
import { isMachineReady } from '../../lib/domain/machines/state.ts'

type Test = Readonly<RestoreTest>
type Backup = Readonly<VolumeBackup>

export interface Observed {
  readonly nowMs: number
  readonly machines: readonly Readonly<Machine>[]
  /** The completed backups, newest first. */
  backups(source: BackupSource): readonly Backup[]
  policySettings(source: BackupSource): RestoreTestSettings | undefined
  /** The machine that has the live data. */
  locate(source: BackupSource): string | undefined
}

export interface Plan {
  /** Has a `machineName` if the test can start. */
  readonly status: RestoreTestStatus
  readonly containerName?: string | undefined
}

export const FILES_ONLY_ADVICE = 'pass --files-only to test without the command'
/** Covers a reboot. */
const MACHINE_GRACE_MS = 300_000
const AGENT_GRACE_MS = 120_000
/** The members of a set are completed or imported one by one. */
const SET_GRACE_MS = 30_000

export function failed(message: string, nowMs: number): RestoreTestStatus {
  return { phase: 'Failed', message, completionTime: new Date(nowMs).toISOString() }
}

export function pending(message: string): RestoreTestStatus {
  return { phase: 'Pending', message }
}

export function planTest(test: Test, observed: Observed): Plan {
  const { nowMs } = observed
  const source = requestedSource(test)
  const takeBackup = `run "flotilla volume backup ${sourceKey(source)}"`
  const history = observed.backups(source)
  const [newest] = history
  if (newest === undefined) return { status: failed(`there is no backup; ${takeBackup}`, nowMs) }

  const members = setSources({ ...source, name: newest.spec.source.name }, newest)
  const backups = members.flatMap((member) => findSetMember(observed.backups(member), newest) ?? []).map(toTestedBackup)
  const replicaNames = isReplicaBackup(newest) ? listRestorableSources(newest) : undefined
  const selection = {
    backups,
    ...(replicaNames && { replicaNames }),
    snapshotTime: newest.status?.snapshotTime,
    startTime: new Date(nowMs).toISOString(),
  }
  const refuse = (message: string): Plan => ({ status: { ...selection, ...failed(message, nowMs) } })
  const missing = members.find(({ name }) => !backups.some(({ sourceName }) => sourceName === name))
  if (missing) {
    const isRecent = [test.metadata.creationTimestamp, newest.status?.completionTime].some((time) =>
      isWithin(time, SET_GRACE_MS, nowMs),
    )
    if (isRecent) return { status: pending(`waiting for the backup of ${sourceKey(missing)}`) }
    return refuse(`the backup of ${sourceKey(missing)} from the same instant is missing; ${takeBackup}`)
  }
  const lastWithData = findSuddenlyEmpty(history).get(newest)
  if (lastWithData) {
    const emptiness = describeEmptiness(newest, lastWithData)
    const restore = `if data was lost, restore the snapshot ${lastWithData.status?.snapshotID}`
    return refuse(`the newest backup ${emptiness}; ${restore}; otherwise run "${acceptEmptyCommand(newest)}"`)
  }

  const settings = { ...findSetSettings(members, observed), ...test.spec }
  const { command = [], timeoutSeconds = DEFAULT_COMMAND_TIMEOUT_SECONDS } = settings
  if (command.length === 0 && (test.spec.container || test.spec.timeoutSeconds))
    return { status: failed('a container or timeout applies only to a command; add one after "--"', nowMs) }

  const replicaHomes = replicaNames?.flatMap((name) => observed.locate({ ...source, name }) ?? [])
  const home = replicaHomes?.find((name) => machineState(name, observed) === 'Ready') ?? observed.locate(source)
  const machineName = settings.machineName ?? chooseMachine([home, newest.status?.machineName], observed)
  if (machineName === undefined) return refuse('no machine is available; choose one with --machine')
  if (source.kind === 'Unit' && command.length > 0 && machineName !== home)
    return refuse(`the command needs the unit, which is not on ${machineName}; ${FILES_ONLY_ADVICE}`)
  const state = machineState(machineName, observed)
  if (state === 'Lost') return refuse(`machine ${machineName} is not ready; choose another with --machine`)
  if (state === 'Unready') return { status: pending(`waiting for machine ${machineName} to become ready`) }
  const status = { ...selection, ...pending(`assigned to ${machineName}`), machineName }
  if (command.length === 0) return { status }
  return { status: { ...status, command, timeoutSeconds }, containerName: settings.container }
}

/** The failure of an assigned test that its machine will not finish. */
export function superviseTest({ status = {} }: Test, observed: Observed): RestoreTestStatus | undefined {
  const { machineName = '', phase, startTime } = status
  const { nowMs } = observed
  const state = machineState(machineName, observed)
  if (state === 'Lost') return failed(`machine ${machineName} was lost; choose another with --machine`, nowMs)
  if (state === 'Unready' || phase !== 'Pending' || isWithin(startTime, AGENT_GRACE_MS, nowMs)) return undefined
  return failed(`the agent on ${machineName} did not start the test; upgrade it, or check its log`, nowMs)
}

function toTestedBackup({ spec, status = {} }: Backup): TestedBackup {
  const { snapshotID = '', method, totalBytes } = status
  return { sourceName: spec.source.name, snapshotID, method, totalBytes }
}

/** One test is recorded for the whole set, so it must not skip a command that only another member's policy has. */
function findSetSettings(members: readonly BackupSource[], observed: Observed): RestoreTestSettings | undefined {
  const candidates = members.flatMap((member) => observed.policySettings(member) ?? [])
  return candidates.find(({ command }) => command?.length) ?? candidates[0]
}

/** The application's machine has its image, and is already trusted with its data. */
function chooseMachine(preferred: readonly (string | undefined)[], observed: Observed): string | undefined {
  const { machines } = observed
  const isAvailable = ({ metadata, spec }: Readonly<Machine>): boolean =>
    !spec?.unschedulable && !spec?.taints?.length && machineState(metadata.name, observed) === 'Ready'
  const existing = preferred.find((name) => machines.some(({ metadata }) => metadata.name === name))
  return existing ?? machines.find(isAvailable)?.metadata.name
}

function machineState(name: string, { machines, nowMs }: Observed): 'Ready' | 'Unready' | 'Lost' {
  const machine = machines.find(({ metadata }) => metadata.name === name)
  const ready = findCondition(machine?.status?.conditions, 'Ready')
  if (isMachineReady(machine)) return 'Ready'
  return isWithin(ready?.lastTransitionTime, MACHINE_GRACE_MS, nowMs) ? 'Unready' : 'Lost'
}

function isWithin(time: string | null | undefined, durationMs: number, nowMs: number): boolean {
  return nowMs - Date.parse(time ?? '') < durationMs
}
