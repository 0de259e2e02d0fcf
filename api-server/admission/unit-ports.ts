/** Warns when an update of a Unit removes a port that a Service routes to. The rollout does not detect that. */
import { isDeepStrictEqual } from 'node:util'
import { Service, Unit } from '../../crds/index.ts'
import { isParent } from '../../crds/unit/unit-set.ts'
import type { AdmissionPlugin } from '../registry/admission.ts'
import type { Registry } from '../registry/registry.ts'
import { createRelatedLookup } from '../registry/related-objects.ts'

type ServicePort = NonNullable<Service['spec']['ports']>[number]

export function unitPortWarnings(registry: Registry): AdmissionPlugin {
  return {
    handles: (kind, { operation }) => kind.key === Unit.key && operation === 'UPDATE',
    validate: (object, request) => {
      const unit = object as Unit
      const previous = request.previous as Unit | undefined
      if (previous === undefined || isDeepStrictEqual(previous.spec.ports, unit.spec.ports)) return
      const services = createRelatedLookup(registry, 'default').list(Service) as Service[]
      for (const { metadata, spec } of services.filter((service) => selects(service, unit))) {
        const lostPorts = (spec.ports ?? []).filter((port) => declares(previous, port) && !declares(unit, port))
        for (const { targetPort, protocol } of lostPorts)
          request.warn(
            `service/${metadata.name} will stop reaching this unit, because spec.ports no longer has its targetPort ${targetPort}/${protocol}; keep that port, or change the Service too`,
          )
      }
    },
  }
}

function selects({ spec }: Service, unit: Unit): boolean {
  const labels = isParent(unit) ? unit.spec.template?.labels : unit.metadata.labels
  const required = Object.entries(spec.selector ?? {})
  return required.length > 0 && required.every(([key, value]) => labels?.[key] === value)
}

function declares({ spec }: Unit, { targetPort, protocol }: ServicePort): boolean {
  return (spec.ports ?? []).some((each) => each.protocol === protocol && [each.port, each.name].includes(targetPort))
}
