/** The routes and certificates of an Ingress. */
import type { ApiObject } from '../../../../crds/kind/kind.ts'
import { Explanation, ObjectLink } from '../components/explanation.tsx'
import { Grid, Panel } from '../components/panels.tsx'
import { UsageAndTimeline } from '../history/usage-and-timeline.tsx'
import { hrefOfObject } from '../hrefs.ts'
import { KINDS } from '../kinds.ts'
import { type Backend, type Ingress, listRoutes, type Route } from './ingress-routes.ts'
import { Metadata } from './metadata.tsx'

export function IngressSummary({ object }: { readonly object: ApiObject }) {
  const { namespace } = object.metadata
  const { spec: { ingressClassName, defaultBackend, tls = [] } = {}, status } = object as Ingress
  const backendCells = ({ service }: Backend) => [
    service && <a href={hrefOfObject(KINDS.service, { namespace, name: service.name })}>{service.name}</a>,
    service?.port?.number ?? service?.port?.name,
  ]
  const routes = listRoutes(object as Ingress).map((route) => [
    <RouteUrl key="url" route={route} />,
    route.pathType,
    ...backendCells(route.backend),
  ])
  if (defaultBackend) routes.push(['All other requests', '', ...backendCells(defaultBackend)])
  const certificates = tls.map(({ hosts = [], secretName: name }) => [
    hosts.join(', ') || 'All hosts',
    name && <ObjectLink key="secret" object={{ kind: 'Secret', namespace, name }} />,
  ])
  const addresses = status?.loadBalancer?.ingress?.map(({ ip, hostname }) => ip ?? hostname).join(', ')
  return (
    <>
      <Explanation object={object} />
      <Panel title="Routes">
        <Grid columns={['URL', 'Match', 'Service', 'Port']} rows={routes} empty="No routes." />
      </Panel>
      <UsageAndTimeline object={object} />
      <Panel title="Certificates">
        <Grid columns={['Hosts', 'Stored in']} rows={certificates} empty="None. The Ingress serves only HTTP." />
      </Panel>
      <Metadata object={object} facts={{ Class: ingressClassName, Addresses: addresses }} />
    </>
  )
}

export function RouteUrl({ route: { url, isLink } }: { readonly route: Route }) {
  if (!isLink) return <>{url}</>
  return (
    <a href={url} target="_blank" rel="noreferrer">
      {url}
    </a>
  )
}
