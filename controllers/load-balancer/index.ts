/**
 * The load-balancer controller sets the addresses of LoadBalancer Services from the Machines, and reports ports that
 * are taken. Its writes are idempotent.
 */
import { Service } from '../../crds/kubernetes/index.ts'
import type { Machine } from '../../crds/machine/machine.ts'
import { forEachConcurrently } from '../../lib/async/concurrently.ts'
import { writeUnlessChanged } from '../../lib/client/api-error.ts'
import type { ApiWriter } from '../../lib/client/client.ts'
import { distinctChanges, filterSubscription, type Informer, keyOf } from '../../lib/client/informer.ts'
import {
  type ControllerDeps,
  createController,
  createTrigger,
  DONE,
  type Reconcile,
} from '../../lib/controller/controller.ts'
import { group, type Runnable } from '../../lib/controller/runnable.ts'
import { findPortsError, PORT_IN_USE } from '../../lib/domain/network/load-balancer.ts'
import { systemClock } from '../../lib/time/clock.ts'
import { runsIngressProxy } from './conflicts.ts'
import { addressOf, buildConditions, canForward, plan, type StatusUpdate } from './plan.ts'

export interface LoadBalancerOptions extends ControllerDeps {
  readonly client: Pick<ApiWriter, 'patch'>
  readonly services: Pick<Informer<Service>, 'get' | 'inGroup' | 'subscribe'>
  readonly machines: Pick<Informer<Machine>, 'get' | 'list' | 'subscribe'>
}

const ROUND = 'all load balancers'
const AT_ONCE = 16
/** A Service's first addresses wait this long for the agents to open its ports, or to report that they are taken. */
const REPORT_WAIT_MS = 1_000
const RELEVANT = 'relevant to load balancers'

export function createLoadBalancers(options: LoadBalancerOptions): Runnable {
  const { services, machines, log, clock = systemClock } = options
  /** When each waiting Service gets its addresses. */
  let dueTimes = new Map<string, number>()
  const reconcile: Reconcile = async (_, { signal }) => {
    const nowMs = clock.monotonicMs()
    const updates = plan(services.inGroup(groupByRelevance, RELEVANT), machines.list())
    const waiting = updates.filter(addsFirstAddress).map(({ service }) => keyOf(service))
    dueTimes = new Map(waiting.map((key) => [key, dueTimes.get(key) ?? nowMs + REPORT_WAIT_MS]))
    const due = updates.filter(({ service }) => (dueTimes.get(keyOf(service)) ?? nowMs) <= nowMs)
    await forEachConcurrently(due, AT_ONCE, async (update) => {
      await writeUnlessChanged(() => writeStatus(options, update, signal))
    })
    return due.length < updates.length ? { requeueAfterMs: REPORT_WAIT_MS / 4 } : DONE
  }
  const controller = createController({ name: 'load-balancer', reconcile, log, clock })
  const sources = [filterSubscription(services, isRelevant), distinctChanges(machines, readPlannedFields)]
  const trigger = createTrigger('load-balancer trigger', sources, () => controller.enqueue(ROUND))
  return group('load-balancer', [controller, trigger])
}

/** Whether the Service may hold a port of the machines, or has a condition to remove. */
function isRelevant(service: Readonly<Service>): boolean {
  const { type, externalIPs = [] } = service.spec
  return (
    type === 'LoadBalancer' || type === 'NodePort' || externalIPs.length > 0 || findPortsError(service) !== undefined
  )
}

function groupByRelevance(service: Readonly<Service>): string | undefined {
  return isRelevant(service) ? RELEVANT : undefined
}

function readPlannedFields(machine: Readonly<Machine>): unknown {
  return [addressOf(machine), canForward(machine), runsIngressProxy(machine), machine.status?.portConflicts]
}

function addsFirstAddress({ service, ingress }: StatusUpdate): boolean {
  return ingress.length > 0 && !service.status?.loadBalancer?.ingress?.length
}

async function writeStatus(options: LoadBalancerOptions, update: StatusUpdate, signal: AbortSignal): Promise<void> {
  const { client, events, clock = systemClock } = options
  const { service, ingress, portsError } = update
  const { name, namespace = '', resourceVersion } = service.metadata
  const conditions = buildConditions(update, clock.now())
  // In a merge patch, null removes the previous value.
  const status = {
    loadBalancer: { ingress: ingress.length > 0 ? ingress : null },
    conditions: conditions.length > 0 ? conditions : null,
  }
  const body = { metadata: { resourceVersion }, status }
  await client.patch(Service, name, { namespace, type: 'merge', subresource: 'status', body, signal })

  if (portsError === findPortsError(service)?.message) return
  if (portsError) events.record(service, { type: 'Warning', reason: PORT_IN_USE, message: portsError })
  else if (ingress.length > 0)
    events.record(service, { type: 'Normal', reason: 'PortsAvailable', message: 'its ports are no longer in use' })
}
