/** The parts of a request that the clients of daemons and of commands have in common. This module loads no schema. */

export const PATCH_TYPES = {
  merge: 'application/merge-patch+json',
  strategic: 'application/strategic-merge-patch+json',
  json: 'application/json-patch+json',
} as const

/** The default timeout of a list, before it is scaled by the lease. */
export const LIST_TIMEOUT_MS = 30_000

export interface Deletion {
  /** A mismatch is a 409. */
  readonly preconditions?: { readonly uid?: string | undefined; readonly resourceVersion?: string | undefined }
  readonly gracePeriodSeconds?: number | undefined
  readonly propagationPolicy?: 'Background' | 'Foreground' | 'Orphan' | undefined
  readonly isDryRun?: boolean | undefined
}

/** All options are in the body, because kube-apiserver ignores the query of a request that has one. */
export function toDeleteOptions({ preconditions, gracePeriodSeconds, propagationPolicy, isDryRun }: Deletion): object {
  const dryRun = isDryRun ? ['All'] : undefined
  return { apiVersion: 'v1', kind: 'DeleteOptions', preconditions, gracePeriodSeconds, propagationPolicy, dryRun }
}
