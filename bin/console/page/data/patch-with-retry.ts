/** Read-modify-write of an object, retried on conflicts. */
import { call, patch, RequestError } from './api.ts'

const TRIES = 5
const CONFLICT = 409

/** `buildPatch` returns a merge patch, or undefined for no change. Resolves with the server's warnings. */
export async function patchWithRetry<T>(
  path: string,
  buildPatch: (object: T) => { readonly metadata?: object } | undefined,
  { dryRun = false } = {},
): Promise<readonly string[]> {
  for (let left = TRIES; ; left--) {
    const { value } = await call<T & { readonly metadata: { readonly resourceVersion?: string } }>('GET', path)
    const mergePatch = buildPatch(value)
    if (mergePatch === undefined) return []
    const metadata = { ...mergePatch.metadata, resourceVersion: value.metadata.resourceVersion }
    try {
      return (await patch(path, { ...mergePatch, metadata }, { dryRun })).warnings
    } catch (error) {
      if (left <= 1 || !(error instanceof RequestError) || error.code !== CONFLICT) throw error
    }
  }
}
