const MAX_RETRY_AFTER_MS = 31 * 86_400_000

/** Converts a Retry-After header, in seconds or as a date, to a time. Undefined if it is missing or invalid. */
export function parseRetryAfter(header: unknown, nowMs: number): number | undefined {
  if (typeof header !== 'string') return undefined
  const atMs = /^\d+$/.test(header) ? nowMs + Number(header) * 1_000 : Date.parse(header)
  return Number.isNaN(atMs) ? undefined : Math.min(atMs, nowMs + MAX_RETRY_AFTER_MS)
}
