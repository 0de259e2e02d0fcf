/** Explains why proxies cannot connect to the ready endpoints of a Service. Pure. */

import { ADMIT_PROXIES } from '../../../crds/keys/ingress.ts'
import type { Pod, Service } from '../../../crds/kubernetes/index.ts'
import type { FailedBackend } from '../../../crds/machine/failed-backends.ts'
import { type Policy, selectIngressPolicies, toTargetPort } from '../../../lib/domain/diagnosis/network-policy.ts'
import { blocksMachine, describeSources } from '../../../lib/domain/diagnosis/policy-sources.ts'
import type { ReadyEndpoint } from '../../../lib/domain/diagnosis/report.ts'
import type { Ingress } from '../../../lib/domain/ingress/class.ts'
import { isProxyPolicy, proxyPolicyName } from '../../../lib/domain/network/namespace-isolation.ts'
import { servingPorts } from '../../../lib/domain/workloads/pod-state.ts'
import { abbreviateList } from '../../../lib/util/text.ts'

/** One machine's report about one endpoint. */
export interface ProxyFailure extends FailedBackend {
  readonly proxy: string
  /** From which the proxy connects to pods. Undefined if they are unknown. */
  readonly proxyAddresses: readonly string[] | undefined
  readonly endpoint: ReadyEndpoint
  /** Undefined if the endpoint is not a pod, or the caller may not read it. */
  readonly pod: Readonly<Pod> | undefined
}

export interface FailureContext {
  readonly service: Readonly<Service>
  readonly policies: readonly Readonly<Policy>[]
  /** The Ingress that is being explained, if any. */
  readonly ingress?: Ingress | undefined
}

export interface ProxyFinding {
  readonly reason: 'BlockedByPolicy' | 'BackendRefused' | 'BackendUnreachable'
  readonly description: string
  readonly next: string
  /** No proxy reaches any endpoint of the port. */
  readonly isTotal: boolean
}

const MAX_NAMED = 3

export function classifyFailure(failure: ProxyFailure, { policies }: FailureContext): ProxyFinding['reason'] {
  const { pod, endpoint, proxy, proxyAddresses, answer } = failure
  // A policy restricts neither a pod's own machine nor a `hostNetwork` pod.
  if (pod && !pod.spec.hostNetwork && endpoint.machine !== proxy) {
    const selecting = selectIngressPolicies(policies, pod.metadata.labels ?? {})
    if (blocksMachine(selecting, toTargetPort(endpoint, pod), proxyAddresses)) return 'BlockedByPolicy'
  }
  return answer === 'refused' ? 'BackendRefused' : 'BackendUnreachable'
}

/** `failures` is not empty, and they have the same reason. */
export function explainFailures(
  failures: readonly ProxyFailure[],
  context: FailureContext,
): Omit<ProxyFinding, 'isTotal'> {
  const first = failures[0] as ProxyFailure
  const reason = classifyFailure(first, context)
  const proxies = [...new Set(failures.map(({ proxy }) => proxy))].sort()
  const targets = [...new Set(failures.map(({ endpoint }) => endpoint.target))].sort()
  const subject = `the ${proxies.length === 1 ? 'proxy' : 'proxies'} on ${abbreviateList(proxies, MAX_NAMED)}`
  const fact = `${subject} cannot connect to port ${first.port} of ${abbreviateList(targets, MAX_NAMED)}`
  const explain = { BlockedByPolicy: explainPolicy, BackendRefused: explainRefusal, BackendUnreachable: explainSilence }
  const [cause, next] = explain[reason](first, context)
  return { reason, description: `${fact}: ${cause}`, next }
}

type CauseAndStep = readonly [cause: string, next: string]

function explainPolicy({ pod, endpoint }: ProxyFailure, { service, policies, ingress }: FailureContext): CauseAndStep {
  const { namespace } = service.metadata
  const selecting = selectIngressPolicies(policies, pod?.metadata.labels ?? {})
  const cause = (pod && describeSources(selecting, toTargetPort(endpoint, pod))) ?? 'a NetworkPolicy blocks it'
  const isolating = selecting.filter((policy) => !isProxyPolicy(policy))
  const canAdmit = selectIngressPolicies(isolating, service.spec.selector ?? {}).length > 0
  if (!canAdmit) {
    const edit = `kubectl edit networkpolicy ${isolating[0]?.metadata.name} -n ${namespace}`
    return [cause, `add a rule for port ${endpoint.port} without "from" to spec.ingress: ${edit}`]
  }
  if (ingress?.metadata.annotations?.[ADMIT_PROXIES] === 'true') {
    const policy = `NetworkPolicy ${proxyPolicyName(service.metadata.name)}`
    return [cause, `check that the controllers are running, and that no quota or policy of that name blocks ${policy}`]
  }
  const annotate = `kubectl annotate ingress ${ingress?.metadata.name ?? 'NAME'} -n ${namespace}`
  return [cause, `admit the proxies: ${annotate} --overwrite ${ADMIT_PROXIES}=true`]
}

function explainRefusal({ pod, port }: ProxyFailure, { service: { metadata } }: FailureContext): CauseAndStep {
  const declared = pod ? servingPorts(pod).map(({ containerPort }) => containerPort) : []
  const isUndeclared = declared.length > 0 && !declared.includes(port)
  const cause = `the connection is refused${isUndeclared ? `; the pod declares ${declared.join(', ')}` : ''}`
  const edit = `kubectl edit service ${metadata.name} -n ${metadata.namespace}`
  return [cause, `have the program listen on 0.0.0.0:${port}, not only on localhost, or correct targetPort: ${edit}`]
}

function explainSilence({ proxy, endpoint }: ProxyFailure): CauseAndStep {
  const path = `between ${proxy} and ${endpoint.machine ?? endpoint.address}`
  return [
    'there is no response',
    `check the network and the firewalls ${path}, and that the program accepts connections`,
  ]
}
