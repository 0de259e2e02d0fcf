/** The handlers for the steps of an update plan. All are idempotent. */
import { isSameRelease, sourceOf } from '../../lib/domain/update/release.ts'
import { errorMessage } from '../../lib/util/errors.ts'
import { DownloadError, type Downloads } from './download.ts'
import { type UpdateEngine, UpdateRefusedError } from './engine.ts'
import type { Health } from './health.ts'
import type { Journal, Progress, ProgressAt, Release } from './journal.ts'
import type { Action, Desired, Phase, UpdateObservation, UpdateOperation } from './plan.ts'
import type { Rebooter } from './reboot.ts'
import type { UpdateRules } from './rules.ts'

export interface UpdateDependencies {
  readonly engine: UpdateEngine
  readonly downloads: Downloads
  readonly health: Health
  readonly rebooter: Rebooter
}

interface StepContext extends UpdateDependencies {
  readonly view: UpdateObservation
  readonly step: Action
  readonly rules: UpdateRules
  /** Resolves once the change is durable. */
  readonly write: (change: Partial<Journal>) => Promise<void>
  readonly reportProgress: (phase: Phase, message: string, percent?: number) => void
  readonly signal: AbortSignal
}

const MAX_REJECTED = 10
/** The bundle is refused after this many failed installations. */
const MAX_ATTEMPTS = 12

export const STEP_HANDLERS: Readonly<Record<UpdateOperation, (work: StepContext) => Promise<void>>> = {
  markGood: async ({ engine, view, write, signal }) => {
    await engine.confirm(signal)
    await write({ keptBootID: view.bootID })
  },
  stage: async (work) => {
    const release = releaseOf(work.view.desired as Desired)
    try {
      await stage(work, release)
    } catch (error) {
      if (work.signal.aborted) throw error
      await recordFailure(work, release, error)
    }
  },
  clearRejections: ({ view, write }) =>
    write({ rejected: view.journal.rejected.filter(({ source }) => source === undefined) }),
  prepareReboot: async ({ view, rules, health, write, signal }) => {
    const { engine, journal, bootID, desired } = view
    const { progress } = journal
    const image = progress.at === 'staged' && isSameRelease(progress.release, desired ?? {}) && progress.release
    const release = image || { version: engine.pendingPackages ?? engine.version }
    const terms = { ...rules.trialSettings, before: await health.captureBaseline(signal) }
    const fromSlot = image ? bootedSlot(view) : undefined
    const trip = { release, fromVersion: engine.version, ...(fromSlot !== undefined && { fromSlot }), terms }
    await write({ progress: { at: 'leaving', trip, bootID, isActivated: false } })
  },
  activate: async ({ engine, view, write, signal }) => {
    const progress = progressAt(view, 'leaving')
    const { fromSlot, terms } = progress.trip
    if (fromSlot !== undefined) await engine.activate(terms.bootTries, signal)
    await write({ progress: { ...progress, isActivated: true } })
  },
  reboot: ({ rebooter, signal }) => rebooter.reboot(signal),
  withdraw: async ({ engine, view: { journal }, write, signal }) => {
    const { progress } = journal
    const isImage = progress.at === 'leaving' && progress.trip.fromSlot !== undefined
    // Otherwise a power loss after the rejection would boot the old release and be mistaken for a fallback.
    if (isImage && progress.isActivated) await write({ progress: { ...progress, isActivated: false } })
    if (isImage) await engine.reject(signal)
    await write({ progress: isImage ? { at: 'staged', release: progress.trip.release } : { at: 'steady' } })
  },
  startTrial: async ({ view, write }) => {
    const { progress } = view.journal
    if (progress.at !== 'leaving' && progress.at !== 'trial') return
    const boots = progress.at === 'trial' ? progress.boots + 1 : 1
    const { bootID, bootMs: arrivedMs } = view
    await write({ progress: { at: 'trial', trip: progress.trip, bootID, boots, arrivedMs } })
  },
  soak: ({ view, write }) => write({ progress: { ...progressAt(view, 'trial'), wellSinceMs: view.bootMs } }),
  resetSoak: ({ view, write }) => {
    const { wellSinceMs: _, ...progress } = progressAt(view, 'trial')
    return write({ progress })
  },
  confirm: async ({ engine, downloads, view, step, write, signal }) => {
    const { release, fromSlot } = progressAt(view, 'trial').trip
    await engine.confirm(signal)
    const outcome = { phase: 'Confirmed' as const, release, message: step.message }
    const running = fromSlot === undefined ? view.journal.running : release
    await write({ progress: { at: 'steady' }, running, keptBootID: view.bootID, outcome })
    await downloads.clear()
  },
  fallBack: async ({ engine, health, view, step, write, signal }) => {
    const { progress } = view.journal
    if (progress.at !== 'leaving' && progress.at !== 'trial') return
    await engine.reject(signal)
    const failedBootLog = await health.journalTail('previous', signal)
    const { release } = progress.trip
    const outcome = { phase: 'FellBack' as const, release, message: step.message, failedBootLog }
    await write({ progress: { at: 'steady' }, outcome, ...withRejected(view.journal, release, step.message) })
  },
  startRollback: async ({ health, view, step, write, signal }) => {
    const { journal, bootID } = view
    const isFailure = journal.progress.at === 'trial'
    const release = journal.progress.at === 'trial' ? journal.progress.trip.release : { version: view.engine.version }
    const why = isFailure ? step.message : 'a rollback was requested'
    const log = isFailure && { failedBootLog: await health.journalTail('this', signal) }
    const leaves = bootedSlot(view) ?? ''
    await write({ progress: { at: 'returning', release, leaves, bootID, why, isFailure, tries: 0, ...log } })
  },
  rollBack: async ({ engine, view, write, signal }) => {
    const progress = progressAt(view, 'returning')
    await write({ progress: { ...progress, bootID: view.bootID, tries: progress.tries + 1 } })
    await engine.rollBack(signal)
  },
  finishRollback: async ({ view, step, write }) => {
    const { release, isFailure, failedBootLog } = progressAt(view, 'returning')
    const phase = isFailure ? ('FellBack' as const) : ('RolledBack' as const)
    const outcome = { phase, release, message: step.message, ...(failedBootLog && { failedBootLog }) }
    const rejected = isFailure ? withRejected(view.journal, release, step.message) : {}
    await write({ progress: { at: 'steady' }, outcome, ...rejected })
  },
}

/** The plan selects a step only when the journal is in the matching state. */
function progressAt<At extends Progress['at']>({ journal }: UpdateObservation, at: At): ProgressAt<At> {
  if (journal.progress.at !== at) throw new Error(`the update is at ${journal.progress.at}, not ${at}`)
  return journal.progress as ProgressAt<At>
}

function bootedSlot({ engine }: UpdateObservation): string | undefined {
  return engine.slots.find(({ isBooted }) => isBooted)?.name
}

export function releaseOf({ version, url, sha256, compatible, allowDowngrade }: Readonly<Desired>): Release {
  return {
    version,
    ...(url !== undefined && { url }),
    ...(sha256 !== undefined && { sha256 }),
    ...(compatible !== undefined && { compatible }),
    ...(allowDowngrade !== undefined && { allowDowngrade }),
  }
}

async function stage(
  { engine, downloads, rules, write, reportProgress, signal }: StepContext,
  release: Release,
): Promise<void> {
  const { version, compatible, allowDowngrade = false } = release
  const { weight, diskWriteBytesPerSecond } = rules
  const path = await downloads.fetch(release, {
    bytesPerSecond: rules.bytesPerSecond,
    weight,
    onPercent: (percent) => reportProgress('Downloading', `downloading ${version}`, percent),
    signal,
  })
  reportProgress('Verified', `downloaded ${version}`)
  await write({ progress: { at: 'staging', release } })
  const file = { path, version, compatible, allowDowngrade, diskWriteBytesPerSecond, weight }
  const onPercent = (percent: number): void =>
    reportProgress('Staging', `writing ${version} to the spare slot`, percent)
  onPercent(0)
  await engine.stage(file, onPercent, signal)
  await write({ progress: { at: 'staged', release }, attempts: undefined })
  await downloads.clear()
}

/** Server and machine failures are retried. A faulty bundle is refused, until it is requested again. */
async function recordFailure({ view, downloads, write }: StepContext, release: Release, error: unknown): Promise<void> {
  const { attempts } = view.journal
  const { reason, message, isRefusal, isTransient } = classifyFailure(error)
  const before = attempts && isSameRelease(attempts.release, release) && attempts.release.url === release.url
  const count = (before ? attempts.count : 0) + (isTransient ? 0 : 1)
  const isOver = isRefusal || count >= MAX_ATTEMPTS
  if (!isOver) return write({ attempts: { release, count, reason, message } })
  await write({
    attempts: undefined,
    ...withRejected(view.journal, release, `${reason}: ${message}`, sourceOf(release)),
  })
  await downloads.clear()
}

interface Failure {
  readonly reason: string
  readonly message: string
  /** The release itself is at fault. */
  readonly isRefusal: boolean
  /** A transient failure, which never counts against the release. */
  readonly isTransient: boolean
}

function classifyFailure(error: unknown): Failure {
  const message = errorMessage(error)
  // Space may be freed later.
  if (error instanceof UpdateRefusedError)
    return {
      reason: error.reason,
      message,
      isRefusal: error.reason !== 'NoSpace',
      isTransient: error.reason === 'NoSpace',
    }
  if (error instanceof DownloadError) return { reason: error.reason, message, isRefusal: false, isTransient: true }
  return { reason: 'EngineFailed', message, isRefusal: false, isTransient: false }
}

function withRejected(
  { rejected }: Journal,
  release: Release,
  reason: string,
  source?: string,
): Pick<Journal, 'rejected'> {
  const { version, sha256 } = release
  const others = rejected.filter((one) => !isSameRelease(one, release))
  const rejection = {
    version,
    ...(sha256 !== undefined && { sha256 }),
    reason,
    ...(source !== undefined && { source }),
  }
  return { rejected: [...others, rejection].slice(-MAX_REJECTED) }
}
