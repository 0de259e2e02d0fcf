/** Turns an `AgentLogQuery` into the filters of a search. */

import { matchesLabels, parseRequirements } from '../../crds/kubernetes/selector-syntax.ts'
import { compilePattern } from '../../lib/domain/logs/pattern.ts'
import { OWNED_KINDS } from '../../lib/domain/workloads/owner-chain.ts'
import { type WorkloadKey, workloadName } from './archive-files.ts'
import { ANY_WORKLOAD } from './retention.ts'
import type { Search } from './search.ts'
import { formatTime, MAX_TIME_MS } from './segment.ts'

export interface Query extends Pick<Search, 'period' | 'tail' | 'selects' | 'matches'> {
  readonly namespace: string
  /** False if the workload has no selected container, so that its files need not be opened. */
  readonly maySelect: (key: WorkloadKey) => boolean
  /** Whether the workload's discarded logs deserve a warning. Their pods are unknown, so this goes by names. */
  readonly concerns: (key: WorkloadKey) => boolean
}

/** Rejects if the query is invalid. */
export async function parseQuery(parameters: URLSearchParams): Promise<Query> {
  const { namespace, namespaceUid, kind, name, container, labelSelector, since, until, grep, tail } =
    Object.fromEntries(parameters)
  if (!namespace || !namespaceUid) throw new Error('namespace and namespaceUid are required')
  if (Boolean(kind) !== Boolean(name)) throw new Error('kind and name must be specified together')
  if (tail && !/^\d{1,15}$/.test(tail)) throw new Error('tail must be a non-negative integer')
  const selector = labelSelector ? parseRequirements(labelSelector) : []
  const workload = kind && name ? workloadName({ kind, name }) : undefined
  const isOwned = OWNED_KINDS.includes(kind ?? '')
  const isExact = (key: WorkloadKey): boolean => !workload || [workload, ANY_WORKLOAD].includes(key.workload)
  const isNamedAfter = (key: WorkloadKey): boolean =>
    name?.startsWith(`${key.workload.slice(key.workload.indexOf('.') + 1)}-`) ?? false
  return {
    namespace,
    period: {
      since: since ? parseTime(since) : formatTime(0),
      until: until ? parseTime(until) : formatTime(MAX_TIME_MS),
    },
    tail: tail ? Number(tail) : undefined,
    matches: await compilePattern(grep),
    selects: (source) =>
      source.identity.namespaceUid === namespaceUid &&
      (!kind || source.identity.owners.some((owner) => owner.kind === kind && owner.name === name)) &&
      (!container || source.container === container) &&
      matchesLabels(selector, source.identity.labels),
    maySelect: (key) => key.namespaceUid === namespaceUid && (isExact(key) || isOwned),
    concerns: (key) => key.namespaceUid === namespaceUid && (isExact(key) || (isOwned && isNamedAfter(key))),
  }
}

function parseTime(text: string): string {
  const timeMs = Date.parse(text)
  if (Number.isNaN(timeMs)) throw new Error('since and until must be RFC 3339 timestamps')
  return formatTime(timeMs, /\.\d{3}(\d{1,6})/.exec(text)?.[1])
}
