/** Label and annotation keys that Kubernetes defines, and that several components read. */

/** Names the Service of an EndpointSlice. */
export const SERVICE_NAME_LABEL = 'kubernetes.io/service-name'
/** Holds the manifest of the last client-side apply. */
export const LAST_APPLIED = 'kubectl.kubernetes.io/last-applied-configuration'

export const REVISION_HASH = 'controller-revision-hash'

/** Whether a machine is forbidden to change this label of its own. */
export function isRestrictedNodeLabel(key: string): boolean {
  return `.${key}`.includes('.node-restriction.kubernetes.io/')
}
