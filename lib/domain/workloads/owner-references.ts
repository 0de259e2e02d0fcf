/** Reads and builds the owner reference that names an object's controller. */

import type { ApiObject } from '../../../crds/kind/kind.ts'
import { controllerOf } from '../../../crds/kind/owners.ts'

/** Returns undefined for an orphan. */
export function controllerUid({ metadata }: Readonly<ApiObject>): string | undefined {
  return controllerOf(metadata)?.uid
}

/** Returns undefined for an orphan. */
export function controllerKind({ metadata }: Readonly<ApiObject>): string | undefined {
  return controllerOf(metadata)?.kind
}

/** Builds the reference that makes the given object the controller of another. */
export function ownerReference({ apiVersion, kind, metadata }: Readonly<ApiObject>) {
  return { apiVersion, kind, name: metadata.name, uid: metadata.uid ?? '', controller: true, blockOwnerDeletion: true }
}
