/**
 * Reports the services that depend on Docker's view of the project, with their equivalents. A machine's Docker has
 * neither the labels, names nor addresses of the services. These are warnings, since the rest of the project works. Pure.
 */
import type { ComposeService } from '../schema.ts'
import type { ServiceContext } from './context.ts'
import { EXTENSION } from './extension.ts'
import { listContainerPorts } from './ports.ts'

interface ProxyRoute {
  readonly key: 'labels' | 'environment'
  readonly proxy: string
  readonly hosts: readonly string[]
  readonly port: string | undefined
  readonly path: string | undefined
}

type Labels = readonly (readonly [name: string, value: string])[]

/** By image name. */
const EQUIVALENTS: readonly (readonly [RegExp, string])[] = [
  [
    /traefik|nginx-proxy|docker-gen|caddy/,
    `it finds no routes in Docker; remove it, and give each site "${EXTENSION}: {host: NAME, port: PORT}"`,
  ],
  [/acme-companion|letsencrypt/, 'it finds no sites in Docker; remove it, and run "flotilla acme enable"'],
  [
    /watchtower|ouroboros|diun|whats-up-docker|^wud$/,
    'only an apply can update a service; remove it, and schedule "flotilla compose up --pull always"',
  ],
  [/autoheal/, 'Docker does not run the health checks; remove it, and let an unhealthy service exit'],
  [/ofelia|chadburn/, 'it finds no jobs in labels; remove it, and use a CronJob, or schedule "flotilla compose run"'],
  [/docker-volume-backup/, 'it cannot stop a service for a backup; remove it, and use "flotilla volume backup"'],
]
const OTHER_CLIENTS =
  'Docker shows the pods of one machine, without the names, labels and networks of the project, and the agent undoes changes to them; use "flotilla compose ps", "logs" and "restart" instead'
const HOST_NAME = /^(?:\*\.)?[a-z\d][a-z\d.-]*$/i

export function warnOfDockerClients({ service, extension, report }: ServiceContext): void {
  if (usesDocker(service)) {
    const [imageName = ''] = (service.image?.split('/').at(-1) ?? '').split(/[:@]/)
    const [, equivalent] = EQUIVALENTS.find(([pattern]) => pattern.test(imageName)) ?? []
    if (equivalent === undefined) report.warn('volumes', OTHER_CLIENTS)
    else report.warn('image', `${imageName} cannot work here as under Compose: ${equivalent}`)
  }
  if (extension.host !== undefined) return
  const labels = Object.entries(service.labels ?? {})
  for (const route of [...readTraefikRoutes(labels), ...readCaddyRoutes(labels), ...readNginxRoutes(service)])
    report.warn(
      route.key,
      `routing by ${route.proxy} cannot work here; the equivalent is "${formatRoute(service, route)}"`,
    )
}

/** Directly, or through a proxy of the socket. */
function usesDocker({ volumes = [], command, environment = {} }: ComposeService): boolean {
  if (volumes.some(({ type, source }) => type === 'bind' && source?.endsWith('/docker.sock'))) return true
  const settings = [...(command ?? []), ...Object.entries(environment).map((entry) => entry.join('='))]
  return settings.some((setting) => /providers[._]docker[._]endpoint=|^DOCKER_HOST=.*proxy/i.test(setting))
}

function valuesOf(labels: Labels, name: RegExp): string[] {
  return labels.filter(([key]) => name.test(key)).map(([, value]) => value)
}

function readTraefikRoutes(labels: Labels): ProxyRoute[] {
  const rules = valuesOf(labels, /^traefik\.(?:http\.routers\.[^.]+|frontend)\.rule$/i).join(';')
  const isDashboard = valuesOf(labels, /^traefik\.http\.routers\./i).includes('api@internal')
  if (rules === '' || isDashboard || valuesOf(labels, /^traefik\.enable$/i).includes('false')) return []
  const argumentsOf = (matcher: RegExp): string[] =>
    [...rules.matchAll(matcher)].flatMap(([, list = '']) => list.match(/[^\s`",]+/g) ?? [])
  const [port] = valuesOf(labels, /^traefik\.(?:http\.services\.[^.]+\.loadbalancer\.server\.)?port$/i)
  const paths = new Set(argumentsOf(/(?<!!)PathPrefix[(:]([^);]*)/g))
  const hasOnePath = paths.size === 1 && rules.split(';').every((rule) => rule.includes('PathPrefix'))
  const [path] = hasOnePath ? paths : []
  return [{ key: 'labels', proxy: 'Traefik', hosts: argumentsOf(/\bHost[(:]([^);]*)/g), port, path }]
}

function readCaddyRoutes(labels: Labels): ProxyRoute[] {
  const [upstream] = valuesOf(labels, /^caddy.*reverse_proxy$/)
  if (upstream === undefined) return []
  const addresses = valuesOf(labels, /^caddy(?:_\d+)?$/).flatMap((list) => list.split(/[\s,]+/))
  const hosts = addresses.map((address) => address.replace(/^https?:\/\/|:\d+$/g, ''))
  const port = /(\d{1,5}) ?}}/.exec(upstream)?.[1]
  return [{ key: 'labels', proxy: 'caddy-docker-proxy', hosts, port, path: undefined }]
}

function readNginxRoutes({ environment = {} }: ComposeService): ProxyRoute[] {
  const { VIRTUAL_HOST: names, VIRTUAL_PORT: port, VIRTUAL_PATH: path } = environment
  if (!names) return []
  const hosts = names.split(/[\s,]+/)
  return [{ key: 'environment', proxy: 'nginx-proxy', hosts, port: port ?? undefined, path: path ?? undefined }]
}

/** Has placeholders for what the route does not state. */
function formatRoute(service: ComposeService, route: ProxyRoute): string {
  const names = [...new Set(route.hosts.filter((host) => HOST_NAME.test(host)))]
  const hosts = names.map((name) => (name.startsWith('*') ? `'${name}'` : name))
  const host = hosts.length > 1 ? `[${hosts.join(', ')}]` : (hosts[0] ?? 'NAME')
  const port = Number(route.port) || (listContainerPorts(service)[0]?.containerPort ?? 'PORT')
  const path = /^\/[\w./-]+$/.test(route.path ?? '') ? `, path: ${route.path}` : ''
  return `${EXTENSION}: {host: ${host}, port: ${port}${path}}`
}
