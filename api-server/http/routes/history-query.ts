/** Validates the URL parameters of the log, usage and timeline APIs. */
import * as z from 'zod'
import { badRequest } from '../../registry/errors.ts'

export const Time = z.iso
  .datetime({ offset: true, error: 'must be an RFC 3339 time such as 2026-01-01T10:00:00Z' })
  .max(40)

/** An empty parameter counts as absent. */
export function readParameters(query: URLSearchParams): Record<string, string> {
  return Object.fromEntries([...query].filter(([, value]) => value !== ''))
}

/** Throws 400. */
export function parseHistoryQuery<T>(api: string, schema: z.ZodType<T>, query: URLSearchParams): T {
  const result = schema.safeParse(readParameters(query))
  if (result.success) return result.data
  const problems = result.error.issues.map(({ path, message }) => [...path, message].join(': '))
  throw badRequest(`invalid ${api} query: ${problems.join('; ')}`)
}
