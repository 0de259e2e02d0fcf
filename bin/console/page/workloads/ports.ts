/** Finds the Services, pods, units and host processes that use a port. */
import type { Pod, Service } from '../../../../crds/kubernetes/index.ts'
import type { UnitSockets } from '../../../../crds/machine/listening-sockets.ts'
import type { Machine } from '../../../../crds/machine/machine.ts'
import type { Unit } from '../../../../crds/unit/unit.ts'
import { isParent } from '../../../../crds/unit/unit-set.ts'
import { bracketed } from '../../../../lib/http/host.ts'
import { hrefOf } from '../hrefs.ts'

export interface PortListener {
  readonly kind: 'Service' | 'Unit' | 'Pod' | 'Machine'
  readonly name: string
  readonly href: string
  /** Undefined for Services and unscheduled workloads. */
  readonly machine?: string | undefined
  /** `10.3.0.9:8080, target port 80` */
  readonly description: string
}

export function serviceOn(port: number, { metadata, spec }: Readonly<Service>): PortListener[] {
  const { name, namespace = 'default' } = metadata
  return (spec.ports ?? [])
    .filter((one) => one.port === port || one.nodePort === port || one.targetPort === port)
    .map((one) => {
      const address = spec.clusterIP && spec.clusterIP !== 'None' ? `${spec.clusterIP}:${one.port}` : `port ${one.port}`
      const outside = one.nodePort === undefined ? '' : `, node port ${one.nodePort}`
      const description = `${address}${outside}, target port ${one.targetPort ?? one.port}`
      return {
        kind: 'Service',
        name: `${namespace}/${name}`,
        href: hrefOf('network', namespace, name),
        description,
      }
    })
}

export function podOn(port: number, { metadata, spec, status }: Readonly<Pod>): PortListener[] {
  const { name, namespace = 'default' } = metadata
  const found = spec.containers.find(({ ports = [] }) => ports.some((one) => one.containerPort === port))
  if (found === undefined) return []
  const description = `container ${found.name}${status?.podIP ? ` at ${status.podIP}:${port}` : ''}`
  const href = hrefOf('pods', namespace, name)
  return [{ kind: 'Pod', name: `${namespace}/${name}`, href, machine: spec.nodeName, description }]
}

/** Sets are skipped, because their instances are listed. */
export function unitOn(port: number, unit: Readonly<Unit>): PortListener[] {
  const { metadata, spec, status } = unit
  const found = status?.listens?.find((one) => one.port === port)
  if (isParent(unit) || !(found || spec.ports?.some((one) => one.port === port))) return []
  const { name } = metadata
  const machine = status?.machineName || spec.machineName
  const description = found ? formatAddress(found) : 'declared in spec.ports, but no listener was observed'
  return [{ kind: 'Unit', name, href: hrefOf('units', name), machine, description }]
}

/** Listeners that belong to no unit or pod of the fleet. */
export function machineOn(port: number, { metadata: { name }, status }: Readonly<Machine>): PortListener[] {
  const found = status?.listens?.filter((one) => one.port === port) ?? []
  return found.map((one) => {
    return {
      kind: 'Machine',
      name,
      href: hrefOf('machines', name),
      description: `${one.unit ?? 'a process'} at ${formatAddress(one)}`,
    }
  })
}

function formatAddress({ address, port, protocol }: UnitSockets[number]): string {
  return `${bracketed(address)}:${port} ${protocol}`
}

/** `8080`, `port 8080` and `:8080`. */
export function parsePortQuery(text: string): number | undefined {
  const digits = /^(?:port\s+|:)?(\d{1,5})$/i.exec(text.trim())?.[1]
  const port = Number(digits)
  return digits !== undefined && port > 0 && port <= 65_535 ? port : undefined
}
