/** Read-modify-write of an object, retried on conflicts. */

import { retryOnConflict, withResourceVersion } from '../../../../lib/client/conflicts.ts'
import { call, patch } from './api.ts'

const MAX_ATTEMPTS = 5

/** `buildPatch` returns a merge patch, or undefined for no change. Resolves with the server's warnings. */
export async function patchWithRetry<T>(
  path: string,
  buildPatch: (object: T) => { readonly metadata?: object } | undefined,
  { dryRun = false } = {},
): Promise<readonly string[]> {
  return await retryOnConflict(MAX_ATTEMPTS, async () => {
    const { value } = await call<T & { readonly metadata: { readonly resourceVersion?: string } }>('GET', path)
    const mergePatch = buildPatch(value)
    if (mergePatch === undefined) return []
    const { warnings } = await patch(path, withResourceVersion(mergePatch, value.metadata.resourceVersion), { dryRun })
    return warnings
  })
}
