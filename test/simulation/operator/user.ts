/** A user of the API, who repeats a request until the server answers it. */
import { retry } from '../../../lib/async/retry.ts'
import { isApiError } from '../../../lib/client/api-error.ts'
import { connect, createObjectClient, type ObjectClient, type PatchOptions } from '../../../lib/client/client.ts'
import type { Transport } from '../../../lib/client/transport.ts'
import { kernel } from '../runtime/kernel.ts'

export type User = ObjectClient & Pick<Transport, 'request'>

const RETRY = { attempts: 100, delayMs: () => 200, isRetryable: (error: unknown) => !isApiError(error) }

export function connectUser(identity: 'admin' | 'tenant'): User {
  const client = connect({ kubeconfigPath: identity })
  async function request<T>(...[method, path, options]: Parameters<User['request']>): Promise<T> {
    if (method !== 'GET') kernel.record(`request ${identity}: ${method} ${path} ${describeBody(options?.body)}`)
    let attempts = 0
    const send = async (): Promise<T> => {
      attempts += 1
      const response = await client.request(method, path, options)
      return response.value as T
    }
    try {
      return await retry(send, RETRY)
    } catch (error) {
      const hasEarlierAttemptSucceeded = attempts > 1 && method !== 'GET' && isApiError(error, 404, 409)
      if (hasEarlierAttemptSucceeded) return options?.body as T
      throw error
    }
  }
  return { ...createObjectClient(request), request }
}

/** Leaves out the hashes of keys, which do not come from the seed. */
function describeBody(body: unknown = {}): string {
  return JSON.stringify(body, (field, value) => (field === 'keyHashes' ? undefined : value))
}

export function specPatch(spec: object, namespace = ''): PatchOptions {
  return { type: 'merge', body: { spec }, namespace }
}
