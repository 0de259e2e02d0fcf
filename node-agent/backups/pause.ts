/** Pauses the writers of all members of a set, and checks that nothing else has written meanwhile. */

import { join } from 'node:path'
import { setTimeout as delay } from 'node:timers/promises'
import { DEFAULT_MAX_PAUSE_SECONDS } from '../../crds/backup/backup-policy.ts'
import { abandonAfterAbort } from '../../lib/async/abandon.ts'
import { limiter } from '../../lib/async/limiter.ts'
import { withoutAttributeWrites } from '../data-copies/counters.ts'
import { pauseProbes } from '../pods/probes/pauses.ts'
import { freeze, isFrozen } from './freezer.ts'
import { formatSnapshotTime, type Job } from './job.ts'
import { PauseLimitError } from './pause-limit.ts'
import { formatMethodPolicies, type PolicyName } from './policy-names.ts'
import type { Target } from './target.ts'
import { findChange, TICK_MS } from './walk.ts'

export class OutsideWriteError extends Error {
  readonly path: string
  constructor(path: string, policyNames: readonly PolicyName[]) {
    super(
      `${JSON.stringify(path)} was changed during the pause by a process outside the workload; stop that process, or set "freeze: false" in ${formatMethodPolicies(policyNames)}`,
    )
    this.path = path
  }
}

/** A backup or an export. */
interface PausedJob extends Pick<Job, 'host' | 'signal'> {
  readonly members: readonly {
    readonly target: Pick<Target, 'directories' | 'findWriters'>
    readonly policy: { readonly maxPauseSeconds?: number | undefined }
    readonly policyName?: PolicyName
  }[]
  /** The duration of a rehearsal. If it is far above the limit, the pause fails before anything is frozen. */
  readonly expectedMs?: number
}

type PausedWork = (begin: () => Promise<void>, signal: AbortSignal) => Promise<void>

export interface Pause {
  readonly snapshotTime: string
  readonly pauseSeconds: number
}

interface Frozen {
  readonly startMs: number
  /** When the last writer had stopped. */
  readonly frozenAtMs: number
  readonly limitMs: number
  readonly hasWriters: boolean
  /** Rejects with `PauseLimitError` if the limit has ended the pause. */
  thaw(): Promise<void>
}

/** A shorter pause would notice a busy outside writer only sometimes, and its backups would fail at random. */
const MIN_PAUSE_MS = 250

/** Pauses share the record of frozen cgroups, and one must not thaw an application that another still copies. */
const serializePauses = limiter(1)

export function frozenRecord(dataDir: string): string {
  return join(dataDir, 'agent', 'frozen-cgroups')
}

function pauseLimitOf({ policy }: PausedJob['members'][number]): number {
  return policy.maxPauseSeconds ?? DEFAULT_MAX_PAUSE_SECONDS
}

/** In seconds. A Unit's watchdog can lower it further. */
export function lowestPauseLimit(members: PausedJob['members']): number {
  return Math.min(...members.map(pauseLimitOf))
}

/** The pause lasts from the first call of `begin` until `work` settles. `signal` aborts at the pause limit. */
export function withPause(job: PausedJob, work: PausedWork): Promise<Pause> {
  return serializePauses(() => runPause(job, work))
}

async function runPause(job: PausedJob, work: PausedWork): Promise<Pause> {
  job.signal.throwIfAborted()
  const stop = new AbortController()
  const cancel = (): void => stop.abort(job.signal.reason)
  job.signal.addEventListener('abort', cancel)
  let frozen: Frozen | undefined
  let hasEnded = false
  const begin = async (): Promise<void> => {
    stop.signal.throwIfAborted()
    frozen ??= await freezeWriters(job, (error) => stop.abort(error))
    if (hasEnded) {
      // The pause was abandoned during the freeze, so its cleanup has already run.
      await frozen.thaw()
      throw stop.signal.reason
    }
    await delay(TICK_MS) // from now on, a write gets a ctime after `frozenAtMs`
  }
  const runPaused = async (): Promise<Frozen> => {
    await work(begin, stop.signal)
    if (frozen === undefined) throw new Error('the application was not paused')
    await delay(Math.max(0, frozen.startMs + Math.min(MIN_PAUSE_MS, frozen.limitMs / 2) - Date.now()))
    const directories = job.members.flatMap(({ target }) => target.directories)
    const changed = await findChange(directories, frozen.frozenAtMs, stop.signal)
    const policyNames = job.members.map(({ policyName }) => policyName)
    if (changed !== undefined) throw new OutsideWriteError(changed, policyNames)
    return frozen
  }
  try {
    frozen = await withoutAttributeWrites(() => abandonAfterAbort(runPaused(), stop.signal))
  } finally {
    hasEnded = true
    job.signal.removeEventListener('abort', cancel)
    stop.abort()
    await frozen?.thaw()
  }
  return {
    snapshotTime: formatSnapshotTime(frozen.startMs),
    pauseSeconds: frozen.hasWriters ? (Date.now() - frozen.startMs) / 1_000 : 0,
  }
}

async function freezeWriters(
  { members, host, expectedMs = 0 }: PausedJob,
  onLimit: (error: Error) => void,
): Promise<Frozen> {
  const writers = await Promise.all(members.map(({ target }) => target.findWriters()))
  // A cgroup that an operator has frozen must stay frozen.
  const files = [...new Set(writers.flatMap(({ freezerFiles }) => freezerFiles))].filter((file) => !isFrozen(file))
  const policies = members.map((member) => ({ name: member.policyName, maxPauseSeconds: pauseLimitOf(member) }))
  const watchdogLimitMs = Math.min(...writers.map(({ maxPauseMs }) => maxPauseMs))
  const limitError = new PauseLimitError({ policies, watchdogLimitMs, expectedMs })
  const { limitMs } = limitError
  const startMs = Date.now()
  if (files.length === 0) return { startMs, frozenAtMs: startMs + 1, limitMs, hasWriters: false, thaw: async () => {} }

  if (limitError.isRefused) throw limitError
  const resumeProbes = pauseProbes([...new Set(writers.flatMap(({ probeTargets }) => probeTargets))])
  const options = { files, limitMs, recordFile: frozenRecord(host.dataDir), hasSystemd: host.driver.kind === 'system' }
  const thawCgroups = await freeze(options).catch((error: unknown) => {
    resumeProbes()
    throw Date.now() - startMs < limitMs ? error : limitError
  })
  const timer = setTimeout(() => onLimit(limitError), limitMs)
  const thaw = async (): Promise<void> => {
    clearTimeout(timer)
    const wasInTime = await thawCgroups().finally(resumeProbes)
    if (!wasInTime) throw limitError
  }
  return { startMs, frozenAtMs: Date.now() + 1, limitMs, hasWriters: true, thaw }
}
