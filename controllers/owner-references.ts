/** Reads and builds the owner reference that names an object's controller. */
import type { ApiObject } from '../crds/kind/kind.ts'

/** Returns undefined for an orphan. */
export function controllerUid({ metadata }: Readonly<ApiObject>): string | undefined {
  return metadata.ownerReferences?.find(({ controller }) => controller)?.uid
}

/** Returns undefined for an orphan. */
export function controllerKind({ metadata }: Readonly<ApiObject>): string | undefined {
  return metadata.ownerReferences?.find(({ controller }) => controller)?.kind
}

/** Builds the reference that makes the given object the controller of another. */
export function ownerReference({ apiVersion, kind, metadata }: Readonly<ApiObject>) {
  return { apiVersion, kind, name: metadata.name, uid: metadata.uid ?? '', controller: true, blockOwnerDeletion: true }
}
