/**
 * The network-isolation controller takes half-dead and flapping machines out of service. It owns `status.isolation` of
 * Machines, and the condition NetworkUnavailable, which repeats that verdict if the cause is the pod network.
 */
import { REPAIRED_ANNOTATION } from '../../crds/keys/machines.ts'
import type { Isolation } from '../../crds/machine/isolation-fields.ts'
import { Machine } from '../../crds/machine/machine.ts'
import { findDiskFailure } from '../../crds/machine/machine-faults.ts'
import { writeUnlessChanged } from '../../lib/client/api-error.ts'
import type { ApiWriter } from '../../lib/client/client.ts'
import { distinctChanges, type Informer } from '../../lib/client/informer.ts'
import { findCondition, setCondition } from '../../lib/controller/conditions.ts'
import {
  type ControllerDeps,
  createController,
  createTrigger,
  DONE,
  type Reconcile,
} from '../../lib/controller/controller.ts'
import type { EventDetails } from '../../lib/controller/events.ts'
import { group, type Runnable } from '../../lib/controller/runnable.ts'
import { isIsolated, NETWORK_READY, NETWORK_UNAVAILABLE } from '../../lib/domain/machines/network-isolation.ts'
import { type Clock, systemClock } from '../../lib/time/clock.ts'
import { DEFAULT_LEASE_DURATION_MS } from '../../lib/time/timeouts.ts'
import { type Connectivity, type ConnectivityReport, readConnectivity } from './faults.ts'
import { type Action, computeDelays, needsCondition, plan } from './plan.ts'

export interface NetworkIsolationOptions extends ControllerDeps {
  readonly client: Pick<ApiWriter, 'patch'>
  readonly machines: Pick<Informer<Machine>, 'get' | 'list' | 'subscribe'>
  readonly leaseDurationMs?: number
}

const ROUND = 'all machines'
/** How often the delays are checked while a machine is disconnected or isolated, and while it only has a record. */
const RECHECK_MS = { unsettled: 1_000, recorded: 30_000 }

const ISOLATED = {
  type: NETWORK_UNAVAILABLE,
  status: 'True',
  reason: 'Isolated',
  message: 'it gets no new pods, and no Service traffic that other machines can serve, until its pod network is stable',
} as const

export function createNetworkIsolation(options: NetworkIsolationOptions): Runnable {
  const { machines, log, clock = systemClock, leaseDurationMs = DEFAULT_LEASE_DURATION_MS } = options
  const delays = computeDelays(leaseDurationMs)
  const observe = createObserver(clock)
  const reconcile: Reconcile = async (_, { signal }) => {
    const reports = observe(machines.list())
    for (const action of plan(reports, delays, clock.now()))
      await writeUnlessChanged(() => apply(options, action, signal))
    const isUnsettled = reports.some(
      ({ machine, connectivity, ageMs }) =>
        connectivity === 'disconnected' || isIsolated(machine) || ageMs < delays.isolateAfterMs,
    )
    if (isUnsettled) return { requeueAfterMs: RECHECK_MS.unsettled }
    return reports.some(({ machine }) => machine.status?.isolation) ? { requeueAfterMs: RECHECK_MS.recorded } : DONE
  }
  const controller = createController({ name: 'network-isolation', reconcile, log, clock })
  const changes = distinctChanges(machines, plannedFields)
  const trigger = createTrigger('network-isolation trigger', [changes], () => controller.enqueue(ROUND))
  return group('network-isolation', [controller, trigger])
}

function plannedFields(machine: Readonly<Machine>): unknown {
  const { metadata, status } = machine
  return [
    readConnectivity(machine),
    isIsolated(machine),
    findCondition(status?.conditions, 'Ready')?.status,
    findDiskFailure(machine)?.reason,
    status?.peerLinks,
    status?.isolation,
    metadata.annotations?.[REPAIRED_ANNOTATION],
  ]
}

/**
 * Measures the age of each report on this process's clock, because the machines' clocks may be wrong. A new leader
 * starts from the timestamps of the conditions, so that it can judge the failure of its predecessor's machine at once.
 */
function createObserver(clock: Clock): (machines: readonly Readonly<Machine>[]) => ConnectivityReport[] {
  let transitions = new Map<string, { readonly connectivity: Connectivity; readonly atMs: number }>()
  return (machines) => {
    const nowMs = clock.monotonicMs()
    const previous = transitions
    transitions = new Map()
    return machines.map((machine) => {
      const connectivity = readConnectivity(machine)
      const last = previous.get(machine.metadata.name)
      const initialAgeMs = last || connectivity === 'disconnected' ? 0 : readAgeMs(machine, clock.now())
      const atMs = last?.connectivity === connectivity ? last.atMs : nowMs - initialAgeMs
      transitions.set(machine.metadata.name, { connectivity, atMs })
      return { machine, connectivity, ageMs: nowMs - atMs }
    })
  }
}

function readAgeMs({ status }: Readonly<Machine>, now: Date): number {
  const conditions = (status?.conditions ?? []).filter(({ type }) => type === 'Ready' || type === NETWORK_READY)
  const changedAtMs = Math.max(0, ...conditions.map(({ lastTransitionTime }) => Date.parse(lastTransitionTime) || 0))
  return Math.max(0, now.getTime() - changedAtMs)
}

async function apply(options: NetworkIsolationOptions, action: Action, signal: AbortSignal): Promise<void> {
  const { client, events, log, clock = systemClock } = options
  const { machine, isolation } = action
  const { name, resourceVersion } = machine.metadata
  const stored = machine.status?.conditions
  const conditions = needsCondition(isolation)
    ? setCondition(stored, ISOLATED, clock.now())
    : stored?.filter(({ type }) => type !== NETWORK_UNAVAILABLE)
  const body = { metadata: { resourceVersion }, status: { conditions, isolation: toMergePatch(isolation) } }
  await client.patch(Machine, name, { type: 'merge', subresource: 'status', body, signal })
  const event = buildEvent(action)
  if (event) events.record(machine, event)
  log.info({ do: action.do, machine: name, isolation }, 'action applied')
}

function toMergePatch(isolation: Isolation | undefined): object | null {
  return isolation ? { ...isolation, until: isolation.until ?? null, bootID: isolation.bootID ?? null } : null
}

function buildEvent({ do: verb, machine, isolation }: Action): EventDetails | undefined {
  const isNetwork = (isolation ?? machine.status?.isolation)?.reason === 'PodNetwork'
  const restored = 'it gets pods and Service traffic again'
  if (verb === 'restore')
    return { type: 'Normal', reason: isNetwork ? 'NetworkRestored' : 'Restored', message: restored }
  if (verb === 'fail-open')
    return {
      type: 'Warning',
      reason: 'IsolationSuspended',
      message: `${restored}, because no other machine is healthy`,
    }
  if (verb !== 'isolate') return undefined
  if (isNetwork) return { type: 'Warning', reason: NETWORK_UNAVAILABLE, message: ISOLATED.message }
  const message = `it gets no Service traffic that other machines can serve, because ${isolation?.message}`
  return { type: 'Warning', reason: 'Isolated', message }
}
