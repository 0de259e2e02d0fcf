/** Checks a deployed project against what Compose resolved. */
import { posix } from 'node:path'
import { isDeepStrictEqual } from 'node:util'
import { Pod } from '../../crds/index.ts'
import { isReady } from '../../lib/domain/workloads/pod-state.ts'
import {
  type ComposeFleet,
  type PodContainer,
  runInContainer,
  SERVICE_LABEL,
} from '../support/compose/compose-fleet.ts'
import { isTask, listNames, type Project, type Service, sharesNetwork } from './project.ts'
import { ENTRYPOINT, NAME_PORT } from './stand-ins.ts'

interface RunningService {
  readonly service: Service
  readonly containers: readonly PodContainer[]
  readonly hostnames: readonly string[]
}

const connect = (host: string, port: number | string) => `busybox timeout 10 busybox nc ${host} ${port} </dev/null`

async function checkProcess(service: Service, { engine, id, pod }: PodContainer): Promise<string[]> {
  const { Path, Args, Config } = await engine.docker.getContainer(id).inspect()
  const problems: string[] = []
  if (!isReady(pod)) problems.push('is not ready')
  if (pod.status?.containerStatuses?.[0]?.restartCount) problems.push('has restarted')
  const argv = [...(service.entrypoint ?? [ENTRYPOINT]), ...(service.command ?? [])]
  if (!isDeepStrictEqual([Path, ...Args], argv)) problems.push(`runs ${JSON.stringify([Path, ...Args])}`)
  for (const [name, value] of Object.entries(service.environment ?? {}))
    if (value !== null && !Config.Env.includes(`${name}=${value}`)) problems.push(`has a wrong value in ${name}`)
  return problems
}

async function checkMounts({ volumes = [], secrets = [] }: Service, container: PodContainer): Promise<string[]> {
  const secretPaths = secrets.map(({ source, target }) => posix.resolve('/run/secrets', target ?? source))
  const paths = [...volumes.map(({ target }) => target), ...secretPaths]
  const script = paths.map((path) => `[ -r '${path}' ] || echo 'cannot read ${path}'`).join('\n')
  return (await runInContainer(container, script)).split('\n').filter((line) => line !== '')
}

async function checkNames(client: Service, container: PodContainer, all: readonly RunningService[]): Promise<string[]> {
  const servers = all.filter(({ service }) => sharesNetwork(service, client))
  const targets = servers.flatMap(({ service, hostnames }) =>
    listNames(service, client).map((name) => ({ name, hostnames })),
  )
  const script = targets.map(({ name }) => `echo "${name} $(${connect(name, NAME_PORT)} 2>&1)"`).join('\n')
  const responses = (await runInContainer(container, script)).split('\n')
  return targets.flatMap(({ name, hostnames }, index) => {
    const isReached = hostnames.some((hostname) => responses[index] === `${name} ${hostname}`)
    return isReached ? [] : [`does not reach ${name}: ${responses[index]}`]
  })
}

async function checkPorts(fleet: ComposeFleet, { service, containers, hostnames }: RunningService): Promise<string[]> {
  const [container] = containers
  const problems: string[] = []
  for (const { published, protocol, host_ip } of service.ports ?? []) {
    if (container === undefined || published === undefined || protocol !== 'tcp') continue
    const address = host_ip === '127.0.0.1' ? host_ip : container.machine.address
    const response = await fleet.inside(container.machine.name, `${connect(address, published)} 2>&1 || true`)
    if (!hostnames.includes(response)) problems.push(`does not respond on port ${published}: ${response}`)
  }
  return problems
}

async function checkServer(fleet: ComposeFleet, running: RunningService, all: readonly RunningService[]) {
  const { service, containers } = running
  const problems = await checkPorts(fleet, running)
  if (containers.length !== (service.deploy?.replicas ?? 1)) problems.push(`has ${containers.length} containers`)
  for (const container of containers) {
    problems.push(...(await checkProcess(service, container)))
    problems.push(...(await checkMounts(service, container)))
    problems.push(...(await checkNames(service, container, all)))
  }
  return problems.map((problem) => `${service.name} ${problem}`)
}

/** Returns the problems. */
export async function verifyProject(fleet: ComposeFleet, project: Project, namespace: string): Promise<string[]> {
  const problems: string[] = []
  const servers: RunningService[] = []
  for (const service of project.services) {
    if (isTask(project, service)) {
      const labelSelector = `${SERVICE_LABEL}=${service.name}`
      const { items } = await fleet.product.admin.list(Pod, { namespace, labelSelector })
      if (!items.some(({ status }) => status?.phase === 'Succeeded')) problems.push(`${service.name} did not complete`)
      continue
    }
    const containers = await fleet.containers(namespace, service.name)
    const hostnames = await Promise.all(containers.map((container) => runInContainer(container, 'hostname')))
    servers.push({ service, containers, hostnames })
  }
  for (const server of servers) problems.push(...(await checkServer(fleet, server, servers)))
  return problems
}
