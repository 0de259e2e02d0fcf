/** Warns when an update of a Unit removes a port that a Service routes to. */

import { Service, Unit } from '../../crds/index.ts'
import { isParent } from '../../crds/unit/unit-set.ts'
import { describeLostPorts } from '../../lib/domain/workloads/unit-ports.ts'
import type { AdmissionPlugin } from '../registry/admission.ts'
import type { Registry } from '../registry/registry.ts'
import { createRelatedLookup } from '../registry/related-objects.ts'

export function unitPortWarnings(registry: Registry): AdmissionPlugin {
  return {
    handles: (kind, { operation }) => kind.key === Unit.key && operation === 'UPDATE',
    validate: (object, request) => {
      const unit = object as Unit
      const previous = request.previous as Unit | undefined
      if (previous === undefined) return
      const listServices = () => createRelatedLookup(registry, 'default').list(Service) as Service[]
      const effect = isParent(unit) ? 'the rollout will wait' : 'this unit will stop receiving connections'
      for (const loss of describeLostPorts(previous, unit, listServices)) request.warn(`${effect}, because ${loss}`)
    },
  }
}
