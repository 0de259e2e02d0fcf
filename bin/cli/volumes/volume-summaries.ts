/** The entries of `flotilla volume list`, in the shape of its JSON output. Pure. */
import { type BackupPolicy, policyFor } from '../../../crds/backup/backup-policy.ts'
import type { BackupRepository } from '../../../crds/backup/backup-repository.ts'
import type { RestoreTest } from '../../../crds/backup/restore-test.ts'
import {
  type BackupSource,
  completedBackups,
  sourceFor,
  sourceKey,
  sourceOf,
  type VolumeBackup,
} from '../../../crds/backup/volume-backup.ts'
import type { PersistentVolume, PersistentVolumeClaim } from '../../../crds/kubernetes/index.ts'
import type { CopyStatus } from '../../../crds/machine/data-copy.ts'
import { directoryMachine, usedBytes } from '../../../crds/machine/volume-directories.ts'
import type { Unit } from '../../../crds/unit/unit.ts'
import { judgeBackups } from '../../../lib/domain/backups/health.ts'
import { lastTestSuccessTime } from '../../../lib/domain/backups/restore-test-history.ts'
import { stateDirectories } from '../../../lib/domain/backups/state-directories.ts'
import {
  type Copy,
  copiesOf,
  expiryTime,
  findCopyProblems,
  findCurrent,
} from '../../../lib/domain/data-copies/copies.ts'

/** A list is empty if the user may not read it. */
export interface VolumeFacts {
  readonly claims: readonly PersistentVolumeClaim[]
  readonly volumes: readonly PersistentVolume[]
  readonly units: readonly Unit[]
  readonly copies: readonly Copy[]
  readonly backups: readonly VolumeBackup[]
  readonly restoreTests: readonly RestoreTest[]
  readonly policies: readonly BackupPolicy[]
  readonly repository: BackupRepository | undefined
  readonly now: Date
}

interface CopySummary
  extends Pick<CopyStatus, 'role' | 'state' | 'reason' | 'message' | 'generation' | 'lastUsedTime' | 'keepUntil'> {
  readonly name: string
  readonly machine: string
}

export interface VolumeSummary {
  readonly volume: string
  readonly status: string | undefined
  readonly machine: string | undefined
  readonly size: number | undefined
  readonly backups: number
  readonly lastBackup: string | undefined
  readonly lastRestoreTest: string | undefined
  readonly copies: readonly CopySummary[]
}

interface Owner {
  readonly source: BackupSource
  readonly status: string | undefined
  /** For an owner without a recorded copy. */
  readonly machine?: string | undefined
  readonly size?: number | undefined
  readonly creationTime?: string | null | undefined
  readonly policy?: Readonly<BackupPolicy> | undefined
}

const DATA_IS_GONE = ['Deleted', 'MachineRemoved', 'DirectoryMissing']

/** Sorted by name. Includes the deleted claims and Units that have copies or backups. */
export function summarizeVolumes(facts: VolumeFacts): VolumeSummary[] {
  return listOwners(facts)
    .map((owner) => summarizeVolume(owner, facts))
    .sort((a, b) => (a.volume < b.volume ? -1 : 1))
}

function listOwners({ claims, volumes, units, copies, backups, policies }: VolumeFacts): Owner[] {
  const owners = new Map<string, Owner>()
  const add = (owner: Owner): void => void owners.set(sourceKey(owner.source), owner)
  // A claim or Unit that exists replaces these entries.
  for (const backup of backups)
    if (backup.status?.phase === 'Completed') add({ source: sourceOf(backup), status: 'Deleted' })
  for (const { spec } of copies) add({ source: spec.owner, status: 'Deleted' })

  for (const claim of claims) {
    const volume = volumes.find(({ metadata }) => metadata.name === claim.spec.volumeName)
    add({
      source: sourceFor(claim.metadata),
      status: volume?.status?.reason ?? claim.status?.phase,
      machine: volume && directoryMachine(volume),
      size: usedBytes(claim),
      creationTime: claim.metadata.creationTimestamp,
      policy: policyFor(policies, claim.metadata),
    })
  }
  for (const unit of units) {
    const source = sourceFor(unit.metadata)
    const hasState = stateDirectories(unit).length > 0
    if (!hasState && !owners.has(sourceKey(source))) continue
    const isInactive = unit.spec.desiredState === 'inactive'
    add({
      source,
      status: unit.status?.systemd?.activeState ?? (isInactive ? 'inactive' : undefined),
      machine: unit.status?.machineName,
      creationTime: unit.metadata.creationTimestamp,
      policy: hasState && !isInactive ? policyFor(policies, unit.metadata) : undefined,
    })
  }
  return [...owners.values()]
}

function summarizeVolume(owner: Owner, facts: VolumeFacts): VolumeSummary {
  const { source, status, policy, creationTime } = owner
  const copies = copiesOf(facts.copies, source)
  const { latestOfCurrent, problems } = judgeBackups(source, { ...facts, policy, creationTime })
  const problem = DATA_IS_GONE.includes(status ?? '') ? undefined : (nameCopyProblem(copies) ?? problems[0]?.reason)
  return {
    volume: sourceKey(source),
    status: problem ?? status,
    machine: findCurrent(copies)?.spec.machineName ?? owner.machine,
    size: owner.size ?? latestOfCurrent?.status?.totalBytes,
    backups: completedBackups(facts.backups, source).length,
    lastBackup: latestOfCurrent?.status?.snapshotTime,
    lastRestoreTest: lastTestSuccessTime(facts.restoreTests, source),
    copies: copies.map(summarizeCopy),
  }
}

function nameCopyProblem(copies: readonly Copy[]): string | undefined {
  const [problem] = findCopyProblems(copies)
  if (problem === undefined) return undefined
  const { state, reason } = problem.copy.status ?? {}
  if (problem.kind === 'Lost') return state === 'Missing' ? 'DirectoryMissing' : state
  return problem.kind === 'Abandoned' ? reason : problem.kind
}

function summarizeCopy(copy: Copy): CopySummary {
  const { metadata, spec, status = {} } = copy
  const { role, state, reason, message, generation, lastUsedTime } = status
  return {
    name: metadata.name,
    machine: spec.machineName,
    role,
    state,
    reason,
    message,
    generation,
    lastUsedTime,
    keepUntil: expiryTime(copy),
  }
}
