/** Loads details that a Table row lacks: the condition message, the last log line and a suggested fix. */
import { useEffect, useState } from 'preact/hooks'
import type { Condition } from '../../../../crds/kind/metadata.ts'
import { findCondition } from '../../../../lib/controller/conditions.ts'
import { call, lines, patch, RequestError } from '../data/api.ts'
import type { ListName } from '../data/lists.ts'
import { sanitizeLine } from '../format/text.ts'
import type { Problem } from './problems.ts'

export interface Details {
  readonly text: string
  /** The smallest change that would make the unit schedulable. */
  readonly fix?: string | undefined
}

/** Returns undefined while loading. Reloads when `reason` changes. */
export function useDetails(problem: Problem, reason: string): Details | undefined {
  const [details, setDetails] = useState<Details>()
  const { list, row, state } = problem
  useEffect(() => {
    const stop = new AbortController()
    const read = async (): Promise<void> => {
      const known = await detailsOf(problem, stop.signal)
      if (!stop.signal.aborted) setDetails(known)
    }
    // On an API error, the row's reason is shown instead.
    read().catch((error: unknown) => {
      if (!stop.signal.aborted && !(error instanceof RequestError)) throw error
    })
    return () => stop.abort()
  }, [list, row.key, state.word, reason])
  return details
}

interface ObjectWithStatus {
  readonly status?: { readonly message?: string; readonly conditions?: readonly Condition[] }
}

const LOGGED: ReadonlySet<string> = new Set(['failed', 'failing'])

async function detailsOf({ list, row, state }: Problem, signal: AbortSignal): Promise<Details> {
  const path = pathOf(list, row.key)
  const object = (await call<ObjectWithStatus>('GET', path, { signal })).value
  const { conditions, message } = object.status ?? {}
  if (state.word === 'not placed') {
    const text = sanitizeLine(findCondition(conditions, 'Scheduled')?.message ?? '')
    return { text, fix: await smallestChange(path) }
  }
  const conditionMessage = sanitizeLine(
    findCondition(conditions, list === 'units' ? 'Active' : 'Ready')?.message ?? message ?? '',
  )
  const words = list === 'units' && LOGGED.has(state.word) ? await fetchLastLogLine(path, signal) : undefined
  return { text: words === undefined ? conditionMessage : `${conditionMessage}; last log line: ${words}` }
}

/** A dry run of an empty patch returns the scheduling diagnosis as a warning. Requires permission to patch. */
async function smallestChange(path: string): Promise<string | undefined> {
  const { warnings } = await patch(path, {}, { dryRun: true }).catch(() => ({ warnings: [] }))
  return warnings.flatMap((warning) => /; the smallest change: (.*)$/s.exec(warning)?.[1] ?? [])[0]
}

function pathOf(list: ListName, key: string): string {
  if (list !== 'pods') return `/apis/flotilla.dev/v1/${list}/${encodeURIComponent(key)}`
  const [namespace = '', name = ''] = key.split('/')
  return `/api/v1/namespaces/${encodeURIComponent(namespace)}/pods/${encodeURIComponent(name)}`
}

async function fetchLastLogLine(path: string, signal: AbortSignal): Promise<string | undefined> {
  let last: string | undefined
  for await (const entries of lines(`${path}/log?lines=8&output=json`, { signal }))
    for (const entry of entries) last = unitMessage(entry) ?? last
  return last && sanitizeLine(last)
}

/** Skips systemd's own messages, which the condition already includes. */
function unitMessage(entry: string): string | undefined {
  if (entry === '') return undefined
  const { MESSAGE, _PID } = JSON.parse(entry) as { readonly MESSAGE?: unknown; readonly _PID?: string }
  return typeof MESSAGE === 'string' && _PID !== '1' ? MESSAGE : undefined
}
