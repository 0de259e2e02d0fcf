/** Reads owner references. */

interface Owned<Reference> {
  readonly ownerReferences?: readonly Reference[] | undefined
}

/** Returns the reference to the object's controller, or undefined for an orphan. */
export function controllerOf<Reference extends { readonly controller?: boolean | undefined }>(
  metadata: Owned<Reference>,
): Reference | undefined {
  return metadata.ownerReferences?.find(({ controller }) => controller)
}
