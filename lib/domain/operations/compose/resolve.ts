/** Finds the manifests and objects that the stored plan of a project refers to. Pure. */

import { PROJECT_LABEL } from '../../../../crds/keys/compose.ts'
import type { ApiObject } from '../../../../crds/kind/kind.ts'
import type { ComposePlan } from '../../../../crds/rollout/compose-plan.ts'
import { NAMESPACES } from '../../../client/resources.ts'
import { namespaceName, projectLabels } from '../../compose/names.ts'
import type { Manifest } from '../../manifests/manifest-text.ts'
import type { Change } from '../rollout/change.ts'
import type { Listed } from '../rollout/references.ts'
import type { OrderedPlan } from './roll-out.ts'
import { objectKey, type ProjectState } from './state.ts'

/** What a command hands to the executor, in its own process or through a Rollout. */
export interface ProjectDeployment {
  readonly plan: ComposePlan
  readonly manifests: readonly Manifest[]
}

export interface ResolvedPlan extends OrderedPlan {
  readonly supersededSecrets: readonly Listed[]
}

export function listExisting({ own, others, namespace, namespaceObject }: ProjectState): Listed[] {
  const itself = namespaceObject && { type: NAMESPACES, namespace: undefined, name: namespace, object: namespaceObject }
  return [...(itself ? [itself] : []), ...own, ...others]
}

/** `deleted` are the objects that a previous process has deleted. One that another client has deleted is omitted. */
export function resolvePlan(
  { plan, manifests }: ProjectDeployment,
  existing: readonly Listed[],
  deleted: readonly Change[],
): ResolvedPlan {
  const known = [
    ...deleted.map(({ type, namespace, name, after }) => ({ type, namespace, name, object: after })),
    ...existing,
  ]
  const byUid = new Map(known.map((each) => [each.object.metadata.uid, each]))
  const findObjects = (uids: readonly string[]): Listed[] => uids.flatMap((uid) => byUid.get(uid) ?? [])
  const findManifest = (index: number): Manifest => manifests[index] as Manifest
  return {
    namespace: namespaceName(plan.project),
    label: projectLabels(plan.project)[PROJECT_LABEL] ?? '',
    isNamespaceNew: plan.createdNamespace !== undefined,
    unchanged: new Set(plan.unchanged.map(findManifest)),
    shared: plan.shared.map(findManifest),
    services: plan.services.map((service) => ({
      ...service,
      workload: findManifest(service.workload),
      resources: service.resources.map(findManifest),
      replaced: findObjects(service.replaced),
    })),
    obsolete: findObjects(plan.obsolete),
    supersededSecrets: findObjects(plan.supersededSecrets),
  }
}

/** Stands in for the dry run of a manifest that needs no write. Undefined if its object is gone. */
export function findUnchanged(manifest: Manifest, existing: readonly Listed[]): Change | undefined {
  const found = existing.find(({ object }) => objectKey(object) === objectKey(manifest.object))
  if (found === undefined) return undefined
  const { object, ...reference } = found
  // The files of a project can be larger than a journal.
  const { data: _data, ...stored }: ApiObject = object
  return { ...reference, before: stored, after: stored }
}
