/** `flotilla set isolation`. */

import type { NetworkPolicy, Service } from '../../../crds/index.ts'
import { ISOLATION_LABEL } from '../../../crds/keys/network.ts'
import { selectsComposePods } from '../../../crds/kubernetes/compose-labels.ts'
import { INGRESSES, NAMESPACES, NETWORK_POLICIES, type ObjectOfType, SERVICES } from '../../../lib/client/resources.ts'
import { listServiceBackends } from '../../../lib/domain/ingress/backends.ts'
import {
  isProxyPolicy,
  isUserPolicy,
  NON_COMPOSE_PODS,
  SAME_NAMESPACE_POLICY,
} from '../../../lib/domain/network/namespace-isolation.ts'
import {
  createObject,
  type Draft,
  deleteObject,
  listObjects,
  patchObject,
  readObject,
} from '../../../lib/domain/operations/client/objects.ts'
import { requirePermissions } from '../../../lib/domain/operations/client/permissions.ts'
import { ENFORCE_LABEL } from '../../../lib/domain/workloads/pod-security.ts'
import type { Session } from '../client/session.ts'

type PolicySpec = NonNullable<Draft<NetworkPolicy>['spec']>

export async function isolateNamespace(session: Session, name: string): Promise<void> {
  const { api, out, signal } = session
  const policies = { group: NETWORK_POLICIES.group, resource: NETWORK_POLICIES.plural, namespace: name }
  await requirePermissions(session, [
    { verb: 'patch', resource: NAMESPACES.plural, name, namespace: name },
    ...['list', 'create', 'patch', 'delete'].map((verb) => ({ ...policies, verb })),
    ...[SERVICES, INGRESSES].map(({ group, plural }) => ({ verb: 'list', group, resource: plural, namespace: name })),
  ])
  const { metadata } = await readObject(api, NAMESPACES, name, { signal })
  const level = metadata.labels?.[ENFORCE_LABEL] === 'restricted' ? 'restricted' : 'baseline'
  await patchObject(api, NAMESPACES, name, { body: { metadata: { labels: { [ENFORCE_LABEL]: level } } }, signal })
  await out.line(`namespace/${name} enforces the ${level} Pod Security Standard for new pods`)
  await applyPolicies(session, name)
}

async function applyPolicies({ api, out, signal }: Session, namespace: string): Promise<void> {
  const scope = { namespace, signal }
  const { items: policies } = await listObjects(api, NETWORK_POLICIES, scope)
  // Policies add up, so ours would allow traffic that the user's deny.
  if (policies.some(isUserPolicy))
    return await out.line(`namespace/${namespace} has NetworkPolicies of its own, so none was added or changed`)

  const { items: services } = await listObjects(api, SERVICES, scope)
  const { items: ingresses } = await listObjects(api, INGRESSES, scope)
  const planned = planPolicies(services, ingresses)
  const existing = policies.filter((policy) => policy.metadata.labels?.[ISOLATION_LABEL] && !isProxyPolicy(policy))
  const existingNames = existing.map(({ metadata }) => metadata.name)
  for (const [name, spec] of planned) {
    if (existingNames.includes(name))
      await patchObject(api, NETWORK_POLICIES, name, {
        ...scope,
        type: 'json',
        body: [{ op: 'add', path: '/spec', value: spec }],
      })
    else
      await createObject(
        api,
        NETWORK_POLICIES,
        { metadata: { name, namespace, labels: { [ISOLATION_LABEL]: 'true' } }, spec },
        scope,
      )
    await out.line(`networkpolicy/${namespace}/${name} applied`)
  }
  for (const name of existingNames.filter((each) => !planned.has(each))) {
    await deleteObject(api, NETWORK_POLICIES, name, scope)
    await out.line(`networkpolicy/${namespace}/${name} deleted`)
  }
  out.note('other namespaces reach only the published ports; run this command again after you publish a Service')
}

/** By name. The published ports come first, so that they are never closed. */
function planPolicies(
  services: readonly Service[],
  ingresses: readonly ObjectOfType<typeof INGRESSES>[],
): Map<string, PolicySpec> {
  const backends = ingresses.flatMap(listServiceBackends)
  const policies = new Map<string, PolicySpec>()
  for (const { metadata, spec } of services) {
    const { selector = {}, type, externalIPs = [] } = spec
    const isExternal = type === 'NodePort' || type === 'LoadBalancer' || externalIPs.length > 0
    const routed = backends.flatMap(({ name, port }) => (name === metadata.name ? port : []))
    const published = (spec.ports ?? []).filter(
      ({ port, name = '' }) => isExternal || routed.includes(port) || routed.includes(name),
    )
    if (published.length === 0 || Object.keys(selector).length === 0 || selectsComposePods(selector)) continue
    const ports = published.map(({ protocol, port, targetPort }) => ({ protocol, port: targetPort ?? port }))
    policies.set(`published-${metadata.name}`, { podSelector: { matchLabels: selector }, ingress: [{ ports }] })
  }
  return policies.set(SAME_NAMESPACE_POLICY, {
    podSelector: NON_COMPOSE_PODS,
    ingress: [{ from: [{ podSelector: {} }] }],
  })
}
