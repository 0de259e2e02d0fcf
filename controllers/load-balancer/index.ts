/** The load-balancer controller sets `status.loadBalancer` of Services from the Machines. Its writes are idempotent. */
import type { Logger } from 'pino'
import { Service } from '../../crds/kubernetes/index.ts'
import type { Machine } from '../../crds/machine/machine.ts'
import { forEachConcurrently } from '../../lib/async/concurrently.ts'
import { writeUnlessChanged } from '../../lib/client/api-error.ts'
import type { ApiWriter } from '../../lib/client/client.ts'
import { distinctChanges, type Informer } from '../../lib/client/informer.ts'
import { createController, createTrigger, DONE, type Reconcile } from '../../lib/controller/controller.ts'
import { group, type Runnable } from '../../lib/controller/runnable.ts'
import { addressOf, plan } from './plan.ts'

export interface LoadBalancerOptions {
  readonly client: Pick<ApiWriter, 'patch'>
  readonly services: Pick<Informer<Service>, 'get' | 'inGroup' | 'subscribe'>
  readonly machines: Pick<Informer<Machine>, 'get' | 'list' | 'subscribe'>
  readonly log: Logger
}

const ROUND = 'all load balancers'
const AT_ONCE = 16

const typeOf = ({ spec }: Readonly<Service>) => spec.type

export function createLoadBalancers({ client, services, machines, log }: LoadBalancerOptions): Runnable {
  const reconcile: Reconcile = async (_, { signal }) => {
    const balanced = services.inGroup(typeOf, 'LoadBalancer')
    if (balanced.length === 0) return DONE
    await forEachConcurrently(plan(balanced, machines.list()), AT_ONCE, async ({ service, status }) => {
      const { name, namespace = '', resourceVersion } = service.metadata
      // In a merge patch, null removes the previous value.
      const body = {
        metadata: { resourceVersion },
        status: { loadBalancer: { ingress: null, ...status.loadBalancer } },
      }
      const call = { namespace, type: 'merge', subresource: 'status', body, signal } as const
      await writeUnlessChanged(async () => void (await client.patch(Service, name, call)))
    })
    return DONE
  }
  const controller = createController({ name: 'load-balancer', reconcile, log })
  const isBalanced = (key: string) => services.get(key)?.spec.type === 'LoadBalancer'
  const sources = [{ subscribe: services.subscribe, isRelevant: isBalanced }, distinctChanges(machines, addressOf)]
  const trigger = createTrigger('load-balancer trigger', sources, () => controller.enqueue(ROUND))
  return group('load-balancer', [controller, trigger])
}
