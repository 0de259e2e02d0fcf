/** Explains a Service without a selector, whose endpoints a user or an application writes. */
import type { EndpointSlice, Service } from '../../../crds/kubernetes/index.ts'
import type { Explanation } from '../../../lib/domain/diagnosis/report.ts'

export interface BrokenEndpoint {
  readonly address: string
  /** Completes a sentence that starts with the address. */
  readonly fault: string
  readonly next?: string
}

export interface ManualEndpoints {
  readonly service: Readonly<Service>
  readonly slices: readonly Readonly<EndpointSlice>[]
  readonly broken?: readonly BrokenEndpoint[]
}

export const NO_ENDPOINTS = { verdict: 'has no working endpoints', tone: 'bad' } as const
const MAX_SHOWN = 8

export function explainManualEndpoints(
  { service, slices, broken = [] }: ManualEndpoints,
  networkProblems: readonly string[],
): Explanation {
  const routed = slices.filter(({ ports }) => ports?.length || !service.spec.ports?.length)
  const ready = routed
    .flatMap(({ endpoints }) => endpoints ?? [])
    .filter(({ conditions }) => conditions?.ready !== false)
  if (ready.length === 0) return explainAbsence(service)
  const brokenAddresses = new Set(broken.map(({ address }) => address))
  const working = ready.filter(({ addresses: [address = ''] }) => !brokenAddresses.has(address)).length
  const shown = broken.slice(0, MAX_SHOWN)
  const because = [
    ...shown.map(({ address, fault }) => `its endpoint ${address} ${fault}`),
    'it has no selector; its endpoints are managed manually or by an application',
    ...networkProblems,
  ]
  if (working === ready.length)
    return { verdict: `routes to ${working} endpoint${working === 1 ? '' : 's'}`, tone: 'good', because, next: [] }
  const { name, namespace } = service.metadata
  const next = [...new Set(shown.map((each) => each.next ?? `kubectl describe service ${name} -n ${namespace}`))]
  if (working === 0) return { ...NO_ENDPOINTS, because, next }
  return { verdict: `routes to ${working} of ${ready.length} endpoints`, tone: 'warn', because, next }
}

function explainAbsence({ metadata: { name, namespace = 'default' }, spec }: Readonly<Service>): Explanation {
  const because = ['it has no selector and no manually created endpoints']
  // Patroni creates such a Service to keep the Endpoints that store its configuration.
  if (spec.clusterIP === 'None' && !spec.ports?.length)
    return { verdict: 'only reserves its name', tone: 'good', because, next: [] }
  const next = [`set spec.selector, or create Endpoints named ${name} in the namespace ${namespace}`]
  return { ...NO_ENDPOINTS, because, next }
}
