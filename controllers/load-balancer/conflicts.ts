/** Determines which ports of LoadBalancer Services are taken on a machine, and describes them. Pure. */
import type { Service } from '../../crds/kubernetes/index.ts'
import type { Machine } from '../../crds/machine/machine.ts'
import type { PortConflict } from '../../crds/machine/port-conflicts.ts'
import { keyOf } from '../../lib/client/informer.ts'
import { findCondition } from '../../lib/controller/conditions.ts'
import { INGRESS_PORTS, INGRESS_READY } from '../../lib/domain/ingress/class.ts'
import { opensLoadBalancerPorts, PROXY_HOLDER } from '../../lib/domain/network/load-balancer.ts'
import { comparePortClaims, formatClaim } from '../../lib/domain/ports/claims.ts'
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

interface PortRequest {
  readonly service: Readonly<Service>
  readonly port: string
  /** The claims that lead to this port at the host's address. */
  readonly claims: readonly string[]
  readonly isNodePort: boolean
}

const MAX_NAMED = 3

/** Assigns the host's ports as its agent does: to its own processes and pods, then to the earliest claim. */
export function findConflicts(services: readonly Readonly<Service>[], host: Host): Conflict[] {
  const reports = groupBy(host.machine.status?.portConflicts ?? [], ({ service }) => service)
  const requests = services.flatMap((service) => listRequests(service, host))
  const conflicts: Conflict[] = []
  for (const [port, rivals] of groupBy(requests, (request) => request.port)) {
    let owner: Readonly<Service> | undefined
    for (const { service, isNodePort } of rivals.toSorted((a, b) =>
      comparePortClaims(a.service, b.service, a.claims),
    )) {
      if (isNodePort) {
        owner ??= service
        continue
      }
      const report = reports.get(keyOf(service))?.find((each) => formatClaim(each) === port)
      const holder = report ? describeLocalHolder(report, host.machine) : describeOwner(owner, service)
      if (holder === undefined) owner = service
      else conflicts.push({ service, host, port, holder })
    }
  }
  return conflicts
}

/** Lists the ports that the Service wants at the host's address. */
function listRequests(service: Readonly<Service>, { address }: Host): PortRequest[] {
  const { spec } = service
  const isExposed = opensLoadBalancerPorts(spec) || spec.externalIPs?.includes(address)
  const wanted = (spec.ports ?? []).flatMap(({ port, nodePort, protocol }) => [
    ...(nodePort ? [{ port: nodePort, protocol, isNodePort: true }] : []),
    ...(isExposed ? [{ port, protocol, isNodePort: false }] : []),
  ])
  return wanted.map((each) => {
    const port = formatClaim(each)
    return { service, port, claims: [port, formatClaim(each, address)], isNodePort: each.isNodePort }
  })
}

/** Summarizes the conflicts of one Service. */
export function describeConflicts(conflicts: readonly Conflict[], hostCount: number): string {
  const byCause = groupBy(conflicts, ({ port, holder }) => `port ${port} is in use by ${holder}`)
  const sentences = [...byCause].map(([cause, affected]) => {
    const names = affected.map(({ host }) => host.machine.metadata.name).toSorted()
    return `${cause} on ${names.length === hostCount ? 'every machine' : abbreviateList(names, MAX_NAMED)}`
  })
  // The proxy comes first, so that `isWaitingForProxy` also finds it in an abbreviated list.
  const rank = (sentence: string): number => (sentence.includes(PROXY_HOLDER) ? 0 : 1)
  const ordered = sentences.toSorted().sort((a, b) => rank(a) - rank(b))
  return abbreviateList(ordered, MAX_NAMED, '; ')
}

export function runsIngressProxy({ status }: Readonly<Machine>): boolean {
  return findCondition(status?.conditions, INGRESS_READY)?.status === 'True'
}

function describeLocalHolder({ holder, port, protocol }: PortConflict, machine: Readonly<Machine>): string {
  if (holder === 'HostPort') return "a pod's hostPort"
  const isIngress = protocol === 'TCP' && INGRESS_PORTS.includes(port) && runsIngressProxy(machine)
  return isIngress ? PROXY_HOLDER : 'a program'
}

/** Returns undefined if the port is free for `service`, whose readers may have no access to other namespaces. */
function describeOwner(owner: Readonly<Service> | undefined, service: Readonly<Service>): string | undefined {
  if (owner === undefined || owner === service) return undefined
  const { name, namespace } = owner.metadata
  return namespace === service.metadata.namespace ? `the Service ${name}` : 'a Service in another namespace'
}
