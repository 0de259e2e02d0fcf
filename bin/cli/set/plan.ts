/** Turns the settings of `flotilla set` into one merge patch of an application's spec. Pure. */
import { type CronJob, type DaemonSet, type Deployment, type Pod, type StatefulSet, Unit } from '../../../crds/index.ts'
import { quantityNumber } from '../../../crds/kind/quantity.ts'
import { MACHINE_SPREAD } from '../../../crds/kubernetes/node-labels.ts'
import { readFailoverOptions } from '../../../crds/unit/x-fleet.ts'

type Workload = Deployment | StatefulSet | DaemonSet
export type Application = Workload | CronJob | Unit
type Container = Pod['spec']['containers'][number]
type Amounts = Readonly<Record<string, string | undefined>>
type Resources = { readonly requests?: Amounts; readonly limits?: Amounts }
type SpreadRules = readonly { readonly topologyKey?: string | undefined }[]

/** The options of `flotilla set limits`. */
export interface Limits {
  readonly cpu?: string | undefined
  readonly memory?: string | undefined
  readonly tasks?: string | undefined
  readonly ephemeralStorage?: string | undefined
}

/** The options of `flotilla set application`, and the limits. */
export interface Settings {
  readonly cpu?: string | undefined
  readonly memory?: string | undefined
  readonly limits?: Limits | undefined
  readonly probePort?: string | undefined
  readonly probePath?: string | undefined
  readonly container?: string | undefined
  readonly spread?: boolean | undefined
  readonly replicas?: string | undefined
  readonly failover?: string | undefined
  readonly maxUnavailable?: string | undefined
}

const MIN_SIZE_BYTES = 2 ** 20

/** Throws for mistakes that the server cannot see or explain. */
export function checkSettings(settings: Settings): void {
  const { memory, limits, probePort, probePath, replicas, maxUnavailable } = settings
  if (probePath !== undefined && probePort === undefined) throw new Error('--probe-path requires --probe-port')
  if (!changesSpec(settings) && maxUnavailable === undefined)
    throw new Error('pass at least one setting, such as --cpu or --memory')
  checkSize('--memory', memory ?? limits?.memory)
  checkSize('--ephemeral-storage', limits?.ephemeralStorage)
  if (replicas !== undefined && typeof parseIntOrString(replicas) === 'string')
    throw new Error(`the number of replicas must be a whole number, not "${replicas}"`)
}

function checkSize(option: string, size: string | undefined): void {
  if (size && !(quantityNumber(size) >= MIN_SIZE_BYTES))
    throw new Error(`${option} takes a size of at least 1Mi, such as 128Mi, not "${size}"`)
}

export function changesSpec(settings: Settings): boolean {
  const { spread, probePort, replicas, failover } = settings
  return (
    Boolean(buildResources(settings) || spread) || [probePort, replicas, failover].some((value) => value !== undefined)
  )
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
  if (settings.limits?.ephemeralStorage) throw new Error(`${word} is a unit, and only pods have ephemeral storage`)
  const resources = buildResources(settings)
  const probe = buildProbe(settings)
  const probeRemovals = Object.keys(spec.readinessProbe ?? {}).map((field) => [field, null])
  return {
    ...(resources && { resources }),
    ...(probe && { readinessProbe: { ...Object.fromEntries(probeRemovals), ...probe } }),
    ...(spread && { placement: { spread: withMachineRule(spec.placement?.spread) } }),
    ...(failover !== undefined && { failover }),
  }
}

function planWorkload(workload: Workload | CronJob, word: string, settings: Settings): object {
  if (settings.failover !== undefined) throw new Error(`${word} is not a unit; a pod always stays with its volumes`)
  if (settings.limits?.tasks) throw new Error(`${word} is not a unit; all containers have the same limit of tasks`)
  const { spec } = workload
  const template = 'jobTemplate' in spec ? spec.jobTemplate.spec?.template : spec.template
  const pod: Pod['spec'] = template?.spec ?? { containers: [] }
  const isInit = pod.initContainers?.some(({ name }) => name === settings.container)
  const field = isInit ? 'initContainers' : 'containers'
  const containers = planContainers(pod[field] ?? [], word, settings)
  if ('jobTemplate' in spec) return { jobTemplate: { spec: { template: { spec: { [field]: containers } } } } }
  // The pods that a rollout is about to replace must not count.
  const group = { labelSelector: spec.selector, matchLabelKeys: ['pod-template-hash'] }
  const changes = {
    ...(containers && { [field]: containers }),
    ...(settings.spread && { topologySpreadConstraints: withMachineRule(pod.topologySpreadConstraints, group) }),
  }
  return Object.keys(changes).length > 0 ? { template: { spec: changes } } : {}
}

/** A merge patch replaces a list, so it must repeat the unchanged containers. */
function planContainers(all: readonly Container[], word: string, settings: Settings): object[] | undefined {
  const { container: name, probePort } = settings
  const wanted = buildResources(settings)
  if (wanted === undefined && probePort === undefined) return undefined
  const selected = all.filter((container) => name === undefined || container.name === name)
  if (selected.length === 0)
    throw new Error(`there is no container ${name}; the containers are ${all.map((each) => each.name).join(', ')}`)
  const probed = probePort === undefined ? undefined : findListener(selected, word, parseIntOrString(probePort))
  return all.map((container) => ({
    ...container,
    ...(wanted &&
      selected.includes(container) && { resources: mergeResources(container, wanted, selected.length === 1) }),
    ...(container === probed && { readinessProbe: buildProbe(settings) }),
  }))
}

/** Unless `overwrites`, adds only the missing amounts. A request defaults to its limit. */
function mergeResources({ resources = {} }: Container, wanted: Resources, overwrites: boolean): object {
  const merge = (current: object | undefined, amounts: Amounts, existing: object = {}): object => {
    const changes = Object.entries(amounts).filter(([resource]) => overwrites || !(resource in existing))
    return { ...current, ...Object.fromEntries(changes) }
  }
  const { requests, limits } = resources
  return {
    ...resources,
    ...(wanted.requests && { requests: merge(requests, wanted.requests, { ...limits, ...requests }) }),
    ...(wanted.limits && { limits: merge(limits, wanted.limits, limits) }),
  }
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

function buildResources({ cpu, memory, limits: given = {} }: Settings): Resources | undefined {
  const requests = omitUnset({ cpu, memory })
  const { tasks, ephemeralStorage } = given
  const limits = omitUnset({ cpu: given.cpu, memory: given.memory, tasks, 'ephemeral-storage': ephemeralStorage })
  return requests || limits ? { ...(requests && { requests }), ...(limits && { limits }) } : undefined
}

function omitUnset(amounts: Amounts): Amounts | undefined {
  const entries = Object.entries(amounts).filter(([, amount]) => amount)
  return entries.length > 0 ? Object.fromEntries(entries) : undefined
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
