/** Detail view of a Service. */
import type { EndpointSlice, Pod, Service as ServiceObject } from '../../../../crds/kubernetes/index.ts'
import type { Machine } from '../../../../crds/machine/machine.ts'
import type { Unit } from '../../../../crds/unit/unit.ts'
import { type Policy, policiesOn } from '../../../cli/why/why-policy.ts'
import { endpointsIn, explainService, type ReadyEndpoint } from '../../../cli/why/why-service.ts'
import { EditLink } from '../components/edit-link.tsx'
import { Events } from '../components/events.tsx'
import { Explanation } from '../components/explanation.tsx'
import { Empty } from '../components/indicators.tsx'
import { Title } from '../components/shell.tsx'
import { useObject, useObjects } from '../data/objects.ts'
import { useThrottled } from '../data/throttle.ts'
import { hrefOf } from '../router.ts'

interface ServiceProps {
  readonly namespace: string
  readonly name: string
}

export function Service({ namespace, name }: ServiceProps) {
  const path = `/api/v1/namespaces/${encodeURIComponent(namespace)}/services`
  const { object: service, isGone, refusal } = useObject<ServiceObject>(path, name)
  if (service) return <ServiceView service={service} />
  return (
    <>
      <Title title={`Service ${name}`} />
      {isGone && (
        <Empty commands={refusal ? [] : [`kubectl get services -n ${namespace}`]}>
          {refusal?.message ?? 'Service not found. To list Services, run:'}
        </Empty>
      )}
    </>
  )
}

function ServiceView({ service }: { readonly service: ServiceObject }) {
  const { name, namespace = 'default', uid } = service.metadata
  const { sight, policies } = useServiceState(service)
  return (
    <>
      <Title title={`Service ${name}`}>
        <span class="quiet">in {namespace}</span>
        <EditLink group="" resource="services" name={name} namespace={namespace} />
      </Title>
      {sight && (
        <Explanation of={name} told={explainService({ ...sight, attempts: [] })}>
          <p class="quiet">
            To test connectivity from the machines, run: flotilla why service/{namespace}/{name}
          </p>
        </Explanation>
      )}
      <Addresses service={service} />
      {sight && <Endpoints endpoints={endpointsIn(sight.slices)} namespace={namespace} />}
      <Policies policies={policies} namespace={namespace} />
      <details>
        <summary>Events</summary>
        <Events kind="Service" name={name} uid={uid} namespace={namespace} />
      </details>
    </>
  )
}

function useServiceState(service: ServiceObject) {
  const { name, namespace = 'default' } = service.metadata
  const inside = (group: string, plural: string) => `${group}/namespaces/${encodeURIComponent(namespace)}/${plural}`
  const behind = useBackends(service, inside('/api/v1', 'pods'))
  const machines = useThrottled(useObjects<Machine>('/apis/flotilla.dev/v1/machines').items)
  const ofIt = encodeURIComponent(`kubernetes.io/service-name=${name}`)
  const slices = useObjects<EndpointSlice>(
    `${inside('/apis/discovery.k8s.io/v1', 'endpointslices')}?labelSelector=${ofIt}`,
  ).items
  const policies = useObjects<Policy>(inside('/apis/networking.k8s.io/v1', 'networkpolicies')).items ?? []
  const about = (behind?.pods ?? []).flatMap(({ metadata }) => policiesOn(policies, metadata.labels ?? {}))
  return {
    sight: behind && machines && slices && { ...behind, service, machines, slices, policies },
    policies: behind?.isLost ? [] : [...new Set(about)],
  }
}

/** The selected pods and units or, if the selector matches none, all candidates. Undefined while loading. */
function useBackends({ metadata, spec }: ServiceObject, allPods: string) {
  const selector = Object.entries(spec.selector ?? {}).map((label) => label.join('='))
  // Units are cluster-scoped and can be selected only by Services in `default`.
  const [pathOfPods, pathOfUnits] =
    selector.length === 0 ? [] : [allPods, metadata.namespace === 'default' ? '/apis/flotilla.dev/v1/units' : undefined]
  const selected = `?labelSelector=${encodeURIComponent(selector.join())}`
  const pods = useObjects<Pod>(pathOfPods && pathOfPods + selected).items ?? (pathOfPods ? undefined : [])
  const units = useObjects<Unit>(pathOfUnits && pathOfUnits + selected).items ?? (pathOfUnits ? undefined : [])
  const isLost = pods?.length === 0 && units?.length === 0
  const { items: otherPods = [] } = useObjects<Pod>(isLost ? pathOfPods : undefined)
  const { items: otherUnits = [] } = useObjects<Unit>(isLost ? pathOfUnits : undefined)
  if (pods === undefined || units === undefined) return undefined
  return isLost ? { pods: otherPods, units: otherUnits, isLost } : { pods, units, isLost }
}

function Addresses({ service: { spec } }: { readonly service: ServiceObject }) {
  const address = spec.clusterIP === 'None' ? 'each endpoint' : (spec.clusterIP ?? spec.externalName)
  return (
    <section class="panel" aria-labelledby="addresses">
      <h2 id="addresses">Address</h2>
      <ul>
        {(spec.ports ?? []).map(({ name = '', port, protocol, targetPort, nodePort }) => (
          <li key={`${name} ${port} ${protocol}`}>
            {address}:{port} {protocol} {name && `(${name})`} forwards to port {targetPort ?? port}
            {nodePort && `; node port ${nodePort}`}
          </li>
        ))}
      </ul>
    </section>
  )
}

const MAX_SHOWN = 200

interface EndpointsProps {
  readonly endpoints: readonly ReadyEndpoint[]
  readonly namespace: string
}

function Endpoints({ endpoints, namespace }: EndpointsProps) {
  return (
    <section class="panel" aria-labelledby="endpoints">
      <h2 id="endpoints">Endpoints</h2>
      {endpoints.length === 0 && <p class="quiet">No ready endpoints.</p>}
      <ul>
        {endpoints.slice(0, MAX_SHOWN).map(({ address, port, protocol, target, machine }) => (
          <li key={`${address} ${port} ${protocol} ${target}`}>
            {address}:{port} <TargetLink target={target} namespace={namespace} />
            {machine && (
              <>
                {' '}
                on <a href={hrefOf('machines', machine)}>{machine}</a>
              </>
            )}
          </li>
        ))}
        {endpoints.length > MAX_SHOWN && <li>and {endpoints.length - MAX_SHOWN} more</li>}
      </ul>
    </section>
  )
}

function TargetLink({ target, namespace }: { readonly target: string; readonly namespace: string }) {
  const [kind, name = ''] = target.split('/')
  if (kind === 'pod') return <a href={hrefOf('pods', namespace, name)}>{name}</a>
  return kind === 'unit' ? <a href={hrefOf('units', name)}>{name}</a> : null
}

function Policies({ policies, namespace }: { readonly policies: readonly Policy[]; readonly namespace: string }) {
  return (
    <section class="panel" aria-labelledby="policies">
      <h2 id="policies">Allowed clients</h2>
      {policies.length === 0 && <p>All clients: no NetworkPolicy selects the backends.</p>}
      <ul>
        {policies.map(({ metadata: { name } }) => (
          <li key={name}>
            Clients allowed by NetworkPolicy{' '}
            <a href={hrefOf('edit', 'networkpolicies.networking.k8s.io', namespace, name)}>{name}</a>
          </li>
        ))}
      </ul>
    </section>
  )
}
