/**
 * The controllers' client on a command's connection, for code that both run. Commands themselves use
 * lib/domain/operations/client/objects.ts, which does not load the schemas of the kinds.
 */
import { createObjectClient, type ObjectClient } from './client.ts'
import type { Requests } from './transport.ts'

export function typedClient(api: Requests): ObjectClient {
  return createObjectClient(async <T>(...call: Parameters<Requests['request']>): Promise<T> => {
    const { value } = await api.request(...call)
    return value as T
  })
}
