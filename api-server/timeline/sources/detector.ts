/** A detector derives timeline entries from the changes of one kind. It does not use Events, which users can write. */
import { CronJob, DaemonSet, Deployment, Job, ReplicaSet, StatefulSet, Unit } from '../../../crds/index.ts'
import type { ApiObject, Kind, RelatedObjects } from '../../../crds/kind/kind.ts'
import { controllerOf } from '../../../crds/kind/owners.ts'
import type { ObjectRef } from '../../../lib/domain/diagnosis/report.ts'
import type { TimelineEntry } from '../../../lib/domain/timeline/api.ts'
import type { Entry } from '../../registry/entry.ts'
import type { NewEntry } from '../source.ts'

/** Without `start`, it happened when the change arrived. Without `end`, it has no duration. */
export type Finding = Omit<TimelineEntry, 'start'> &
  Pick<NewEntry, 'secretCause'> & { readonly start?: string | undefined }

export interface Detector<T extends ApiObject = ApiObject> {
  readonly kind: Kind
  /** A cheap test, so that routine updates are not parsed. */
  isRelevant(before: Entry, after: Entry): boolean
  detect(before: Readonly<T>, after: Readonly<T>, related: RelatedObjects): Finding[] | Promise<Finding[]>
}

export const WORKLOADS: readonly Kind[] = [Deployment, StatefulSet, DaemonSet, CronJob, Job, ReplicaSet, Unit]

export function toRef({ apiVersion, kind, metadata: { namespace, name } }: Readonly<ApiObject>): ObjectRef {
  return { kind, group: apiVersion.includes('/') ? apiVersion.split('/')[0] : '', namespace, name }
}

/** The top-level owner, which is at most two levels up, or the object itself. */
export function findWorkload(object: Readonly<ApiObject>, related: RelatedObjects): Readonly<ApiObject> {
  const owner = findOwner(object, related)
  return owner ? (findOwner(owner, related) ?? owner) : object
}

function findOwner({ metadata }: Readonly<ApiObject>, related: RelatedObjects): Readonly<ApiObject> | undefined {
  const reference = controllerOf(metadata)
  const kind = WORKLOADS.find((each) => each.kind === reference?.kind)
  if (reference === undefined || kind === undefined) return undefined
  const owner = related.find(kind, reference.name)
  // A tenant's pod must not add entries to a Unit by naming it as its owner.
  return owner?.metadata.uid === reference.uid && owner.metadata.namespace === metadata.namespace ? owner : undefined
}
