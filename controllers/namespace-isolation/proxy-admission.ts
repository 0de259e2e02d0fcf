/**
 * The proxy-admission controller maintains a NetworkPolicy for each isolated Service behind an Ingress that asks for
 * one. The policy follows the machines, and is deleted with the last such route or with the isolation.
 */
import { isDeepStrictEqual } from 'node:util'
import { ISOLATION_LABEL } from '../../crds/keys/network.ts'
import type { ApiObject } from '../../crds/kind/kind.ts'
import { NetworkPolicy, type Service } from '../../crds/kubernetes/index.ts'
import type { Machine } from '../../crds/machine/machine.ts'
import { parseAddress } from '../../crds/subnet/ipv4-range.ts'
import { Subnet } from '../../crds/subnet/subnet.ts'
import { ignoreApiError } from '../../lib/client/api-error.ts'
import type { ApiReader, ApiWriter } from '../../lib/client/client.ts'
import { createInformer, distinctChanges, type Informer } from '../../lib/client/informer.ts'
import {
  type ControllerDeps,
  createController,
  createTrigger,
  DONE,
  type Reconcile,
} from '../../lib/controller/controller.ts'
import { group, type Runnable } from '../../lib/controller/runnable.ts'
import type { Ingress, IngressClass } from '../../lib/domain/ingress/class.ts'
import { isExcluded } from '../../lib/domain/ingress/machines.ts'
import { machineAddresses } from '../../lib/domain/network/host-addresses.ts'
import { isProxyPolicy, PROXY_POLICY } from '../../lib/domain/network/namespace-isolation.ts'
import { withWatches } from '../workloads/shared/controller.ts'
import { watch } from '../workloads/shared/dependents.ts'
import { admitsProxies, type PolicySpec, planProxyPolicies } from './proxy-policies.ts'

export interface ProxyAdmissionOptions extends Pick<ControllerDeps, 'log'> {
  readonly client: ApiReader & Pick<ApiWriter, 'create' | 'patch' | 'delete'>
  readonly ingresses: Pick<Informer<Ingress>, 'list' | 'inGroup' | 'subscribe'>
  readonly ingressClasses: Pick<Informer<IngressClass>, 'list' | 'subscribe'>
  readonly services: Pick<Informer<Service>, 'inGroup' | 'subscribe'>
  readonly machines: Pick<Informer<Machine>, 'get' | 'subscribe'>
}

const namespaceOf = ({ metadata }: Pick<ApiObject, 'metadata'>): string => metadata.namespace ?? ''
const admittingNamespace = (ingress: Ingress) => (admitsProxies(ingress) ? namespaceOf(ingress) : undefined)
const openedNamespace = (policy: Readonly<NetworkPolicy>) => (isProxyPolicy(policy) ? namespaceOf(policy) : undefined)

export function createProxyAdmission(options: ProxyAdmissionOptions): Runnable {
  const { client, ingresses, ingressClasses, services, machines, log } = options
  const policies = createInformer({ client, kind: NetworkPolicy, log })
  const subnets = createInformer({ client, kind: Subnet, log })
  const listProxyAddresses = (): string[] =>
    [...machineAddresses(subnets.list())].flatMap(([name, addresses]) => {
      const machine = machines.get(name)
      return machine && isExcluded(machine) ? [] : addresses.filter((address) => parseAddress(address) !== undefined)
    })
  const reconcile: Reconcile = async ({ name: namespace }, { signal }) => {
    const admitting = ingresses.inGroup(admittingNamespace, namespace)
    if (admitting.length === 0 && policies.inGroup(openedNamespace, namespace).length === 0) return DONE
    const existing = policies.inGroup(namespaceOf, namespace)
    if (existing.length === 0) return DONE
    const planned = planProxyPolicies({
      ingresses: admitting,
      classes: ingressClasses.list(),
      services: services.inGroup(namespaceOf, namespace),
      policies: existing,
      proxyAddresses: listProxyAddresses(),
    })
    await applyPolicies(client, existing, planned, { namespace, signal })
    return DONE
  }
  const controller = createController({ name: 'proxy-admission', reconcile, log })
  const enqueueAll = (): void => {
    const concerned = [...ingresses.list().filter(admitsProxies), ...policies.list().filter(isProxyPolicy)]
    for (const namespace of new Set(concerned.map(namespaceOf))) controller.enqueue(namespace)
  }
  const addresses = [distinctChanges(subnets, ({ spec }) => spec), distinctChanges(machines, isExcluded)]
  const namespaced = [policies, ingresses, services].map((source: Pick<Informer<ApiObject>, 'subscribe'>) =>
    watch(source, (key) => [key.slice(0, key.indexOf('/'))]),
  )
  return group('proxy-admission', [
    policies,
    subnets,
    withWatches(controller, namespaced, () => []),
    createTrigger('proxy-admission trigger', [ingressClasses, ...addresses], enqueueAll),
  ])
}

/** A conflict means that the cache is behind, and its update starts another reconcile. */
async function applyPolicies(
  client: ProxyAdmissionOptions['client'],
  existing: readonly Readonly<NetworkPolicy>[],
  planned: ReadonlyMap<string, PolicySpec>,
  scope: { readonly namespace: string; readonly signal: AbortSignal },
): Promise<void> {
  const ignoreOutdated = ignoreApiError(404, 409)
  for (const { metadata } of existing.filter(isProxyPolicy))
    if (!planned.has(metadata.name)) await client.delete(NetworkPolicy, metadata.name, scope).catch(ignoreOutdated)
  for (const [name, spec] of planned) {
    const current = existing.find(({ metadata }) => metadata.name === name)
    if (current === undefined) {
      const metadata = { name, labels: { [ISOLATION_LABEL]: PROXY_POLICY } }
      await client.create(NetworkPolicy, { metadata, spec }, scope).catch(ignoreOutdated)
    } else if (isProxyPolicy(current) && !isDeepStrictEqual(current.spec, spec)) {
      const body = [{ op: 'add', path: '/spec', value: spec }]
      await client.patch(NetworkPolicy, name, { ...scope, type: 'json', body }).catch(ignoreOutdated)
    }
  }
}
