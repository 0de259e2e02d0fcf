/** Protects the ports of the machines. Only the ports that a write adds are checked, so their holders stay updatable. */
import { CONTROLLERS_USER, machineOf } from '../../../crds/access/identity.ts'
import { Namespace, Pod, Service } from '../../../crds/index.ts'
import type { Author, Kind } from '../../../crds/kind/kind.ts'
import { hasTemplate } from '../../../crds/kubernetes/pod/template.ts'
import { readAllowedPorts } from '../../../lib/domain/ports/allowed-ports.ts'
import { listAddedBindings } from '../../../lib/domain/ports/bindings.ts'
import { type AdmissionPlugin, rejection } from '../../registry/admission.ts'
import { createRelatedLookup } from '../../registry/related-objects.ts'
import type { PluginContext } from '../dynamic/context.ts'
import { hasRootAccess } from '../root-access.ts'
import { portClaimRecords } from './claims.ts'
import { closedSocketRecords } from './closed-sockets.ts'
import { allowedPortsProtection } from './permission.ts'
import { reviewPorts } from './review.ts'
import { readPortUsage } from './usage.ts'

export function portAdmission(context: PluginContext): AdmissionPlugin[] {
  const { registry, authorizer } = context
  return [
    portClaimRecords(authorizer),
    closedSocketRecords(registry),
    allowedPortsProtection(authorizer),
    portChecks(context),
  ]
}

function portChecks({ registry, authorizer }: PluginContext): AdmissionPlugin {
  return {
    handles: (kind, { options }) => opensPorts(kind) && !isComponent(options.author),
    validate: async (object, { kind, namespace = '', previous, author, warn }) => {
      const added = listAddedBindings(object, previous ? [previous] : [])
      if (added.length === 0) return
      // The port may have been taken or allowed through another server a moment ago.
      await registry.cacheSync.ensure()
      const allowed = readAllowedPorts(createRelatedLookup(registry, undefined).find(Namespace, namespace))
      const request = { object, added, allowed, isAdministrator: hasRootAccess(author, authorizer) }
      const { refusal, warning } = reviewPorts(request, readPortUsage(registry, object, added))
      if (refusal !== undefined) throw rejection(kind, object, refusal)
      if (warning !== undefined) warn(warning)
    },
  }
}

function opensPorts(kind: Kind): boolean {
  return kind.key === Service.key || kind.key === Pod.key || hasTemplate(kind)
}

/** Controllers copy templates that were already admitted, and a machine mirrors the static pods that it runs. */
function isComponent(author: Author | undefined): boolean {
  return author === undefined || author.user === CONTROLLERS_USER || machineOf(author) !== undefined
}
