/** Records a Service's port claims in the write that makes them, so that no agent sees a new port without its time. */

import { PORT_CLAIMS } from '../../../crds/keys/network.ts'
import { Service } from '../../../crds/kubernetes/index.ts'
import { recordPortClaims } from '../../../lib/domain/ports/claims.ts'
import type { AdmissionPlugin } from '../../registry/admission.ts'
import type { PluginContext } from '../dynamic/context.ts'
import { hasRootAccess } from '../root-access.ts'

export function portClaimRecords(authorizer: PluginContext['authorizer']): AdmissionPlugin {
  return {
    handles: (kind, { operation }) => kind.key === Service.key && (operation === 'CREATE' || operation === 'UPDATE'),
    // A status update can change annotations too.
    seesAllRequests: true,
    stamp: (object, { previous, author }) => {
      const { metadata } = object
      const isPrivileged = hasRootAccess(author, authorizer)
      const claims = recordPortClaims(object as Service, previous as Service | undefined, new Date(), isPrivileged)
      if (claims === metadata.annotations?.[PORT_CLAIMS]) return
      const { [PORT_CLAIMS]: _, ...annotations } = metadata.annotations ?? {}
      if (claims !== undefined) annotations[PORT_CLAIMS] = claims
      if (Object.keys(annotations).length > 0) metadata.annotations = annotations
      else delete metadata.annotations
    },
  }
}
