/**
 * The typed client on a command's connection. It is not part of `Api`, because it loads the schemas of the kinds, and
 * most commands start faster without them.
 */
import { createObjectClient, type ObjectClient } from './client.ts'
import type { Requests } from './transport.ts'

export function typedClient(api: Requests): ObjectClient {
  return createObjectClient(async <T>(...call: Parameters<Requests['request']>): Promise<T> => {
    const { value } = await api.request(...call)
    return value as T
  })
}
