/**
 * The scheduler's view of the machines: one whose lease has expired is not Ready, regardless of its status. The status
 * lags when writes are slow, for a whole lease after the controllers start, and while an agent reports without
 * renewing.
 */
import type { Lease } from '../../crds/kubernetes/index.ts'
import type { Machine } from '../../crds/machine/machine.ts'
import type { Informer } from '../../lib/client/informer.ts'
import { setCondition } from '../../lib/controller/conditions.ts'
import type { Runnable } from '../../lib/controller/runnable.ts'
import { isMachineReady } from '../../lib/domain/machines/state.ts'
import { type Clock, sleep } from '../../lib/time/clock.ts'
import type { LeaseMonitor } from './lease-monitor.ts'
import { LEASE_EXPIRED, READY } from './plan.ts'

type Machines = Pick<Informer<Machine>, 'get' | 'list' | 'subscribe'>

export interface SchedulableMachines extends Machines, Runnable {}

interface Options {
  readonly machines: Machines
  /** The lease monitor must have subscribed first. */
  readonly leases: Pick<Informer<Lease>, 'get' | 'subscribe'>
  readonly leaseMonitor: Pick<LeaseMonitor, 'isExpired'>
  readonly clock: Clock
  readonly intervalMs: () => number
}

const EXPIRED = { type: READY, status: 'Unknown', reason: LEASE_EXPIRED, message: 'its lease has expired' } as const

export function schedulableMachines({
  machines,
  leases,
  leaseMonitor,
  clock,
  intervalMs,
}: Options): SchedulableMachines {
  const expired = new Set<string>()
  const listeners = new Set<(name: string) => void>()
  // The scheduler's cache compares machines by identity.
  const copies = new WeakMap<Readonly<Machine>, Readonly<Machine>>()
  const view = (machine: Readonly<Machine>): Readonly<Machine> => {
    const { metadata, status } = machine
    if (!expired.has(metadata.name) || !isMachineReady(machine)) return machine
    const conditions = setCondition(status?.conditions, EXPIRED, clock.now())
    const copy = copies.get(machine) ?? { ...machine, status: { ...status, conditions } }
    copies.set(machine, copy)
    return copy
  }
  const refresh = (name: string): void => {
    const isExpired = machines.get(name) !== undefined && leaseMonitor.isExpired(name, clock.monotonicMs())
    if (isExpired === expired.has(name)) return
    if (isExpired) expired.add(name)
    else expired.delete(name)
    for (const listener of listeners) listener(name)
  }
  machines.subscribe(refresh)
  leases.subscribe((key) => refresh(leases.get(key)?.metadata.name ?? ''))
  return {
    name: 'expired leases',
    start: async (signal) => {
      do for (const { metadata } of machines.list()) refresh(metadata.name)
      while (await sleep(clock, intervalMs(), signal))
    },
    get: (name) => {
      const machine = machines.get(name)
      return machine && view(machine)
    },
    list: () => machines.list().map(view),
    subscribe: (onChange) => {
      const unsubscribe = machines.subscribe(onChange)
      listeners.add(onChange)
      return () => {
        unsubscribe()
        listeners.delete(onChange)
      }
    },
  }
}
