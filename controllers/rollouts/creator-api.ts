/** The connection through which a Rollout acts as its creator. Its errors are those that a command would get. */
import type { Metadata } from '../../crds/kind/kind.ts'
import { ApiError, isApiError } from '../../lib/client/api-error.ts'
import type { ApiClient } from '../../lib/client/client.ts'
import type { RequestOptions } from '../../lib/client/transport.ts'
import { UnreachableError } from '../../lib/domain/operations/client/failure.ts'
import type { UserApi } from '../../lib/domain/operations/client/session.ts'
import { formatRolloutUser } from '../../lib/domain/rollouts/state.ts'

interface Settings extends Pick<UserApi, 'namespace'>, Pick<RequestOptions, 'onWarning'> {
  /** After it has aborted, every call fails for good. */
  readonly signal: AbortSignal
  /** Called before a request fails because the server or its store is unavailable. It may abort `signal`. */
  readonly onOutage: (error: Error) => void
}

export function connectAsCreator(client: ApiClient, rollout: Metadata, settings: Settings): UserApi {
  const { namespace, onWarning, onOutage, signal: stopped } = settings
  const user = client.impersonate(formatRolloutUser(rollout))
  const rethrow =
    (signal: AbortSignal | undefined) =>
    (error: unknown): never => {
      stopped.throwIfAborted()
      throw error instanceof ApiError || signal?.aborted ? error : new UnreachableError(user.server, error)
    }
  const call = async <T>(signal: AbortSignal | undefined, send: () => Promise<T>): Promise<T> => {
    stopped.throwIfAborted()
    return await send().catch(rethrow(signal))
  }
  const reportOutage =
    (path: string) =>
    (error: unknown): never => {
      // The log of a pod is also unavailable when its machine is.
      const isUnavailable = isApiError(error, 429, 503, 504) && !path.endsWith('/log')
      if (error instanceof UnreachableError || isUnavailable) onOutage(error as Error)
      throw error
    }
  async function* readBody(body: AsyncIterable<Uint8Array>, signal: AbortSignal | undefined) {
    try {
      yield* body
    } catch (error) {
      rethrow(signal)(error)
    }
  }
  return {
    namespace,
    request: (method, path, options) =>
      call(options?.signal, () => user.request(method, path, { onWarning, ...options })).catch(reportOutage(path)),
    stream: async (path, options) =>
      readBody(await call(options.signal, () => user.stream(path, { onWarning, ...options })), options.signal),
    openSocket: (path, signal) => call(signal, () => user.openSocket(path, signal)),
  }
}
