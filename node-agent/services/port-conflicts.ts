/**
 * Finds the ports of a LoadBalancer Service that this machine's processes and pods hold. Conflicts between Services
 * need no knowledge of the machine, so the load-balancer controller finds those. Pure.
 */
import type { PortConflict } from '../../crds/machine/port-conflicts.ts'
import {
  type Endpoint,
  endpointAt,
  isListening,
  type ListensAt,
  type MachineContext,
  type Port,
  portKey,
  portOf,
  type ServiceState,
} from './endpoints.ts'
import { hostPortFrontends } from './frontends.ts'
import { withReservedPorts } from './reserved-ports.ts'

export interface MachinePorts {
  /** The local address at which traffic for the machine's advertised address arrives. */
  readonly address: string
  readonly context: MachineContext
  readonly listensAt: ListensAt
}

interface Holder {
  readonly kind: PortConflict['holder']
  /** The endpoints under which an EndpointSlice could list it. */
  readonly endpoints: readonly Endpoint[]
}

export function findPortConflicts({ key, service, slices }: ServiceState, machine: MachinePorts): PortConflict[] {
  if (service === undefined) return []
  const listensAt = withReservedPorts(machine.listensAt, service, machine.context.reserved)
  return (service.spec.ports ?? []).flatMap((servicePort): PortConflict[] => {
    const port = portOf(servicePort.protocol, servicePort.port)
    const holder = port && findHolder(port, { ...machine, listensAt })
    if (port === undefined || holder === undefined) return []
    // Clients still reach the Service if the holder is one of its own backends.
    const backends = listBackends(slices, servicePort.name ?? '')
    if (holder.endpoints.some((endpoint) => backends.includes(endpoint))) return []
    return [{ service: key, port: port.port, protocol: port.protocol === 'udp' ? 'UDP' : 'TCP', holder: holder.kind }]
  })
}

function findHolder(port: Port, { address, context, listensAt }: MachinePorts): Holder | undefined {
  const hostPort = hostPortFrontends(context).find(
    (each) => each.address === address && portKey(each) === portKey(port),
  )
  if (hostPort) return { kind: 'HostPort', endpoints: hostPort.endpoints }
  if (!isListening(listensAt, port, address)) return undefined
  return { kind: 'Process', endpoints: [endpointAt(address, port.port), endpointAt(context.gateway, port.port)] }
}

/** Includes backends that are not ready. */
function listBackends(slices: ServiceState['slices'], portName: string): Endpoint[] {
  return slices.flatMap(({ ports, endpoints }) => {
    const port = ports?.find(({ name = '' }) => name === portName)?.port
    if (port === undefined) return []
    return endpoints.flatMap(({ addresses }) => addresses.map((address) => endpointAt(address, port)))
  })
}
