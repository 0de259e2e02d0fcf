/**
 * Saves the members of a set as of one instant. The changed files are copied locally during a pause, and uploaded after
 * it. If that is impossible, restic uploads them during the pause, and the backup has a warning.
 */

import { ResticError } from '../../lib/domain/restic/run.ts'
import { errorMessage } from '../../lib/util/errors.ts'
import { type FirstPass, runFirstPass } from './first-pass.ts'
import { formatSnapshotTime, type Job, type Member, type Saved } from './job.ts'
import { type Pass, parentOptions, runPass } from './pass.ts'
import { lowestPauseLimit, OutsideWriteError, withPause } from './pause.ts'
import { PauseLimitError } from './pause-limit.ts'
import { rehearsePause } from './staging/rehearse.ts'
import { checkRoom, type Scratch, withScratch } from './staging/scratch.ts'
import { MismatchError, Stage } from './staging/stage.ts'
import { checkCanMount, Upload } from './staging/upload.ts'
import { findChange, type Survey, syncFileSystems } from './walk.ts'

interface FrozenJob extends Job {
  /** The members that are too large to be copied as a whole. */
  readonly largeMembers: readonly Member[]
  /** The latest of each large member. */
  readonly firstPasses: Map<Member, FirstPass>
}

/** A volume within these limits is copied during the shortest pause, so a first pass would gain nothing. */
const SMALL = { bytes: 32 * 1024 * 1024, entries: 500 }
const MAX_UPLOAD_REHEARSALS = 3

export async function saveFrozen(original: Job, surveys: ReadonlyMap<Member, Survey>): Promise<Saved[]> {
  const largeMembers = [...surveys]
    .filter(([, { bytes, entries }]) => bytes > SMALL.bytes || entries > SMALL.entries)
    .map(([member]) => member)
  const job: FrozenJob = { ...original, largeMembers, firstPasses: new Map() }
  const directories = job.members.flatMap(({ target }) => target.directories)
  const entries = [...surveys.values()].reduce((sum, survey) => sum + survey.entries, 0)
  try {
    await checkCanMount(job.signal)
    return await retryOnce((isCautious) =>
      withScratch({ directories, entries, dataDir: job.host.dataDir, signal: job.signal }, (scratches, signal) =>
        saveStaged({ ...job, signal }, scratches, isCautious),
      ),
    )
  } catch (error) {
    const wouldRecur = [ResticError, PauseLimitError, OutsideWriteError].some((type) => error instanceof type)
    if (wouldRecur || job.signal.aborted) throw error
    return await saveUnstaged(job, errorMessage(error))
  }
}

/**
 * A container that restarts, a directory that moves or a load spike at the wrong moment spoils only one attempt. A
 * cautious attempt copies more files, so it does not follow a pause that was too long.
 */
export async function retryOnce<T>(save: (isCautious: boolean) => Promise<T>): Promise<T> {
  try {
    return await save(false)
  } catch (error) {
    if (error instanceof OutsideWriteError || error instanceof MismatchError) return await save(true)
    if (error instanceof PauseLimitError && error.isUnexpected) return await save(false)
    throw error
  }
}

async function saveStaged(job: FrozenJob, scratches: readonly Scratch[], isCautious: boolean): Promise<Saved[]> {
  const { signal, firstPasses } = job
  const unassigned = scratches.map((scratch) => new Stage(scratch))
  const stagesByMember = new Map(job.members.map((one) => [one, unassigned.splice(0, one.target.directories.length)]))
  const stages = [...stagesByMember.values()].flat()
  for (const member of job.largeMembers) {
    const listBaselines = async (startMs: number): Promise<void> => {
      for (const stage of stagesByMember.get(member) ?? []) await stage.listBaseline(startMs, signal)
    }
    firstPasses.set(member, await runFirstPass(job, member, { onStart: listBaselines }))
  }
  const idle = await saveIfIdle(job)
  if (idle) return idle

  const uploads = [...stagesByMember].map(([member, own]) => new Upload(job, member, own, firstPasses.get(member)))
  try {
    // Only one, because each waiting restic takes memory.
    await uploads[0]?.open()
    job.onProgress('preparing the local copy')
    for (const stage of stages) await stage.createPlaceholders(signal)
    const expectedMs = await rehearsePause(stages, isCautious, signal)
    // A clone would otherwise write the dirty pages of its file during the pause.
    const cloned = scratches.filter(({ cloning }) => cloning !== 'none').map(({ source }) => source)
    if (cloned.length > 0) await syncFileSystems(cloned, signal)
    const pause = await withPause({ ...job, expectedMs }, async (begin, limit) => {
      await begin()
      const demands = await Promise.all(stages.map((stage) => stage.findChanges(isCautious, limit)))
      await checkRoom(demands)
      await Promise.all(stages.map((stage) => stage.copyChanges(limit)))
    })
    const saved: Saved[] = []
    for (const upload of uploads) {
      const { snapshotID, totalBytes } = await upload.run()
      saved.push({ member: upload.member, method: 'Freeze', snapshotID, totalBytes, ...pause })
    }
    return saved
  } finally {
    for (const upload of uploads) await upload.close()
  }
}

/** Files that do not change from before the first pass until after the final one need neither a pause nor a copy. */
async function saveIfIdle(job: FrozenJob): Promise<Saved[] | undefined> {
  const isIdle = async (): Promise<boolean> => {
    for (const member of job.members) {
      const firstPass = job.firstPasses.get(member)
      if (!firstPass || (await findChange(member.target.directories, firstPass.startMs, job.signal))) return false
    }
    return true
  }
  const snapshotTime = formatSnapshotTime(Date.now())
  if (!(await isIdle())) return undefined
  const [outcome] = await Promise.allSettled([uploadInPlace(job, {})])
  if (!(await isIdle())) return undefined
  if (outcome.status === 'rejected') throw outcome.reason
  return outcome.value.map((snapshot) => ({ ...snapshot, snapshotTime, pauseSeconds: 0 }))
}

async function saveUnstaged(job: FrozenJob, copyFailure: string): Promise<Saved[]> {
  const expectedMs = await rehearseUpload(job)
  let snapshots: Omit<Saved, 'snapshotTime'>[] = []
  const upload = async (begin: () => Promise<void>, signal: AbortSignal): Promise<void> => {
    snapshots = await uploadInPlace({ ...job, signal }, { onOpen: begin, isUrgent: true })
  }
  try {
    const pause = await retryOnce(() => withPause({ ...job, expectedMs }, upload))
    const warning = `the upload ran during the pause, because a local copy failed: ${copyFailure}`
    return snapshots.map((snapshot) => ({ ...snapshot, ...pause, warnings: [warning] }))
  } catch (error) {
    if (error instanceof PauseLimitError)
      error.message += ` (the pause includes the upload, because a local copy failed: ${copyFailure})`
    throw error
  }
}

/** Repeats the first passes until they fit the policies' limit. Returns 0 then, or else their shortest duration in ms. */
async function rehearseUpload(job: FrozenJob): Promise<number> {
  const limitMs = lowestPauseLimit(job.members) * 1_000
  let fastestMs = Number.POSITIVE_INFINITY
  for (let round = 1; round <= MAX_UPLOAD_REHEARSALS; round++) {
    let totalMs = 0
    for (const member of job.largeMembers) {
      // The low priority may be all that made the first round slow.
      const firstPass = await runFirstPass(job, member, { isUrgent: round > 1 })
      job.firstPasses.set(member, firstPass)
      totalMs += firstPass.uploadMs
    }
    if (totalMs <= limitMs) return 0
    fastestMs = Math.min(fastestMs, totalMs)
  }
  return fastestMs
}

async function uploadInPlace(
  job: FrozenJob,
  options: Pick<Pass, 'onOpen' | 'isUrgent'>,
): Promise<Omit<Saved, 'snapshotTime'>[]> {
  const snapshots: Omit<Saved, 'snapshotTime'>[] = []
  for (const member of job.members) {
    const args = parentOptions(job.firstPasses.get(member)?.snapshotID)
    const pass = { kind: 'Freeze', step: 'final pass', args, ...options } as const
    const { snapshotID, totalBytes } = await runPass(job, member, pass)
    snapshots.push({ member, method: 'Freeze', snapshotID, totalBytes })
  }
  return snapshots
}
