/** Turns the settings of `flotilla set` into one merge patch of an application's spec. Pure. */
import { type DaemonSet, type Deployment, type Pod, type StatefulSet, Unit } from '../../../crds/index.ts'
import { quantityNumber } from '../../../crds/kind/quantity.ts'
import { MACHINE_SPREAD } from '../../../crds/kubernetes/node-labels.ts'
import { readFailoverOptions } from '../../../crds/unit/x-fleet.ts'

type Workload = Deployment | StatefulSet | DaemonSet
export type Application = Workload | Unit
type Container = Pod['spec']['containers'][number]
type SpreadRules = readonly { readonly topologyKey?: string | undefined }[]

/** The options of `flotilla set application`. */
export interface Settings {
  readonly cpu?: string | undefined
  readonly memory?: string | undefined
  readonly probePort?: string | undefined
  readonly probePath?: string | undefined
  readonly container?: string | undefined
  readonly spread?: boolean | undefined
  readonly replicas?: string | undefined
  readonly failover?: string | undefined
  readonly maxUnavailable?: string | undefined
}

const MIN_MEMORY_BYTES = 2 ** 20

/** Throws for mistakes that the server cannot see or explain. */
export function checkSettings(settings: Settings): void {
  const { memory, probePort, probePath, replicas, maxUnavailable } = settings
  if (probePath !== undefined && probePort === undefined) throw new Error('--probe-path requires --probe-port')
  if (!changesSpec(settings) && maxUnavailable === undefined)
    throw new Error('pass at least one setting, such as --cpu or --memory')
  if (memory && !(quantityNumber(memory) >= MIN_MEMORY_BYTES))
    throw new Error(`--memory takes a size of at least 1Mi, such as 128Mi, not "${memory}"`)
  if (replicas !== undefined && typeof parseIntOrString(replicas) === 'string')
    throw new Error(`the number of replicas must be a whole number, not "${replicas}"`)
}

export function changesSpec({ cpu, memory, spread, probePort, replicas, failover }: Settings): boolean {
  return Boolean(cpu || memory || spread) || [probePort, replicas, failover].some((value) => value !== undefined)
}

/** Throws if a setting does not apply to the application, which the error calls `word`. */
export function planSpec(application: Application, word: string, settings: Settings): object {
  const { replicas, spread } = settings
  if ((replicas || spread) && !('replicas' in application.spec))
    throw new Error(`${word} has no replicas; name a Deployment, a StatefulSet or a replicated unit`)
  const spec = isUnit(application) ? planUnit(application, word, settings) : planWorkload(application, word, settings)
  return replicas === undefined ? spec : { ...spec, replicas: Number(replicas) }
}

function planUnit({ spec }: Unit, word: string, settings: Settings): object {
  const { spread, failover } = settings
  const inFile = failover === undefined ? undefined : readFailoverOptions(spec.content).failover
  if (inFile !== undefined && inFile !== failover)
    throw new Error(`the unit file of ${word} has Failover=${inFile}; change that line, and apply the file`)
  const requests = buildRequests(settings)
  const probe = buildProbe(settings)
  const probeRemovals = Object.keys(spec.readinessProbe ?? {}).map((field) => [field, null])
  return {
    ...(requests && { resources: { requests } }),
    ...(probe && { readinessProbe: { ...Object.fromEntries(probeRemovals), ...probe } }),
    ...(spread && { placement: { spread: withMachineRule(spec.placement?.spread) } }),
    ...(failover !== undefined && { failover }),
  }
}

function planWorkload({ spec }: Workload, word: string, settings: Settings): object {
  if (settings.failover !== undefined) throw new Error(`${word} is not a unit; a pod always stays with its volumes`)
  const pod = (spec.template as Pod).spec
  const containers = planContainers(pod.containers, word, settings)
  // The pods that a rollout is about to replace must not count.
  const group = { labelSelector: spec.selector, matchLabelKeys: ['pod-template-hash'] }
  const changes = {
    ...(containers && { containers }),
    ...(settings.spread && { topologySpreadConstraints: withMachineRule(pod.topologySpreadConstraints, group) }),
  }
  return Object.keys(changes).length > 0 ? { template: { spec: changes } } : {}
}

/** A merge patch replaces a list, so it must repeat the unchanged containers. */
function planContainers(all: readonly Container[], word: string, settings: Settings): object[] | undefined {
  const { container: name, probePort } = settings
  const requests = buildRequests(settings)
  if (requests === undefined && probePort === undefined) return undefined
  const selected = all.filter((container) => name === undefined || container.name === name)
  if (selected.length === 0)
    throw new Error(`there is no container ${name}; the containers are ${all.map((each) => each.name).join(', ')}`)
  const probed = probePort === undefined ? undefined : findListener(selected, word, parseIntOrString(probePort))
  const withRequests = ({ resources }: Container, wanted: object): object => {
    const existing = { ...resources?.limits, ...resources?.requests }
    const changes = Object.entries(wanted).filter(([resource]) => selected.length === 1 || !(resource in existing))
    return { ...resources, requests: { ...resources?.requests, ...Object.fromEntries(changes) } }
  }
  return all.map((container) => ({
    ...container,
    ...(requests && selected.includes(container) && { resources: withRequests(container, requests) }),
    ...(container === probed && { readinessProbe: buildProbe(settings) }),
  }))
}

/** Defaults to the first container, because a port number need not be declared. */
function findListener(containers: readonly Container[], word: string, port: number | string): Container | undefined {
  const listening = containers.find(({ ports }) =>
    ports?.some(({ name, containerPort }) => port === name || port === containerPort),
  )
  if (listening === undefined && typeof port === 'string')
    throw new Error(`${word} has no port named "${port}"; pass its number`)
  return listening ?? containers[0]
}

function buildRequests({ cpu, memory }: Settings): object | undefined {
  return cpu || memory ? { ...(cpu && { cpu }), ...(memory && { memory }) } : undefined
}

function buildProbe({ probePort, probePath: path }: Settings): object | undefined {
  if (probePort === undefined) return undefined
  const port = parseIntOrString(probePort)
  return path === undefined ? { tcpSocket: { port } } : { httpGet: { port, path } }
}

/** Keeps an existing rule for machines. */
function withMachineRule(rules: SpreadRules = [], fields: object = {}): readonly object[] {
  const hasRule = rules.some(({ topologyKey }) => topologyKey === MACHINE_SPREAD.topologyKey)
  return hasRule ? rules : [...rules, { ...MACHINE_SPREAD, ...fields }]
}

export function isUnit(application: Application): application is Unit {
  return application.kind === Unit.kind
}

export function parseIntOrString(text: string): number | string {
  return /^\d+$/.test(text) ? Number(text) : text
}
