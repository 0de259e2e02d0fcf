/** The routes and certificates of an Ingress. */
import type { ApiObject } from '../../../../crds/kind/kind.ts'
import { Explanation, ObjectLink } from '../components/explanation.tsx'
import { Grid, Panel } from '../components/panels.tsx'
import { UsageAndTimeline } from '../history/usage-and-timeline.tsx'
import { hrefOfObject } from '../hrefs.ts'
import { KINDS } from '../kinds.ts'
import { Metadata } from './metadata.tsx'

interface Backend {
  readonly service?: { readonly name: string; readonly port?: { readonly name?: string; readonly number?: number } }
}

interface Ingress {
  readonly spec?: {
    readonly ingressClassName?: string
    readonly defaultBackend?: Backend
    readonly tls?: readonly { readonly hosts?: readonly string[]; readonly secretName?: string }[]
    readonly rules?: readonly {
      readonly host?: string
      readonly http?: {
        readonly paths?: readonly { readonly path?: string; readonly pathType?: string; readonly backend: Backend }[]
      }
    }[]
  }
  readonly status?: {
    readonly loadBalancer?: { readonly ingress?: readonly { readonly ip?: string; readonly hostname?: string }[] }
  }
}

export function IngressSummary({ object }: { readonly object: ApiObject }) {
  const { namespace } = object.metadata
  const { spec: { ingressClassName, defaultBackend, tls = [], rules = [] } = {}, status } = object as Ingress
  const backendCells = ({ service }: Backend) => [
    service && <a href={hrefOfObject(KINDS.service, { namespace, name: service.name })}>{service.name}</a>,
    service?.port?.number ?? service?.port?.name,
  ]
  const hasTls = (host: string) =>
    tls.some(({ hosts }) => !hosts?.length || hosts.includes(host) || hosts.includes(host.replace(/^[^.]+/, '*')))
  const routes = rules.flatMap(({ host = '*', http }) =>
    (http?.paths ?? []).map(({ path = '/', pathType, backend }) => [
      <Url key="url" host={host} path={path} hasTls={hasTls(host)} />,
      pathType,
      ...backendCells(backend),
    ]),
  )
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

function Url({ host, path, hasTls }: { readonly host: string; readonly path: string; readonly hasTls: boolean }) {
  const url = `${hasTls ? 'https' : 'http'}://${host}${path}`
  if (host.includes('*') || !path.startsWith('/')) return <>{url}</>
  return (
    <a href={url} target="_blank" rel="noreferrer">
      {url}
    </a>
  )
}
