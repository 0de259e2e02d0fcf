/** Checks a machine against the fleet's Service range. */
import { type Machine, Service } from '../../../crds/index.ts'
import { ALLOW_OVERLAP_ANNOTATION } from '../../../crds/keys/network.ts'
import { overlap, parseRange } from '../../../crds/subnet/ipv4-range.ts'
import {
  DEFAULT_SERVICE_RANGE,
  publishedServiceRange,
  SERVICE_RANGE_OVERLAP,
  type ServiceRange,
} from '../../../crds/subnet/service-range.ts'
import { findCondition } from '../../../lib/controller/conditions.ts'
import { parseNetworkProblem } from '../../../lib/domain/diagnosis/message-compat.ts'
import type { View } from '../view.ts'
import { afterGrace, CONTROLLER_GRACE_MS, failed, HEALTHY, type HealthResult } from './result.ts'

/** Undefined if the caller may not read the Service `kubernetes`. */
export function findServiceRange(view: View): ServiceRange | undefined {
  return view.memoize('service range', () => publishedServiceRange(view.get<Service>(Service, 'default', 'kubernetes')))
}

export function checkServiceRange(machine: Readonly<Machine>, view: View): HealthResult {
  const { metadata, status = {} } = machine
  const services = findServiceRange(view)
  const network = findCondition(status.conditions, 'NetworkReady')
  const details = { machine: metadata.name, since: network?.lastTransitionTime, inputs: [] }
  const applied = status.serviceCIDR ?? DEFAULT_SERVICE_RANGE.cidr
  if (services && network && applied !== services.cidr) {
    const message = `its agent uses the Service range ${applied}, not ${services.cidr}, so Services do not work there; upgrade the agent`
    return afterGrace(failed(machine, 'ServiceRangeMismatch', message, details), CONTROLLER_GRACE_MS, view)
  }
  if (metadata.annotations?.[ALLOW_OVERLAP_ANNOTATION] === 'true') return HEALTHY
  // The agent also knows the routes, but reports only while there is a pod network.
  const shared = (status.networks ?? []).filter((cidr) => {
    const range = parseRange(cidr)
    return range && services && overlap(range, services.range)
  })
  const isReported = network?.reason === SERVICE_RANGE_OVERLAP
  if (!isReported && shared.length === 0) return HEALTHY
  const cause = isReported
    ? parseNetworkProblem(network.message)
    : `the Service range ${services?.cidr} overlaps ${shared.join(', ')}`
  const remedy = `renumber that network, or accept the overlap with "kubectl annotate machine ${metadata.name} ${ALLOW_OVERLAP_ANNOTATION}=true"`
  return failed(machine, SERVICE_RANGE_OVERLAP, `${cause}; ${remedy}`, details)
}
