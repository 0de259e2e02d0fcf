/** How far back a machine's access log of an Ingress is complete. */
import { tryParseObject } from '../../encoding/json.ts'

/** Requests `{"retention": AccessLogRetention}` as the first line of a JSON log. Older agents ignore it. */
export const RETENTION_PARAMETER = 'retention'

/** In µs since the epoch; 0 if the log has never been rotated. */
export interface AccessLogRetention {
  readonly requestsSinceUs: number
  /** Requests with a 5xx status are kept longer. */
  readonly errorsSinceUs: number
}

/** Undefined for any other line. */
export function parseRetention(line: string): AccessLogRetention | undefined {
  return line.startsWith('{"retention":') ? (tryParseObject(line)?.retention as AccessLogRetention) : undefined
}
