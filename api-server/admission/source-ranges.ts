/** Refuses to open a LoadBalancer to every client if its annotation admits only some. */

import { INGRESS_PREFIX } from '../../crds/keys/ingress.ts'
import { hasUnenforcedSourceRanges, SOURCE_RANGES } from '../../crds/kubernetes/fields/service.ts'
import { Service } from '../../crds/kubernetes/service.ts'
import { type AdmissionPlugin, rejection } from '../registry/admission.ts'

export const SOURCE_RANGES_ADMISSION: AdmissionPlugin = {
  handles: (kind, { operation }) => kind.key === Service.key && (operation === 'CREATE' || operation === 'UPDATE'),
  validate: (object, { kind, previous }) => {
    if (!hasUnenforcedSourceRanges(object) || (previous && hasUnenforcedSourceRanges(previous))) return
    const cause = `the annotation ${SOURCE_RANGES} is not supported, so the ports would accept every client`
    const remedy = `remove it, and filter clients in an external firewall, or use an Ingress with ${INGRESS_PREFIX}allow-source-ranges`
    throw rejection(kind, object, `${cause}; ${remedy}`)
  },
}
