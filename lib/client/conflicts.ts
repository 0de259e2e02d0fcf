/** Read-modify-write with optimistic concurrency. */
import { retry } from '../async/retry.ts'
import { isApiError } from './api-error.ts'

/** Repeats `update` at once after a 409. It must read the object again each time. */
export function retryOnConflict<T>(attempts: number, update: () => Promise<T>): Promise<T> {
  return retry(update, { attempts, isRetryable: (error) => isApiError(error, 409) })
}

/** Adds a precondition to a merge patch, which then fails with 409 if the object has another version. */
export function withResourceVersion(patch: object, resourceVersion: string | undefined): object {
  const { metadata } = patch as { readonly metadata?: object }
  return { ...patch, metadata: { ...metadata, resourceVersion } }
}
