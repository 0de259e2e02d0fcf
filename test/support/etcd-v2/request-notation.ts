/** Parses the request notation of the test tables: `METHOD /target form`. */
import type { RawRequest } from './raw-client.ts'

export const FORM = 'application/x-www-form-urlencoded'

/** `contentType` '' sends none. */
export function parseRequestNotation(line: string, contentType = FORM): RawRequest {
  const [method = '', target = '', body] = line.split(' ')
  if (body === undefined) return { method, target }
  return { method, target, body, headers: contentType === '' ? [] : [['Content-Type', contentType]] }
}
