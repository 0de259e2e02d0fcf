/** The user's namespaces, and whether backups can be taken. */
import { signal } from '@preact/signals'
import { USER_CONTEXT_PATH, type UserContext } from '../../../../lib/domain/server-api/user-context.ts'
import { call } from './api.ts'
import { usePolled } from './loaded.ts'

const POLL_MS = 30_000

/** Undefined until the server has responded. Version 0.4.0 does not have the endpoint. */
export const userContext = signal<UserContext | undefined>(undefined)

export function useUserContextPolling(): void {
  const load = async (): Promise<UserContext> => {
    const { value } = await call<UserContext>('GET', USER_CONTEXT_PATH)
    if (JSON.stringify(value) !== JSON.stringify(userContext.value)) userContext.value = value
    return value
  }
  usePolled(load, [], POLL_MS)
}
