/** `flotilla set requests`, `probe`, `replicas`, `spread`, `failover` and `budget`. The server validates the values. */

import { UNITS_NAMESPACE } from '../../../crds/group.ts'
import { DaemonSet, Deployment, type Pod, PodDisruptionBudget, StatefulSet, Unit } from '../../../crds/index.ts'
import { quantityNumber } from '../../../crds/kind/quantity.ts'
import { HorizontalPodAutoscaler } from '../../../crds/kubernetes/autoscaling.ts'
import { isParent, parentName } from '../../../crds/unit/unit-set.ts'
import { readFailoverOptions } from '../../../crds/unit/x-fleet.ts'
import { retryOnConflict, withResourceVersion } from '../../../lib/client/conflicts.ts'
import { objectPath } from '../../../lib/client/resources.ts'
import { typedClient } from '../../../lib/client/typed-client.ts'
import { budgetSelects } from '../../../lib/workloads/disruption.ts'
import { readObject } from '../client/objects.ts'
import { formatReference, type Reference, resolveReference } from '../client/reference.ts'
import type { Session } from '../client/session.ts'

type Workload = Deployment | StatefulSet | DaemonSet
type Application = Workload | Unit
type Container = Pod['spec']['containers'][number]

interface RequestOptions {
  readonly cpu?: string
  readonly memory?: string
  readonly container?: string
}

interface ProbeOptions {
  readonly port: string
  readonly path?: string
  readonly container?: string
}

const KINDS = [Deployment, StatefulSet, DaemonSet, Unit]
/** Only a preference, so that a replica still runs when few machines are left. */
const MACHINE_SPREAD = { topologyKey: 'kubernetes.io/hostname', maxSkew: 1, whenUnsatisfiable: 'ScheduleAnyway' }
const MAX_ATTEMPTS = 8
const MIN_MEMORY_BYTES = 2 ** 20

export async function setRequests(session: Session, word: string, options: RequestOptions): Promise<void> {
  const { cpu, memory } = options
  if (!cpu && !memory) throw new Error('pass --cpu, --memory or both')
  if (memory && !(quantityNumber(memory) >= MIN_MEMORY_BYTES))
    throw new Error(`--memory takes a size of at least 1Mi, such as 128Mi, not "${memory}"`)
  const wanted = { ...(cpu && { cpu }), ...(memory && { memory }) }
  await patchSpec(session, await resolveApplication(session, word), (application) => {
    if (isUnit(application)) return { resources: { requests: wanted } }
    const containers = selectContainers(application, options.container)
    return planContainers(application, containers, ({ resources }) => {
      const existing = { ...resources?.limits, ...resources?.requests }
      const changes = Object.entries(wanted).filter(([name]) => containers.length === 1 || !(name in existing))
      return { resources: { ...resources, requests: { ...resources?.requests, ...Object.fromEntries(changes) } } }
    })
  })
}

export async function setProbe(session: Session, word: string, options: ProbeOptions): Promise<void> {
  const { path } = options
  const port = parseIntOrString(options.port)
  const handler = path === undefined ? { tcpSocket: { port } } : { httpGet: { port, path } }
  await patchSpec(session, await resolveApplication(session, word), (application) => {
    if (isUnit(application)) {
      const removals = Object.keys(application.spec.readinessProbe ?? {}).map((field) => [field, null])
      return { readinessProbe: { ...Object.fromEntries(removals), ...handler } }
    }
    const containers = selectContainers(application, options.container)
    const listening = containers.find(({ ports }) =>
      ports?.some(({ name, containerPort }) => port === name || port === containerPort),
    )
    if (listening === undefined && typeof port === 'string')
      throw new Error(`${word} has no port named "${port}"; pass its number`)
    return planContainers(application, listening ? [listening] : containers.slice(0, 1), () => ({
      readinessProbe: handler,
    }))
  })
}

export async function setReplicas(session: Session, word: string, count: string): Promise<void> {
  const { api, out, signal } = session
  const replicas = parseIntOrString(count)
  if (typeof replicas === 'string') throw new Error(`the number of replicas must be a whole number, not "${count}"`)
  const reference = await resolveApplication(session, word)
  const client = typedClient(api)
  const scope = { namespace: reference.namespace ?? UNITS_NAMESPACE, signal }
  const { items } = await client.list(HorizontalPodAutoscaler, scope)
  const autoscaler = items.find(
    ({ spec: { scaleTargetRef: target } }) => target.kind === reference.type.kind && target.name === reference.name,
  )
  if (autoscaler) {
    const { name } = autoscaler.metadata
    const spec = { minReplicas: replicas, maxReplicas: Math.max(replicas, autoscaler.spec.maxReplicas) }
    await client.patch(HorizontalPodAutoscaler, name, { ...scope, type: 'merge', body: { spec } })
    return await out.line(`horizontalpodautoscaler/${scope.namespace}/${name} configured with a minimum of ${replicas}`)
  }
  await patchSpec(session, reference, (application) => {
    assertReplicated(application, word)
    return { replicas }
  })
}

/** Keeps an existing rule for machines. */
export async function setSpread(session: Session, word: string): Promise<void> {
  const withRule = (
    rules: readonly { readonly topologyKey?: string | undefined }[] = [],
    fields: object = {},
  ): readonly object[] =>
    rules.some(({ topologyKey }) => topologyKey === MACHINE_SPREAD.topologyKey)
      ? rules
      : [...rules, { ...MACHINE_SPREAD, ...fields }]
  await patchSpec(session, await resolveApplication(session, word), (application) => {
    assertReplicated(application, word)
    if (isUnit(application)) return { placement: { spread: withRule(application.spec.placement?.spread) } }
    const { selector, template } = application.spec
    // The pods that a rollout is about to replace must not count.
    const group = { labelSelector: selector, matchLabelKeys: ['pod-template-hash'] }
    return {
      template: {
        spec: { topologySpreadConstraints: withRule((template as Pod).spec.topologySpreadConstraints, group) },
      },
    }
  })
}

export async function setFailover(session: Session, word: string, failover: string): Promise<void> {
  await patchSpec(session, await resolveApplication(session, word), (application) => {
    if (!isUnit(application)) throw new Error(`${word} is not a unit; a pod always stays with its volumes`)
    const inFile = readFailoverOptions(application.spec.content).failover
    if (inFile !== undefined && inFile !== failover)
      throw new Error(`the unit file of ${word} has Failover=${inFile}; change that line, and apply the file`)
    return { failover }
  })
}

function assertReplicated({ spec }: Application, word: string): void {
  if (!('replicas' in spec))
    throw new Error(`${word} has no replicas; name a Deployment, a StatefulSet or a replicated unit`)
}

export async function setBudget(session: Session, word: string, limit: string): Promise<void> {
  const { api, out, signal } = session
  const reference = await resolveApplication(session, word)
  const application = await readApplication(session, reference)
  const labels = readMemberLabels(application) ?? {}
  const client = typedClient(api)
  const scope = { namespace: reference.namespace ?? UNITS_NAMESPACE, signal }
  const maxUnavailable = parseIntOrString(limit)

  const { items } = await client.list(PodDisruptionBudget, scope)
  const existing = items.find((budget) => budgetSelects(budget, { metadata: { name: reference.name, labels } }))
  if (existing) {
    const body = { spec: { maxUnavailable, minAvailable: null } }
    await client.patch(PodDisruptionBudget, existing.metadata.name, { ...scope, type: 'merge', body })
    return await out.line(`poddisruptionbudget/${scope.namespace}/${existing.metadata.name} configured`)
  }
  // An empty selector would cover the whole namespace.
  if (Object.keys(labels).length === 0)
    throw new Error(`${word} has no labels for a budget to select; add some to its manifest`)
  const selector = isUnit(application) ? { matchLabels: labels } : application.spec.selector
  const name = reference.name
    .toLowerCase()
    .split(/[^a-z0-9]/)
    .filter(Boolean)
    .join('-')
  await client.create(
    PodDisruptionBudget,
    { metadata: { name, namespace: scope.namespace }, spec: { selector, maxUnavailable } },
    scope,
  )
  await out.line(`poddisruptionbudget/${scope.namespace}/${name} created`)
}

async function resolveApplication(session: Session, word: string): Promise<Reference> {
  const reference = await resolveReference(session, word)
  if (KINDS.some(({ group, kind }) => group === reference.type.group && kind === reference.type.kind)) return reference
  const scale = `flotilla compose -p ${reference.namespace} scale ${reference.name}=COUNT`
  const hint = reference.type.kind === 'Service' ? `; to scale a Compose service: ${scale}` : ''
  throw new Error(`${word} is not a unit, a Deployment, a StatefulSet or a DaemonSet${hint}`)
}

async function readApplication({ api, signal }: Session, { type, namespace, name }: Reference): Promise<Application> {
  const application = (await readObject(api, type, name, { namespace, signal })) as Application
  const parent = isUnit(application) ? parentName(application) : undefined
  if (parent) throw new Error(`${name} is an instance; change ${parent} instead`)
  return application
}

/** `plan` returns a merge patch of the spec. */
async function patchSpec(
  session: Session,
  reference: Reference,
  plan: (application: Application) => object,
): Promise<void> {
  const { api, out, signal } = session
  const path = objectPath(reference.type, reference.name, reference.namespace)
  const isChanged = await retryOnConflict(MAX_ATTEMPTS, async () => {
    const application = await readApplication(session, reference)
    const body = withResourceVersion({ spec: plan(application) }, application.metadata.resourceVersion)
    const { value } = await api.request('PATCH', path, { body, contentType: 'application/merge-patch+json', signal })
    return (value as Application).metadata.generation !== application.metadata.generation
  })
  const name = formatReference(reference)
  await out.line(isChanged ? `${name} configured; "flotilla status ${name}" shows the rollout` : `${name} unchanged`)
}

function isUnit(application: Application): application is Unit {
  return application.kind === Unit.kind
}

function readMemberLabels(application: Application): Readonly<Record<string, string>> | undefined {
  if (!isUnit(application)) return (application.spec.template as Pod).metadata.labels
  return isParent(application) ? application.spec.template?.labels : application.metadata.labels
}

/** Without `name`, returns all. */
function selectContainers({ spec }: Workload, name?: string): Container[] {
  const { containers } = (spec.template as Pod).spec
  const selected = containers.filter((container) => name === undefined || container.name === name)
  if (selected.length > 0) return selected
  throw new Error(`there is no container ${name}; the containers are ${containers.map((each) => each.name).join(', ')}`)
}

/** A merge patch replaces a list, so it must repeat the unchanged containers. */
function planContainers(
  workload: Workload,
  selected: readonly Container[],
  change: (container: Container) => object,
): object {
  const containers = selectContainers(workload).map((container) =>
    selected.includes(container) ? { ...container, ...change(container) } : container,
  )
  return { template: { spec: { containers } } }
}

function parseIntOrString(text: string): number | string {
  return /^\d+$/.test(text) ? Number(text) : text
}
