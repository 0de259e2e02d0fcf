/** Validates a project on the server, including the objects that cannot be written yet. */

import { STAND_IN_NAMESPACE } from '../../../../crds/kubernetes/compose-labels.ts'
import { isApiError } from '../../../client/api-error.ts'
import { isForeignRouteConflict, isPermissionDenied } from '../../../client/message-compat.ts'
import type { Manifest } from '../../manifests/manifest-text.ts'
import type { Reference } from '../client/reference.ts'
import { dryRun, type Transaction } from '../rollout/transaction.ts'

export interface DryRun {
  readonly manifests: readonly Manifest[]
  readonly isNamespaceMissing: boolean
  readonly services: readonly { readonly workload: Manifest; readonly replaced: readonly Reference[] }[]
}

/**
 * Adds to `transaction.planned`, and returns the server's objections. A manifest stays unplanned without an objection
 * if the caller may not use the stand-in namespace, or that namespace may not use its host.
 */
export async function dryRunProject(transaction: Transaction, plan: DryRun): Promise<string[]> {
  const originals = new Map(plan.manifests.map((manifest) => [toStandIn(manifest, plan), manifest]))
  const trial: Transaction = { ...transaction, planned: new Map() }
  const rejected = await dryRun(trial, [...originals.keys()])
  const objections: string[] = []
  for (const [standIn, manifest] of originals) {
    const change = trial.planned.get(standIn)
    const { error, notes = [] } = rejected.get(standIn) ?? {}
    const isUnchecked = standIn.object.metadata.namespace !== manifest.object.metadata.namespace && isDenied(error)
    if (change === undefined) {
      if (!isUnchecked) objections.push(notes.join('\n'))
      continue
    }
    const { warnings = [] } = change
    // A host may be shared with the real namespace, but not with its stand-in.
    const conflicts = warnings.filter(isForeignRouteConflict)
    if (standIn === manifest) objections.push(...conflicts.map((warning) => warning.replace(/^Warning:/, 'error:')))
    const { name, namespace } = manifest.object.metadata
    const after = { ...change.after, metadata: { ...change.after.metadata, name, ...(namespace && { namespace }) } }
    const others = warnings.filter((warning) => !conflicts.includes(warning))
    transaction.planned.set(
      manifest,
      standIn === manifest ? change : { ...change, name, namespace, after, warnings: others },
    )
  }
  return objections
}

function toStandIn(manifest: Manifest, { isNamespaceMissing, services }: DryRun): Manifest {
  const { object } = manifest
  const withMetadata = (fields: object): Manifest => ({
    ...manifest,
    object: { ...object, metadata: { ...object.metadata, ...fields } },
  })
  if (isNamespaceMissing && object.kind !== 'Namespace') return withMetadata({ namespace: STAND_IN_NAMESPACE })
  // The server would check it as an update of the object that it replaces.
  const isRecreated = services.some(
    ({ workload, replaced }) => workload === manifest && replaced.some(({ type }) => type.kind === object.kind),
  )
  return isRecreated ? withMetadata({ name: `${object.metadata.name}--new` }) : manifest
}

function isDenied(error: unknown): boolean {
  return isApiError(error, 403) && (isPermissionDenied(error) || isForeignRouteConflict(error.message))
}
