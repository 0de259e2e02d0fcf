/** Selects the requests that can change the settings in a Namespace's annotations. */
import { Namespace } from '../../crds/index.ts'
import type { AdmissionPlugin } from '../registry/admission.ts'

/** RBAC cannot protect these settings, because a RoleBinding can let a user edit the Namespace that contains it. */
export const NAMESPACE_WRITES = {
  handles: (kind, { operation }) => kind.key === Namespace.key && (operation === 'CREATE' || operation === 'UPDATE'),
  // A status update can change annotations too.
  seesAllRequests: true,
} satisfies AdmissionPlugin
