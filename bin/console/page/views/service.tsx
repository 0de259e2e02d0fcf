/** Detail view of a Service. */

import type { EndpointSlice, Pod, Service as ServiceObject } from '../../../../crds/kubernetes/index.ts'
import { collectionPath, ENDPOINT_SLICES, NETWORK_POLICIES } from '../../../../lib/client/resources.ts'
import { type Policy, selectIngressPolicies } from '../../../../lib/domain/diagnosis/network-policy.ts'
import { listReadyEndpoints, type ReadyEndpoint } from '../../../../lib/domain/diagnosis/report.ts'
import { Actions } from '../components/actions.tsx'
import { Explanation } from '../components/explanation.tsx'
import { Grid, labelChips, Panel } from '../components/panels.tsx'
import { useObject, useObjects } from '../data/objects.ts'
import { hrefOfObject } from '../hrefs.ts'
import { KINDS } from '../kinds.ts'
import { Metadata } from '../objects/metadata.tsx'
import { MissingObject, ObjectPage } from '../objects/object-page.tsx'
import { remove } from '../objects/remove.ts'
import { hrefOf } from '../router.ts'

interface ServiceProps {
  readonly namespace: string
  readonly name: string
}

export function Service({ namespace, name }: ServiceProps) {
  const watched = useObject<ServiceObject>(collectionPath(KINDS.service, namespace), name)
  if (watched.object) return <ServiceView service={watched.object} />
  return <MissingObject type={KINDS.service} name={name} namespace={namespace} watched={watched} />
}

function ServiceView({ service }: { readonly service: ServiceObject }) {
  const { name, namespace = 'default' } = service.metadata
  const { type, clusterIP, externalName, selector } = service.spec
  const owned = encodeURIComponent(`kubernetes.io/service-name=${name}`)
  const { items: slices = [] } = useObjects<EndpointSlice>(
    `${collectionPath(ENDPOINT_SLICES, namespace)}?labelSelector=${owned}`,
  )
  const deletion = remove(KINDS.service, service, 'Clients can no longer reach the backends through this Service.')
  const facts = {
    Type: type,
    Address: clusterIP === 'None' ? 'None (headless)' : (clusterIP ?? externalName),
    Selector: labelChips(selector),
  }
  return (
    <ObjectPage type={KINDS.service} object={service} actions={<Actions actions={[deletion]} />}>
      <Explanation object={service}>
        <p class="quiet">
          To test connectivity from the machines, run: flotilla why service/{namespace}/{name}
        </p>
      </Explanation>
      <div class="columns">
        <Ports service={service} />
        <Metadata object={service} facts={facts} />
      </div>
      <Endpoints endpoints={listReadyEndpoints(slices)} namespace={namespace} />
      <Policies service={service} />
    </ObjectPage>
  )
}

function Ports({ service: { spec } }: { readonly service: ServiceObject }) {
  const rows = (spec.ports ?? []).map(({ name, port, protocol, targetPort, nodePort }) => [
    `${port}/${protocol}`,
    name,
    targetPort ?? port,
    nodePort,
  ])
  return (
    <Panel title="Ports">
      <Grid columns={['Port', 'Name', 'Target', 'Node port']} rows={rows} empty="No ports." />
    </Panel>
  )
}

interface EndpointsProps {
  readonly endpoints: readonly ReadyEndpoint[]
  readonly namespace: string
}

function Endpoints({ endpoints, namespace }: EndpointsProps) {
  const rows = endpoints.map(({ address, port, target, machine }) => [
    `${address}:${port}`,
    <TargetLink key="target" target={target} namespace={namespace} />,
    machine && <a href={hrefOf('machines', machine)}>{machine}</a>,
  ])
  return (
    <Panel title="Endpoints">
      <Grid columns={['Address', 'Target', 'Machine']} rows={rows} empty="No ready endpoints." />
    </Panel>
  )
}

function TargetLink({ target, namespace }: { readonly target: string; readonly namespace: string }) {
  const [kind, name = ''] = target.split('/')
  if (kind === 'pod') return <a href={hrefOf('pods', namespace, name)}>{name}</a>
  return kind === 'unit' ? <a href={hrefOf('units', name)}>{name}</a> : null
}

/** The NetworkPolicies that select the Service's pods. Omitted if the user may not list them. */
function Policies({ service: { metadata, spec } }: { readonly service: ServiceObject }) {
  const { namespace } = metadata
  const selector = Object.entries(spec.selector ?? {})
    .map((label) => label.join('='))
    .join()
  const { items: pods = [] } = useObjects<Pod>(
    selector ? `${collectionPath(KINDS.pod, namespace)}?labelSelector=${encodeURIComponent(selector)}` : undefined,
  )
  const { items: all, error } = useObjects<Policy>(collectionPath(NETWORK_POLICIES, namespace))
  if (all === undefined || error) return null
  const policies = new Set(pods.flatMap((pod) => selectIngressPolicies(all, pod.metadata.labels ?? {})))
  return (
    <Panel title="Allowed clients">
      {policies.size === 0 && <p class="muted">All clients: no NetworkPolicy selects the backends.</p>}
      {[...policies].map(({ metadata: { name } }) => (
        <p key={name}>
          Clients allowed by NetworkPolicy <a href={hrefOfObject(NETWORK_POLICIES, { namespace, name })}>{name}</a>
        </p>
      ))}
    </Panel>
  )
}
