/** Determines which ports of LoadBalancer Services are taken on a machine, and describes them. Pure. */
import type { Service } from '../../crds/kubernetes/index.ts'
import { byPortPrecedence, opensLoadBalancerPorts } from '../../crds/kubernetes/load-balancer.ts'
import type { Machine } from '../../crds/machine/machine.ts'
import type { PortConflict } from '../../crds/machine/port-conflicts.ts'
import { keyOf } from '../../lib/client/informer.ts'
import { findCondition } from '../../lib/controller/conditions.ts'
import { INGRESS_PORTS, INGRESS_READY } from '../../lib/ingress/class.ts'
import { groupBy } from '../../lib/util/group-by.ts'
import { abbreviateList } from '../../lib/util/text.ts'

export interface Host {
  readonly machine: Readonly<Machine>
  readonly address: string
}

export interface Conflict {
  readonly service: Readonly<Service>
  readonly host: Host
  /** Such as `80/TCP`. */
  readonly port: string
  /** Describes what has the port. */
  readonly holder: string
}

const MAX_NAMED = 3

/** Assigns the host's ports as its agent does: to its own processes and pods, then to the oldest Service. */
export function findConflicts(services: readonly Readonly<Service>[], host: Host): Conflict[] {
  const reports = groupBy(host.machine.status?.portConflicts ?? [], ({ service }) => service)
  const owners = new Map<string, Readonly<Service>>()
  const conflicts: Conflict[] = []
  for (const service of services.toSorted(byPortPrecedence)) {
    for (const port of listNodePorts(service)) if (!owners.has(port)) owners.set(port, service)
    for (const port of listServicePorts(service, host)) {
      const report = reports.get(keyOf(service))?.find((each) => formatPort(each) === port)
      const holder = report ? describeLocalHolder(report, host.machine) : describeOwner(owners.get(port), service)
      if (holder === undefined) owners.set(port, service)
      else conflicts.push({ service, host, port, holder })
    }
  }
  return conflicts
}

function listNodePorts({ spec }: Readonly<Service>): string[] {
  return (spec.ports ?? []).flatMap(({ nodePort, protocol }) =>
    nodePort ? formatPort({ port: nodePort, protocol }) : [],
  )
}

/** Empty unless the Service wants its own ports at the host's address. */
function listServicePorts({ spec }: Readonly<Service>, { address }: Host): string[] {
  const isExposed = opensLoadBalancerPorts(spec) || spec.externalIPs?.includes(address)
  return isExposed ? (spec.ports ?? []).map(formatPort) : []
}

/** Summarizes the conflicts of one Service. */
export function describeConflicts(conflicts: readonly Conflict[], hostCount: number): string {
  const byCause = groupBy(conflicts, ({ port, holder }) => `port ${port} is in use by ${holder}`)
  const sentences = [...byCause].map(([cause, affected]) => {
    const names = affected.map(({ host }) => host.machine.metadata.name).toSorted()
    return `${cause} on ${names.length === hostCount ? 'every machine' : abbreviateList(names, MAX_NAMED)}`
  })
  return abbreviateList(sentences.toSorted(), MAX_NAMED, '; ')
}

export function runsIngressProxy({ status }: Readonly<Machine>): boolean {
  return findCondition(status?.conditions, INGRESS_READY)?.status === 'True'
}

function formatPort({ port, protocol = 'TCP' }: { readonly port: number; readonly protocol?: string }): string {
  return `${port}/${protocol}`
}

function describeLocalHolder({ holder, port, protocol }: PortConflict, machine: Readonly<Machine>): string {
  if (holder === 'HostPort') return "a pod's hostPort"
  const isIngress = protocol === 'TCP' && INGRESS_PORTS.includes(port) && runsIngressProxy(machine)
  return isIngress ? 'the Ingress proxy' : 'a program'
}

/** Returns undefined if the port is free for `service`, whose readers may have no access to other namespaces. */
function describeOwner(owner: Readonly<Service> | undefined, service: Readonly<Service>): string | undefined {
  if (owner === undefined || owner === service) return undefined
  const { name, namespace } = owner.metadata
  return namespace === service.metadata.namespace ? `the Service ${name}` : 'a Service in another namespace'
}
