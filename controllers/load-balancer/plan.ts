/** Computes the status of LoadBalancer Services: the addresses of the machines that serve all of their ports. Pure. */
import { isDeepStrictEqual } from 'node:util'
import type { Service } from '../../crds/kubernetes/index.ts'
import type { Machine } from '../../crds/machine/machine.ts'
import { keyOf } from '../../lib/client/informer.ts'
import { setCondition } from '../../lib/controller/conditions.ts'
import { isIsolated } from '../../lib/domain/machines/network-isolation.ts'
import { isMachineReady } from '../../lib/domain/machines/state.ts'
import { findPortsError, PORT_IN_USE, PORTS_ERROR } from '../../lib/domain/network/load-balancer.ts'
import { groupBy } from '../../lib/util/group-by.ts'
import { describeConflicts, findConflicts, type Host } from './conflicts.ts'

type Conditions = NonNullable<NonNullable<Service['status']>['conditions']>

export interface StatusUpdate {
  readonly service: Readonly<Service>
  readonly ingress: readonly { readonly ip: string }[]
  /** Describes the ports that are taken, if any. */
  readonly portsError: string | undefined
}

/**
 * Returns the Services whose status is outdated. `services` must include all that open a port on the machines. A
 * Service with a `loadBalancerClass` belongs to another controller.
 */
export function plan(services: readonly Readonly<Service>[], machines: readonly Readonly<Machine>[]): StatusUpdate[] {
  const hosts = machines.flatMap((machine): Host[] => {
    const address = addressOf(machine)
    return address === undefined ? [] : [{ machine, address }]
  })
  const allConflicts = hosts.flatMap((host) => findConflicts(services, host))
  const conflictsByService = groupBy(allConflicts, ({ service }) => keyOf(service))
  const computeStatus = (service: Readonly<Service>): StatusUpdate => {
    if (service.spec.type !== 'LoadBalancer') return { service, ingress: [], portsError: undefined }
    const conflicts = conflictsByService.get(keyOf(service)) ?? []
    const blocked = new Set(conflicts.map(({ host }) => host))
    const open = hosts.filter((host) => !blocked.has(host))
    // With the policy Local, external traffic does not cross the pod network.
    const serving = service.spec.externalTrafficPolicy === 'Local' ? open : preferConnected(open)
    const addresses = serving.map(({ address }) => address).toSorted()
    const portsError = conflicts.length > 0 ? describeConflicts(conflicts, hosts.length) : undefined
    return { service, ingress: addresses.map((ip) => ({ ip })), portsError }
  }
  return services
    .filter(({ spec }) => !spec.loadBalancerClass)
    .map(computeStatus)
    .filter(isChange)
}

function isChange({ service, ingress, portsError }: StatusUpdate): boolean {
  const published = service.status?.loadBalancer?.ingress ?? []
  return !isDeepStrictEqual(published, ingress) || findPortsError(service)?.message !== portsError
}

/** Keeps the conditions of other controllers. */
export function buildConditions({ service, portsError }: StatusUpdate, now: Date): Conditions {
  const others = (service.status?.conditions ?? []).filter(({ type }) => type !== PORTS_ERROR)
  if (portsError === undefined) return others
  const previous = findPortsError(service)
  if (previous) return [...others, { ...previous, message: portsError }]
  return [
    ...others,
    ...setCondition([], { type: PORTS_ERROR, status: 'True', reason: PORT_IN_USE, message: portsError }, now),
  ]
}

/** An isolated machine may reach only its own endpoints, or be unable to update its routes. */
export function canForward(machine: Readonly<Machine>): boolean {
  return !isIsolated(machine)
}

/** Leaves out the machines that cannot forward, unless there are no others. */
export function preferConnected(hosts: readonly Host[]): readonly Host[] {
  const connected = hosts.filter(({ machine }) => canForward(machine))
  return connected.length > 0 ? connected : hosts
}

/** Returns undefined for a machine that is not Ready. */
export function addressOf(machine: Readonly<Machine>): string | undefined {
  if (!isMachineReady(machine)) return undefined
  const find = (wanted: string) => machine.status?.addresses?.find(({ type }) => type === wanted)?.address
  return find('ExternalIP') ?? find('InternalIP')
}
