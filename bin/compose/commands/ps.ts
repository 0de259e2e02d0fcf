/** `flotilla compose ps`. The JSON fields are those of Compose, so that its users' scripts keep working. */
import type { Pod, Service } from '../../../crds/kubernetes/index.ts'
import { SERVICES } from '../../../lib/client/resources.ts'
import { listObjects } from '../../../lib/domain/operations/client/objects.ts'
import { ProjectError } from '../../../lib/domain/operations/compose/error.ts'
import type { ServiceContainer } from '../../../lib/domain/operations/compose/service-state.ts'
import { podSpec, serviceName } from '../../../lib/domain/operations/compose/state.ts'
import type { Session } from '../../cli/client/session.ts'
import { tablePrinter } from '../../cli/terminal/table.ts'
import { createReporter } from '../report.ts'
import { describeHealth, describeStatus } from './container-status.ts'
import {
  type DeployedProject,
  type DeployedService,
  describeUndeployed,
  filterByName,
  readDeployed,
  selectProject,
  selectServices,
} from './deployed.ts'
import { findProjectName, type ProjectFlags } from './project-name.ts'

interface PsOptions extends ProjectFlags {
  readonly all?: boolean
  readonly quiet?: boolean
  readonly services?: boolean
  readonly status?: readonly string[]
  readonly filter?: string
  readonly format?: string
  readonly output?: string
}

interface Publisher {
  readonly URL: string
  readonly TargetPort: number
  readonly PublishedPort: number
  readonly Protocol: string
}

type TextField = 'ID' | 'Project' | 'State' | 'Health' | (typeof COLUMNS)[number]
interface Row extends Readonly<Record<TextField, string>> {
  readonly ExitCode: number
  readonly Publishers: readonly Publisher[]
}

const COLUMNS = ['Name', 'Image', 'Service', 'Machine', 'Status', 'Ports'] as const
const DOCKER_STATES: Readonly<Record<ServiceContainer['state'], string>> = {
  starting: 'created',
  running: 'running',
  restarting: 'restarting',
  stopping: 'removing',
  exited: 'exited',
  stopped: 'exited',
  unknown: 'unknown',
}
const ALL_ADDRESSES = '0.0.0.0'

export async function ps(session: Session, names: readonly string[], options: PsOptions): Promise<void> {
  const { api, signal } = session
  const report = createReporter(session)
  const isListed = parseStateFilter(options)
  const projectName = await findProjectName(options, signal)
  const [project, { items }] = await Promise.all([
    readDeployed(session, projectName),
    listObjects(api, SERVICES, { ...selectProject(projectName), signal }),
  ])
  if (project.services.length === 0) report.note(describeUndeployed(project))
  const services = project.services.length > 0 ? selectServices(project, names) : []
  const oneOffs = options.all ? filterByName(project.oneOffs, names) : []
  const rows = [...services, ...oneOffs].flatMap((service) => toRows(project, service, items))
  for (const line of render(rows.filter(isListed), options)) await report.line(line)
}

function parseStateFilter({ all, status = [], filter }: PsOptions): (row: Row) => boolean {
  const wanted = filter === undefined ? status : [...status, filter.replace(/^status=/, '')]
  const known = new Set([...Object.values(DOCKER_STATES), 'paused', 'dead'])
  const invalid = wanted.find((state) => !known.has(state))
  if (invalid !== undefined) throw new ProjectError(`"${invalid}" is not a status; use ${[...known].join(', ')}`)
  return ({ State }) => (wanted.length > 0 ? wanted.includes(State) : all === true || State !== 'exited')
}

function toRows(project: DeployedProject, service: DeployedService, published: readonly Service[]): Row[] {
  const { name, workload, containers } = service
  const now = new Date()
  const isOneOff = project.oneOffs.includes(service)
  const ports = published.filter((each) => !isOneOff && serviceName(each) === name).flatMap(listPublishedPorts)
  return containers.map((container, at) => {
    const spec = container.pod?.spec ?? podSpec(workload)
    const publishers = container.state === 'running' ? [...ports, ...listHostPorts(spec)] : []
    return {
      ID: container.name,
      Name: isOneOff ? workload.metadata.name : `${project.name}-${name}-${at + 1}`,
      Image: spec.containers[0]?.image?.split('@')[0] ?? '',
      Project: project.name,
      Service: name,
      Machine: spec.nodeName ?? '',
      State: DOCKER_STATES[container.state],
      Status: describeStatus(container, now),
      Health: describeHealth(container, now),
      ExitCode: container.exitCode ?? 0,
      Ports: publishers
        .map((each) => `${each.URL}:${each.PublishedPort}->${each.TargetPort}/${each.Protocol}`)
        .join(', '),
      Publishers: publishers,
    }
  })
}

function listPublishedPorts({ spec }: Service): Publisher[] {
  const { type, externalIPs = [], ports = [] } = spec
  const address = type === 'ClusterIP' ? externalIPs[0] : ALL_ADDRESSES
  if (address === undefined) return []
  return ports.map(({ port, nodePort, targetPort, protocol = 'TCP' }) => ({
    URL: address,
    TargetPort: Number(targetPort),
    PublishedPort: Number(type === 'NodePort' ? nodePort : port),
    Protocol: protocol.toLowerCase(),
  }))
}

function listHostPorts({ containers }: Pod['spec']): Publisher[] {
  return (containers[0]?.ports ?? []).flatMap(
    ({ hostIP = ALL_ADDRESSES, hostPort, containerPort, protocol = 'TCP' }) =>
      hostPort
        ? { URL: hostIP, TargetPort: containerPort, PublishedPort: hostPort, Protocol: protocol.toLowerCase() }
        : [],
  )
}

function render(rows: readonly Row[], { quiet, services, format, output }: PsOptions): string[] {
  if (output === 'json') return [JSON.stringify(rows, null, 2)]
  if (quiet) return rows.map((row) => row.ID)
  if (services) return [...new Set(rows.map((row) => row.Service))]
  if (format === 'json') return rows.map((row) => JSON.stringify(row))
  const table = tablePrinter(COLUMNS.map((name) => ({ name })))
  return [table.print(rows.map((row) => ({ cells: COLUMNS.map((name) => row[name]) }))).trimEnd()]
}
