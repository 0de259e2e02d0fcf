/** The search of a machine's container logs, both those that Docker has and the archived ones. */
import type { LogQuery } from '../logs/api.ts'

/**
 * GET takes an `AgentLogQuery` as URL parameters, and streams one `LogRecord` per line as JSON. Lines are ordered by
 * time, and warnings may come anywhere. An empty line is sent every `KEEPALIVE_MS` while the
 * search is in progress. Returns 400 for an invalid query, and 429 if the namespace has too many searches waiting. A
 * 0.4.0 agent returns 404.
 */
export const LOG_SEARCH_PATH = '/logs/search'

export const KEEPALIVE_MS = 1_000
/** For each namespace. Further searches wait. */
export const MAX_RUNNING_SEARCHES = 4

export interface AgentLogQuery extends LogQuery {
  /** Excludes the pods of earlier namespaces with the same name. */
  readonly namespaceUid: string
}
