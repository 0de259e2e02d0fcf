/** A project as Compose resolves it. It is read independently of Flotilla, because it defines what Flotilla must do. */
import type { UserDocker } from '../support/compose/compose.ts'

export interface Service {
  readonly name: string
  readonly image?: string
  readonly build?: { readonly context: string; readonly dockerfile?: string; readonly target?: string }
  readonly entrypoint?: readonly string[] | null
  readonly command?: readonly string[] | null
  readonly environment?: Readonly<Record<string, string | null>>
  readonly user?: string
  readonly restart?: string
  readonly container_name?: string
  readonly deploy?: { readonly replicas?: number }
  readonly healthcheck?: { readonly test?: readonly string[]; readonly disable?: boolean }
  readonly depends_on?: Readonly<Record<string, { readonly condition: string }>>
  readonly networks?: Readonly<Record<string, { readonly aliases?: readonly string[] } | null>>
  readonly volumes?: readonly { readonly target: string }[]
  readonly secrets?: readonly { readonly source: string; readonly target?: string }[]
  readonly ports?: readonly {
    readonly target: number
    readonly published?: string
    readonly protocol: string
    readonly host_ip?: string
  }[]
}

export interface Project {
  readonly name: string
  readonly services: readonly Service[]
}

export async function readProject(user: UserDocker, directory: string): Promise<Project> {
  const json = await user.compose(directory, ['config', '--format', 'json'])
  const config: { name: string; services: Record<string, Omit<Service, 'name'>> } = JSON.parse(
    json.replaceAll('$$', () => '$'),
  )
  const services = Object.entries(config.services).map(([name, service]) => ({ ...service, name }))
  return { name: config.name, services }
}

export function isAwaited({ services }: Project, { name }: Service, condition: string): boolean {
  return services.some(({ depends_on }) => depends_on?.[name]?.condition === condition)
}

/** Whether the service's real program would exit. */
export function isTask(project: Project, service: Service): boolean {
  const isNotRestarted = service.restart === 'no' || service.restart?.startsWith('on-failure') === true
  return isNotRestarted || isAwaited(project, service, 'service_completed_successfully')
}

export function sharesNetwork(first: Service, second: Service): boolean {
  return Object.keys(first.networks ?? {}).some((network) => network in (second.networks ?? {}))
}

/** The names under which `client` reaches `server`. */
export function listNames(server: Service, client: Service): string[] {
  const aliases = Object.keys(client.networks ?? {}).flatMap((network) => server.networks?.[network]?.aliases ?? [])
  return [server.name, ...(server.container_name ? [server.container_name] : []), ...aliases]
}
