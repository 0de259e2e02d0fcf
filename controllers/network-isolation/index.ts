/**
 * The network-isolation controller owns the NetworkUnavailable condition of Machines, which the scheduler, endpoints,
 * load balancers and disruption budgets act on. A new leader keeps the stored conditions and restarts the delays.
 */
import { Machine } from '../../crds/machine/machine.ts'
import { findDisconnection, isIsolated, NETWORK_UNAVAILABLE } from '../../crds/machine/network-isolation.ts'
import { writeUnlessChanged } from '../../lib/client/api-error.ts'
import type { ApiWriter } from '../../lib/client/client.ts'
import { distinctChanges, type Informer } from '../../lib/client/informer.ts'
import { setCondition } from '../../lib/controller/conditions.ts'
import {
  type ControllerDeps,
  createController,
  createTrigger,
  DONE,
  type Reconcile,
} from '../../lib/controller/controller.ts'
import { group, type Runnable } from '../../lib/controller/runnable.ts'
import { systemClock } from '../../lib/time/clock.ts'
import { DEFAULT_LEASE_DURATION_MS } from '../../lib/time/timeouts.ts'
import {
  type Action,
  type Connectivity,
  type ConnectivityReport,
  computeDelays,
  plan,
  readConnectivity,
} from './plan.ts'

export interface NetworkIsolationOptions extends ControllerDeps {
  readonly client: Pick<ApiWriter, 'patch'>
  readonly machines: Pick<Informer<Machine>, 'get' | 'list' | 'subscribe'>
  readonly leaseDurationMs?: number
}

const ROUND = 'all machines'
/** How often the delays are checked while a machine is disconnected or isolated. */
const RECHECK_MS = 1_000

const ISOLATED = {
  type: NETWORK_UNAVAILABLE,
  status: 'True',
  reason: 'Isolated',
  message: 'it gets no new pods, and no Service traffic that other machines can serve, until its pod network is stable',
} as const

const EVENTS = {
  isolate: { type: 'Warning', reason: NETWORK_UNAVAILABLE, message: ISOLATED.message },
  restore: { type: 'Normal', reason: 'NetworkRestored', message: 'it gets pods and Service traffic again' },
  'fail-open': {
    type: 'Warning',
    reason: 'IsolationSuspended',
    message: 'it gets pods and Service traffic again, because no other machine reports a working pod network',
  },
} as const

export function createNetworkIsolation(options: NetworkIsolationOptions): Runnable {
  const { machines, log, clock = systemClock, leaseDurationMs = DEFAULT_LEASE_DURATION_MS } = options
  const delays = computeDelays(leaseDurationMs)
  const observe = createObserver()
  const reconcile: Reconcile = async (_, { signal }) => {
    const reports = observe(machines.list(), clock.monotonicMs())
    for (const action of plan(reports, delays)) await writeUnlessChanged(() => apply(options, action, signal))
    const isUnsettled = reports.some(
      ({ machine, connectivity }) => connectivity === 'disconnected' || isIsolated(machine),
    )
    return isUnsettled ? { requeueAfterMs: RECHECK_MS } : DONE
  }
  const controller = createController({ name: 'network-isolation', reconcile, log, clock })
  const changes = distinctChanges(machines, (machine) => [readConnectivity(machine), isIsolated(machine)])
  const trigger = createTrigger('network-isolation trigger', [changes], () => controller.enqueue(ROUND))
  return group('network-isolation', [controller, trigger])
}

/** Measures the age of each report on this process's clock, because those of the machines may be wrong. */
function createObserver(): (machines: readonly Readonly<Machine>[], nowMs: number) => ConnectivityReport[] {
  let transitions = new Map<string, { readonly connectivity: Connectivity; readonly atMs: number }>()
  return (machines, nowMs) => {
    const previous = transitions
    transitions = new Map()
    return machines.map((machine) => {
      const connectivity = readConnectivity(machine)
      const last = previous.get(machine.metadata.name)
      const atMs = last?.connectivity === connectivity ? last.atMs : nowMs
      transitions.set(machine.metadata.name, { connectivity, atMs })
      return { machine, connectivity, ageMs: nowMs - atMs }
    })
  }
}

async function apply(options: NetworkIsolationOptions, action: Action, signal: AbortSignal): Promise<void> {
  const { client, events, log, clock = systemClock } = options
  const { machine } = action
  const { name, resourceVersion } = machine.metadata
  const others = machine.status?.conditions?.filter(({ type }) => type !== NETWORK_UNAVAILABLE)
  const conditions = action.do === 'isolate' ? setCondition(others, ISOLATED, clock.now()) : others
  const body = { metadata: { resourceVersion }, status: { conditions } }
  await client.patch(Machine, name, { type: 'merge', subresource: 'status', body, signal })
  events.record(machine, EVENTS[action.do])
  log.info({ do: action.do, machine: name, reason: findDisconnection(machine)?.reason }, 'action applied')
}
