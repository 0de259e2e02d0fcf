/**
 * The namespace-isolation controller excludes the pods of Compose projects from the policy that `flotilla set
 * isolation` of version 0.4.0 writes. A migration would not suffice, because that CLI may still be in use.
 */

import { ISOLATION_LABEL } from '../../crds/keys/network.ts'
import { NetworkPolicy } from '../../crds/kubernetes/index.ts'
import { writeUnlessChanged } from '../../lib/client/api-error.ts'
import type { ApiReader, ApiWriter } from '../../lib/client/client.ts'
import { createInformer } from '../../lib/client/informer.ts'
import { type ControllerDeps, createController, DONE, type Reconcile } from '../../lib/controller/controller.ts'
import { group, type Runnable } from '../../lib/controller/runnable.ts'
import { NON_COMPOSE_PODS, SAME_NAMESPACE_POLICY } from '../../lib/domain/network/namespace-isolation.ts'
import { fieldEquals } from '../../lib/http/query.ts'
import { systemClock } from '../../lib/time/clock.ts'

export interface NamespaceIsolationOptions extends ControllerDeps {
  readonly client: ApiReader & Pick<ApiWriter, 'patch'>
}

export function createNamespaceIsolation({ client, log, clock = systemClock }: NamespaceIsolationOptions): Runnable {
  const fieldSelector = fieldEquals('metadata.name', SAME_NAMESPACE_POLICY)
  const policies = createInformer({ client, kind: NetworkPolicy, fieldSelector, log })
  const reconcile: Reconcile = async ({ name: key }, { signal }) => {
    const policy = policies.get(key)
    if (!policy?.metadata.labels?.[ISOLATION_LABEL] || !selectsAllPods(policy)) return DONE
    const { name, namespace = '', resourceVersion } = policy.metadata
    const body = { metadata: { resourceVersion }, spec: { podSelector: NON_COMPOSE_PODS } }
    await writeUnlessChanged(async () => {
      await client.patch(NetworkPolicy, name, { namespace, type: 'merge', body, signal })
    })
    return DONE
  }
  const controller = createController({ name: 'namespace-isolation', reconcile, log, clock })
  policies.subscribe((key) => controller.enqueue(key))
  return group('namespace-isolation', [controller, policies])
}

function selectsAllPods({ spec }: Readonly<NetworkPolicy>): boolean {
  return Object.keys(spec?.podSelector ?? {}).length === 0
}
