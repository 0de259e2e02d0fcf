/** Lists the ready endpoints behind the routes that the proxy serves. Pure. */
import type { FailedBackend } from '../../crds/machine/failed-backends.ts'
import { resolvePort } from '../../lib/domain/ingress/backends.ts'
import { isRoutable, portOf, routedAddress } from '../services/endpoints.ts'
import type { PlanInput } from './plan.ts'

export interface BackendTarget extends Pick<FailedBackend, 'service' | 'portName' | 'address' | 'port'> {
  /** The address to which the proxy connects. */
  readonly host: string
  /** Distinguishes a new pod or unit from an earlier one at the same address. */
  readonly uid: string
  /** A socket unit, whose service every connection would start. */
  readonly isOnDemand: boolean
}

/** The endpoints of one port of a Service. */
export interface BackendGroup {
  /** The UIDs of the Ingresses that route to it. */
  readonly ingresses: Set<string>
  readonly targets: readonly BackendTarget[]
}

type Input = Pick<PlanInput, 'ingresses' | 'sources' | 'serviceNetwork' | 'tunnelHosts'>

export function listBackendGroups(input: Input): BackendGroup[] {
  const { ingresses, sources } = input
  const groups = new Map<string, BackendGroup>()
  const routes = ingresses.routes.flatMap((route) => (route.canary ? [route, route.canary] : [route]))
  for (const { ingress, namespace, backend, redirect } of routes) {
    if (backend === undefined || redirect !== undefined) continue
    const service = `${namespace}/${backend.name}`
    const resolved = resolvePort(sources.service(service), backend)
    if ('problem' in resolved) continue
    const portName = resolved.port.name ?? ''
    const key = `${service}:${portName}`
    const group = groups.get(key) ?? { ingresses: new Set<string>(), targets: listTargets(service, portName, input) }
    group.ingresses.add(ingresses.verdicts.get(ingress)?.ingress.metadata.uid ?? '')
    groups.set(key, group)
  }
  return [...groups.values()]
}

function listTargets(service: string, portName: string, input: Input): BackendTarget[] {
  const targets = new Map<string, BackendTarget>()
  for (const { ports, endpoints } of input.sources.slices(service)) {
    const found = ports?.find(({ name = '' }) => name === portName)
    const { protocol, port = 0 } = portOf(found?.protocol, found?.port) ?? {}
    if (protocol !== 'tcp') continue
    for (const endpoint of endpoints) {
      const host = routedAddress(endpoint, input.tunnelHosts)
      if (endpoint.conditions?.ready === false || !isRoutable(host, input.serviceNetwork)) continue
      const [address = ''] = endpoint.addresses
      const { uid = '', kind, name = '' } = endpoint.targetRef ?? {}
      const isOnDemand = kind === 'Unit' && name.endsWith('.socket')
      targets.set(`${address}:${port}`, { service, portName, address, port, host, uid, isOnDemand })
    }
  }
  return [...targets.values()]
}
