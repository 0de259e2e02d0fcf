/** Finds the Services that a Unit's ports do not serve, or that a change of them would disconnect. Pure. */
import { isDeepStrictEqual } from 'node:util'
import type { Service } from '../../../crds/kubernetes/service.ts'
import type { Unit } from '../../../crds/unit/unit.ts'
import { isParent } from '../../../crds/unit/unit-set.ts'

type ServicePort = NonNullable<Service['spec']['ports']>[number]

/** `previous` is an earlier version of `unit`, or an outdated instance. The Services are those of the Units' namespace. */
export function describeLostPorts(
  previous: Readonly<Unit>,
  unit: Readonly<Unit>,
  listServices: () => readonly Readonly<Service>[],
): string[] {
  if (isDeepStrictEqual(previous.spec.ports, unit.spec.ports)) return []
  const selecting = listServices().filter((service) => selects(service, unit))
  return selecting.flatMap(({ metadata, spec }) => {
    const lostPorts = (spec.ports ?? []).filter((port) => declares(previous, port) && !declares(unit, port))
    return lostPorts.map(
      ({ targetPort, protocol }) =>
        `spec.ports no longer has the targetPort ${targetPort}/${protocol} of service/${metadata.name}; keep that port, or change the Service too`,
    )
  })
}

/** Whether the Service selects the Unit, and has a numeric `targetPort` that the Unit does not declare. */
export function lacksTargetPort(unit: Readonly<Unit>, service: Readonly<Service>): boolean {
  const numericPorts = (service.spec.ports ?? []).filter(({ targetPort }) => typeof targetPort === 'number')
  return selects(service, unit) && numericPorts.some((port) => !declares(unit, port))
}

function selects({ spec }: Service, unit: Unit): boolean {
  const labels = isParent(unit) ? unit.spec.template?.labels : unit.metadata.labels
  const required = Object.entries(spec.selector ?? {})
  return required.length > 0 && required.every(([key, value]) => labels?.[key] === value)
}

function declares({ spec }: Unit, { targetPort, protocol }: ServicePort): boolean {
  return (spec.ports ?? []).some((each) => each.protocol === protocol && [each.port, each.name].includes(targetPort))
}
