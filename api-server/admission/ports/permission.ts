/** Guards the annotation that allows a namespace to use reserved ports. */
import { ALLOWED_PORTS } from '../../../crds/keys/network.ts'
import { findInvalidItem, readAllowedPorts } from '../../../lib/domain/ports/allowed-ports.ts'
import { type AdmissionPlugin, rejection } from '../../registry/admission.ts'
import { invalid, invalidValue } from '../../registry/errors.ts'
import type { PluginContext } from '../dynamic/context.ts'
import { NAMESPACE_WRITES } from '../namespace-writes.ts'
import { hasRootAccess } from '../root-access.ts'

export function allowedPortsProtection(authorizer: PluginContext['authorizer']): AdmissionPlugin {
  return {
    ...NAMESPACE_WRITES,
    validate: (namespace, { kind, previous, author }) => {
      const { name, annotations } = namespace.metadata
      if (annotations?.[ALLOWED_PORTS] === previous?.metadata.annotations?.[ALLOWED_PORTS]) return
      const invalidItem = findInvalidItem(namespace)
      if (invalidItem !== undefined) {
        const expected = 'must list ports and IP addresses, such as 80,53/UDP,192.0.2.9'
        throw invalid(kind, name, [invalidValue(`metadata.annotations[${ALLOWED_PORTS}]`, invalidItem, expected)])
      }
      const existing = new Set(readAllowedPorts(previous))
      const isExtended = readAllowedPorts(namespace).some((item) => !existing.has(item))
      if (isExtended && !hasRootAccess(author, authorizer))
        throw rejection(kind, namespace, `only an administrator who may create Units can add to ${ALLOWED_PORTS}`)
    },
  }
}
