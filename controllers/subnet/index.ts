/**
 * The subnet controller creates the pod network when the first Pod or Service needs it, maintains the status of
 * Subnets, completes a pending switch to WireGuard, and deletes expired leases (Flotilla's own API server also does
 * that). Concurrent instances are safe, because every write is conditional on the version that it was decided on.
 */

import type { Logger } from 'pino'
import { PENDING_SWITCH_ANNOTATION } from '../../crds/keys/network.ts'
import { Namespace, type Pod, type Service } from '../../crds/kubernetes/index.ts'
import type { Machine } from '../../crds/machine/machine.ts'
import { publishedServiceRange } from '../../crds/subnet/service-range.ts'
import { Subnet } from '../../crds/subnet/subnet.ts'
import { forEachConcurrently } from '../../lib/async/concurrently.ts'
import { writeUnlessChanged } from '../../lib/client/api-error.ts'
import type { ApiReader, ApiWriter } from '../../lib/client/client.ts'
import { createInformer, distinctChanges, filterSubscription, type Informer } from '../../lib/client/informer.ts'
import { findCondition } from '../../lib/controller/conditions.ts'
import { createController, createTrigger, DONE, type Reconcile } from '../../lib/controller/controller.ts'
import { group, type Runnable } from '../../lib/controller/runnable.ts'
import { hasSecureDefaults, SETTINGS_NAMESPACE } from '../../lib/domain/access/fleet-settings.ts'
import { NETWORK_READY } from '../../lib/domain/machines/network-isolation.ts'
import { isMachineReady } from '../../lib/domain/machines/state.ts'
import { ROOT_NAME } from '../../lib/domain/network/root-subnet.ts'
import { type Clock, systemClock } from '../../lib/time/clock.ts'
import { type Action, canExpire, machineStateOf, plan } from './plan.ts'

export interface SubnetOptions {
  readonly client: ApiReader & Pick<ApiWriter, 'create' | 'delete' | 'patch'>
  readonly machines: Pick<Informer<Machine>, 'get' | 'list' | 'subscribe'>
  readonly pods: Pick<Informer<Pod>, 'get' | 'list' | 'subscribe'>
  readonly services: Pick<Informer<Service>, 'get' | 'list' | 'subscribe'>
  readonly log: Logger
  readonly clock?: Clock
}

const ROUND = 'all subnets'
const WRITES_AT_ONCE = 16
/** Resync interval, needed only to expire leases. */
const RESYNC_MS = 60_000

/** Must be started by the leader. Its informer runs only while it does. */
export function createSubnets(options: SubnetOptions): Runnable {
  const { client, machines, pods, services, log, clock = systemClock } = options
  const subnets = createInformer({ client, kind: Subnet, log })
  const hasRoot = () => subnets.groups(parentOf).has('')
  const reconcile: Reconcile = async (_, context) => {
    const isNeeded = hasRoot() || pods.list().some(needsAddress) || services.list().some(hasSelector)
    const serviceRange = publishedServiceRange(services.get('default/kubernetes'))?.range
    const actions = plan({
      subnets: subnets.list(),
      machines: machines.list(),
      isNeeded,
      serviceRange,
      now: clock.now(),
    })
    await forEachConcurrently(actions, WRITES_AT_ONCE, async (action) => {
      const done = await writeUnlessChanged(() => perform(client, action, context.signal))
      if (done) context.log.info({ do: action.do, subnet: nameOf(action), reason: action.reason }, 'action applied')
    })
    return subnets.list().some(canExpire) ? { requeueAfterMs: RESYNC_MS } : DONE
  }
  const controller = createController({ name: 'subnet', reconcile, log, clock })
  const sources = [
    subnets,
    distinctChanges(machines, networkFields),
    filterSubscription(pods, (pod) => !hasRoot() && needsAddress(pod)),
    filterSubscription(services, (service) => !hasRoot() && hasSelector(service)),
  ]
  const trigger = createTrigger('subnet trigger', sources, () => controller.enqueue(ROUND))
  return group('subnet', [subnets, controller, trigger])
}

const parentOf = ({ spec }: Readonly<Subnet>) => spec.parent ?? ''

function networkFields({ status }: Readonly<Machine>): unknown {
  return [
    status?.networks,
    findCondition(status?.conditions, NETWORK_READY),
    isMachineReady({ status }),
    machineStateOf({ status }),
  ]
}

function needsAddress({ spec, status }: Readonly<Pod>): boolean {
  return !spec?.hostNetwork && status?.phase !== 'Succeeded' && status?.phase !== 'Failed'
}

/** The pods and units behind a Service are reached at pod network addresses. */
function hasSelector({ spec }: Readonly<Service>): boolean {
  return spec.type !== 'ExternalName' && Object.keys(spec.selector ?? {}).length > 0
}

function nameOf(action: Action): string {
  return action.do === 'create' ? ROOT_NAME : action.subnet.metadata.name
}

async function perform(client: SubnetOptions['client'], action: Action, signal: AbortSignal): Promise<void> {
  if (action.do === 'create') {
    const isSecure = hasSecureDefaults(await client.get(Namespace, SETTINGS_NAMESPACE, { signal }))
    const spec = { cidr: action.cidr, backend: { type: isSecure ? 'wireguard' : 'vxlan' } } as const
    await client.create(Subnet, { metadata: { name: ROOT_NAME }, spec }, { signal })
    return
  }
  const { name, uid, resourceVersion } = action.subnet.metadata
  if (action.do === 'expire') {
    const incarnation = { ...(uid && { uid }), ...(resourceVersion && { resourceVersion }) }
    return client.delete(Subnet, name, { ...incarnation, signal })
  }
  if (action.do === 'switch') {
    const body = { metadata: { resourceVersion, annotations: { [PENDING_SWITCH_ANNOTATION]: null } } }
    return void (await client.patch(Subnet, name, { type: 'merge', body, signal }))
  }
  if (action.do === 'revoke') {
    const body = { metadata: { resourceVersion }, spec: { wireguard: null } }
    return void (await client.patch(Subnet, name, { type: 'merge', body, signal }))
  }
  const fields = Object.entries(action.status).map(([field, value]) => [field, value ?? null])
  const body = { metadata: { resourceVersion }, status: Object.fromEntries(fields) }
  await client.patch(Subnet, name, { type: 'merge', subresource: 'status', body, signal })
}
