/** Writes the journal, the log and the result of a running Rollout to its status. */
import { Rollout, type RolloutStatus } from '../../crds/rollout/rollout.ts'
import { limiter } from '../../lib/async/limiter.ts'
import { retry } from '../../lib/async/retry.ts'
import { ApiError, isApiError } from '../../lib/client/api-error.ts'
import type { ApiClient } from '../../lib/client/client.ts'
import type { TextOutput } from '../../lib/domain/operations/client/session.ts'
import type { Journal, JournalRecord } from '../../lib/domain/operations/rollout/journal.ts'
import type { Sealer } from '../../lib/domain/rollouts/seal.ts'
import type { LogEntry } from '../../lib/domain/rollouts/state.ts'
import { toJson } from '../../lib/encoding/json.ts'
import { printable } from '../../lib/util/printable.ts'

export interface Recorder {
  readonly out: TextOutput
  readonly journal: Journal
  /** The last record that was given to the journal. */
  readRecord(): JournalRecord | undefined
  /** `result` explains a failure. */
  finish(status: RolloutStatus, result: readonly string[]): Promise<void>
}

type StatusPatch = { readonly [Field in keyof RolloutStatus]?: RolloutStatus[Field] | null }

/** Later progress is dropped. The cause of a failure and the outcome of the revert get as much again. */
const MAX_PROGRESS_CHARACTERS = 128 * 1024
const RETRY_DELAY_MS = 500

/** Outlasts an outage. Rejects on abort, and if the server refuses the status. */
export async function writeStatus(
  client: ApiClient,
  { metadata: { name, namespace = '', uid }, status: stored }: Readonly<Rollout>,
  status: StatusPatch,
  signal: AbortSignal,
): Promise<void> {
  const body = [
    // A merge patch of a status would also reach another Rollout with the same name.
    { op: 'test', path: '/metadata/uid', value: uid },
    ...(stored ? [] : [{ op: 'add', path: '/status', value: {} }]),
    ...Object.entries(status).map(([field, value]) => ({ op: 'add', path: `/status/${field}`, value })),
  ]
  await retry(() => client.patch(Rollout, name, { namespace, subresource: 'status', type: 'json', body, signal }), {
    isRetryable: (error) => !(error instanceof ApiError) || isApiError(error, 429, 500, 503, 504, 507),
    delayMs: () => RETRY_DELAY_MS,
    signal,
  })
}

export function createRecorder(
  client: ApiClient,
  rollout: Readonly<Rollout>,
  sealer: Sealer,
  signal: AbortSignal,
): Recorder {
  const { sealedJournal, sealedLog } = rollout.status ?? {}
  let record = sealedJournal === undefined ? undefined : sealer.open<JournalRecord>('journal', sealedJournal)
  const entries = sealedLog === undefined ? [] : sealer.open<LogEntry[]>('log', sealedLog)
  const stored = { journal: toJson(record ?? null), entries: entries.length }
  let characters = entries.reduce((sum, { text }) => sum + text.length, 0)
  let isLogDue = false
  let isFinished = false
  const inOrder = limiter(1)
  const accepted = { ...rollout, status: {} }

  const write = async (status: StatusPatch): Promise<void> => {
    const count = entries.length
    const log = count > stored.entries && { sealedLog: sealer.seal('log', entries) }
    if (log || Object.keys(status).length > 0) await writeStatus(client, accepted, { ...status, ...log }, signal)
    stored.entries = count
  }
  const writeLog = async (): Promise<void> => {
    isLogDue = false
    if (!isFinished) await write({})
  }
  const append = (to: LogEntry['to'], text: string): void => {
    const limit = record?.progress.failure === undefined ? MAX_PROGRESS_CHARACTERS : 2 * MAX_PROGRESS_CHARACTERS
    // The size of the plan bounds the standard output.
    if (to === 'stderr') characters += characters > limit ? 0 : text.length
    if (to === 'stderr' && characters > limit) return
    entries.push({ to, text })
    if (isLogDue) return
    isLogDue = true
    // The next write repeats the entries.
    inOrder(writeLog).catch(() => {})
  }
  const saveLatest = async (): Promise<void> => {
    const next = record as JournalRecord
    const text = toJson(next)
    if (text === stored.journal) return
    const { failure, wait } = next.progress
    await write({
      phase: failure === undefined ? 'Progressing' : 'Reverting',
      deadline: wait && failure === undefined ? new Date(wait.untilMs).toISOString() : null,
      sealedJournal: sealer.seal('journal', next),
    })
    stored.journal = text
  }
  return {
    out: {
      write: async (text) => append('stdout', text),
      line: async (text) => append('stdout', `${text}\n`),
      note: (text) => append('stderr', text),
      warn: (warning) => {
        const line = `warning: ${printable(warning)}`
        if (!entries.some(({ text }) => text === line)) append('stderr', line)
      },
    },
    journal: {
      record,
      signal,
      save: (next) => {
        record = next
        // Concurrent steps share a write.
        return inOrder(saveLatest)
      },
    },
    readRecord: () => record,
    finish: (status, result) => {
      isFinished = true
      for (const text of result) entries.push({ to: 'result', text })
      const cause = record?.progress.failure ?? result[0]
      if (cause !== undefined) entries.push({ to: 'cause', text: cause })
      return inOrder(() => write({ ...status, deadline: null, sealedJournal: null }))
    },
  }
}
