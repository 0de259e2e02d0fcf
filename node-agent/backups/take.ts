/** Takes one set of backups, and confirms it in the repository. docs/design/backup.md explains the methods. */
import type { BackupStatus } from '../../crds/backup/volume-backup.ts'
import { describeOmittedMount } from '../../lib/domain/backups/omitted-mounts.ts'
import { resticCacheDir } from '../../lib/domain/restic/cache.ts'
import { ResticError } from '../../lib/domain/restic/run.ts'
import { SnapshotConfirmation, saveVerdict } from '../../lib/domain/restic/verdicts.ts'
import { saveDump } from './dump.ts'
import { saveFrozen } from './frozen.ts'
import { formatSnapshotTime, type Job, type Member, type Saved } from './job.ts'
import { listPagedFiles } from './paged-files.ts'
import { type PassResult, runPass } from './pass.ts'
import { compareFiles, measureWithoutLogs } from './replaced-files.ts'
import { listTopFiles } from './top-files.ts'
import { type Survey, survey } from './walk.ts'

/** Returns the status of each member, in order. If it rejects, no snapshot of the set must be restored. */
export async function takeBackups(job: Job): Promise<BackupStatus[]> {
  const { members, setID, signal } = job
  const surveys = new Map<Member, Survey>()
  for (const member of members) {
    if (!member.policy.dump) surveys.set(member, await survey(member.target.directories, signal))
  }
  const saved = await save(job, surveys)
  // Afterward, so that a backup during which the data was replaced does not count as good.
  const findings = new Map<Member, BackupStatus>()
  for (const snapshot of saved) findings.set(snapshot.member, await inspectFiles(snapshot, signal))
  for (const member of surveys.keys()) await member.target.checkNotReplaced()

  const setMembers = members.map(({ name }) => name).sort()
  const results = saved.map(({ member, warnings: methodWarnings = [], ...snapshot }) => {
    const skipped = (surveys.get(member)?.mountPoints ?? []).map(describeOmittedMount)
    const warnings = [...member.warnings, ...skipped, ...methodWarnings]
    const identity = { series: member.target.series, ...findings.get(member) }
    return { ...snapshot, ...identity, setID, setMembers, ...(warnings.length > 0 && { warnings }) }
  })
  const confirmed = results.map((result) => SnapshotConfirmation.parse(result))
  job.onProgress('confirming the snapshot')
  const cacheDir = resticCacheDir(job.host.dataDir)
  await saveVerdict(job.repository, { confirmed, members: setMembers }, { cacheDir, signal })
  return results
}

async function inspectFiles(saved: Saved, signal: AbortSignal): Promise<BackupStatus> {
  const { member, method, snapshotTime, totalBytes = 0 } = saved
  const files = await listTopFiles(member.target.directories, signal)
  const pagedFiles = await listPagedFiles(member.target.directories, signal)
  const { isReplaced, fileSample } = compareFiles(files, pagedFiles, totalBytes, member.baseline)
  return {
    fileSample,
    replacedTime: member.replacedTime ?? (isReplaced ? snapshotTime : undefined),
    bytesWithoutLogs: method === 'Dump' ? undefined : measureWithoutLogs(files),
  }
}

async function save(job: Job, surveys: ReadonlyMap<Member, Survey>): Promise<Saved[]> {
  const unpaused = job.members.find(({ policy }) => policy.dump || policy.freeze === false)
  if (unpaused === undefined) return await saveFrozen(job, surveys)
  if (job.members.length > 1) throw new Error(`the policy of ${unpaused.name} has just changed; retry the backup`)
  const { dump } = unpaused.policy
  return [dump ? await saveDump(job, unpaused, dump) : await saveLive(job, unpaused)]
}

async function saveLive(job: Job, member: Member): Promise<Saved> {
  const snapshotTime = formatSnapshotTime(Date.now())
  const copy = (): Promise<PassResult> => runPass(job, member, { kind: 'Live', step: 'copying' })
  const { snapshotID, totalBytes } = await copy().catch((error: unknown) => {
    // restic reports data that the repository had lost like an unreadable file, although it has stored it again.
    if (error instanceof ResticError && error.reason === 'Incomplete') return copy()
    throw error
  })
  return { member, method: 'Live', snapshotID, snapshotTime, totalBytes }
}
