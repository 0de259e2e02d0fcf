/** Read-modify-write of an object, retried on conflicts. */
import { call, patch, RequestError } from './api.ts'

const TRIES = 5
const CONFLICT = 409

/** `wishFor` returns a merge patch, or undefined for no change. Resolves with the server's warnings. */
export async function patchWithRetry<T>(
  path: string,
  wishFor: (object: T) => { readonly metadata?: object } | undefined,
  { dryRun = false } = {},
): Promise<readonly string[]> {
  for (let left = TRIES; ; left--) {
    const { value } = await call<T & { readonly metadata: { readonly resourceVersion?: string } }>('GET', path)
    const wish = wishFor(value)
    if (wish === undefined) return []
    const metadata = { ...wish.metadata, resourceVersion: value.metadata.resourceVersion }
    try {
      return (await patch(path, { ...wish, metadata }, { dryRun })).warnings
    } catch (error) {
      if (left <= 1 || !(error instanceof RequestError) || error.code !== CONFLICT) throw error
    }
  }
}
