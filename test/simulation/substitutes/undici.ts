/** The API client opens its watches with undici's `request`. */
import { SimulatedDispatcher } from '../runtime/http-client.ts'
import { rejectUnmodeled } from '../runtime/kernel.ts'

interface Options {
  readonly dispatcher?: unknown
  readonly headers: Readonly<Record<string, string>>
  readonly signal: AbortSignal
}

export function request(url: string, { dispatcher, headers, signal }: Options): Promise<object> {
  if (!(dispatcher instanceof SimulatedDispatcher)) rejectUnmodeled(`a request to ${url}`)
  const { pathname, search } = new URL(url)
  return dispatcher.openWatch({ method: 'GET', path: pathname + search, headers }, signal)
}
