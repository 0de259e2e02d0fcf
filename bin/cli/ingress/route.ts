/** The objects that publish a port on host names, for `flotilla expose` and for Compose projects. Pure. */
import { isIP } from 'node:net'
import { ADMIT_PROXIES } from '../../../crds/keys/ingress.ts'
import type { ApiObject } from '../../../crds/kind/kind.ts'
import { checkSubdomain } from '../../../crds/kubernetes/shared/names.ts'
import { readAcmeSettings } from '../../../lib/domain/acme/settings.ts'
import { isOrderable, readZones } from '../../../lib/domain/acme/zones.ts'
import { HTTPS_REDIRECT } from '../../../lib/domain/ingress/annotations.ts'
import { CLASS_NAME, type Ingress } from '../../../lib/domain/ingress/class.ts'
import { planIngresses } from '../../../lib/domain/ingress/plan.ts'
import type { Routing } from './objects.ts'

type Labels = Readonly<Record<string, string>>

export interface Route {
  readonly namespace: string
  /** Of the Service, the NetworkPolicy and the Ingress. */
  readonly name: string
  readonly hosts: readonly string[]
  readonly path: string
  /** `isExpected` is false for another Ingress's certificate that nothing may provide. */
  readonly tls: { readonly secretName: string; readonly isExpected: boolean } | undefined
  readonly selector: Labels
  /** On which the pods or units listen. */
  readonly port: number
  /** Asks the controllers to admit the proxies, whenever a NetworkPolicy isolates the pods. */
  readonly admitsProxies?: boolean
  /** Identify the objects' owner. */
  readonly marks: { readonly labels?: Labels; readonly annotations?: Labels }
}

/** Appended to the name of a workload whose own name belongs to its Service without ports. */
export const HTTP_SUFFIX = '-http'
const SERVICE_PORT = 80

/** Throws for an invalid name. `source` is the flag or key that the names come from. */
export function normalizeHosts(names: readonly string[], source: string): string[] {
  const hosts = [...new Set(names.map((name) => name.toLowerCase()))]
  const invalid = hosts.find((host) => isIP(host) !== 0 || checkSubdomain(host.replace(/^\*\./, '')) !== undefined)
  if (invalid !== undefined)
    throw new Error(`${source} must be a DNS name such as shop.example, but is ${JSON.stringify(invalid)}`)
  return hosts
}

/** Shares the certificate of an Ingress in the namespace that already has these hosts. */
export function chooseTls(
  { namespace, name, hosts }: Pick<Route, 'namespace' | 'name' | 'hosts'>,
  options: { readonly isWanted: boolean; readonly secretName: string | undefined },
  { ingresses, classes }: Routing,
): Route['tls'] {
  if (options.secretName !== undefined) return { secretName: options.secretName, isExpected: true }
  if (!options.isWanted) return undefined
  const builtIn = classes.find(({ metadata }) => metadata.name === CLASS_NAME)
  const isEnabled = readAcmeSettings(builtIn?.metadata) !== undefined
  for (const { metadata, spec } of ingresses) {
    const secretName = spec?.tls?.find((entry) => hosts.every((host) => entry.hosts?.includes(host)))?.secretName
    if (secretName && metadata.namespace === namespace)
      return { secretName, isExpected: isEnabled || metadata.annotations?.[HTTPS_REDIRECT] === 'true' }
  }
  const isPossible = isEnabled && hosts.every((host) => isOrderable(readZones(builtIn?.metadata), host))
  return isPossible ? { secretName: `${name}-tls`, isExpected: true } : undefined
}

export function findIngress({ ingresses }: Routing, namespace: string, name: string): Readonly<Ingress> | undefined {
  return ingresses.find(({ metadata }) => metadata.name === name && metadata.namespace === namespace)
}

/** Throws if the proxy would not serve the Ingress beside those of `routing`. A dry run reports other conflicts. */
export function checkRouteIsServed(wanted: Ingress, routing: Routing, subject: string): void {
  const { ingresses, classes } = routing
  const { namespace = '', name } = wanted.metadata
  const existing = findIngress(routing, namespace, name)
  // Ties go to the older Ingress, and timestamps have a resolution of one second.
  const creationTimestamp = existing?.metadata.creationTimestamp ?? '9999-01-01T00:00:00Z'
  const planned = { ...wanted, metadata: { ...wanted.metadata, creationTimestamp } }
  const { verdicts } = planIngresses([...ingresses.filter((ingress) => ingress !== existing), planned], classes)
  const [problem] = verdicts.get(`${namespace}/${name}`)?.problems ?? []
  if (problem) throw new Error(`cannot expose ${subject}: ${problem.message}`)
}

export function buildRouteService({ namespace, name, marks, selector, port }: Route, settings: object = {}): ApiObject {
  return {
    apiVersion: 'v1',
    kind: 'Service',
    metadata: { name, namespace, ...marks },
    spec: { ...settings, selector, ports: [{ name: 'http', port: SERVICE_PORT, protocol: 'TCP', targetPort: port }] },
  }
}

export function buildIngress(route: Route, port = SERVICE_PORT): Ingress {
  const { namespace, name, marks, hosts, path, tls, admitsProxies } = route
  const paths = () => [{ path, pathType: 'Prefix' as const, backend: { service: { name, port: { number: port } } } }]
  const annotations = {
    ...marks.annotations,
    ...(tls?.isExpected && { [HTTPS_REDIRECT]: 'true' }),
    ...(admitsProxies && { [ADMIT_PROXIES]: 'true' }),
  }
  return {
    apiVersion: 'networking.k8s.io/v1',
    kind: 'Ingress',
    metadata: { name, namespace, ...marks, ...(Object.keys(annotations).length > 0 && { annotations }) },
    spec: {
      ingressClassName: CLASS_NAME,
      ...(tls && { tls: [{ hosts: [...hosts], secretName: tls.secretName }] }),
      rules: hosts.map((host) => ({ host, http: { paths: paths() } })),
    },
  }
}

/** Lets the proxies of other machines in. Only for pods that a policy already isolates, because this one would. */
export function buildRoutePolicy({ namespace, name, marks, selector, port }: Route): ApiObject {
  return buildOpenPortsPolicy({ name, namespace, ...marks }, selector, [{ protocol: 'TCP', port }])
}

/** A NetworkPolicy that opens ports of the selected pods to every client. */
export function buildOpenPortsPolicy(
  metadata: ApiObject['metadata'],
  selector: Labels,
  ports: readonly { readonly protocol: string; readonly port: number }[],
): ApiObject {
  return {
    apiVersion: 'networking.k8s.io/v1',
    kind: 'NetworkPolicy',
    metadata,
    spec: { podSelector: { matchLabels: selector }, ingress: [{ ports }], policyTypes: ['Ingress'] },
  }
}
