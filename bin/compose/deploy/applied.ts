/** Recovers the manifests of what is deployed, so that a plan can keep or restore it without the project's files. Pure. */

import { RECREATION } from '../../../crds/keys/compose.ts'
import { START_EXITED } from '../../../crds/keys/workloads.ts'
import type { ApiObject } from '../../../crds/kind/kind.ts'
import { CLAIMS, SECRETS } from '../../../lib/client/resources.ts'
import { specOf } from '../../../lib/domain/history/content.ts'
import { restoredObject } from '../../../lib/domain/history/restore.ts'
import { lastApplied } from '../../../lib/domain/manifests/apply-object.ts'
import { withoutStop } from '../../../lib/domain/operations/compose/service-state.ts'
import { isServiceWorkload } from '../../../lib/domain/operations/compose/state.ts'
import type { Listed } from '../../../lib/domain/operations/rollout/references.ts'
import { withTemplateAnnotation } from './config-hash.ts'
import { withoutDirectory } from './directory-record.ts'

/** Leaves out claims and Secrets, which an apply never replaces. */
export function readAppliedManifests(objects: readonly Listed[]): ApiObject[] {
  return objects
    .filter(({ type, object }) => type !== CLAIMS && type !== SECRETS && !object.metadata.deletionTimestamp)
    .map(({ object }) => toConfiguration((lastApplied(object) as ApiObject) ?? restoredObject(object, undefined)))
}

/** Removes from a manifest what describes one apply rather than the project. */
export function toConfiguration(manifest: ApiObject): ApiObject {
  const { [START_EXITED]: _request, ...annotations } = withoutDirectory(manifest).metadata.annotations ?? {}
  const object = { ...manifest, metadata: { ...manifest.metadata, annotations } }
  if (!isServiceWorkload({ object })) return object
  const workload = withTemplateAnnotation(withoutStop(object), RECREATION, undefined)
  const spec = specOf(workload)
  // A restored task has no completions.
  return workload.kind === 'Job' ? { ...workload, spec: { ...spec, completions: spec.parallelism } } : workload
}
