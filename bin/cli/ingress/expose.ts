/** `flotilla expose`: creates the Service and Ingress that publish a unit, a workload or a Compose service. */

import { EXPOSES } from '../../../crds/keys/ingress.ts'
import { parseTimeoutMs } from '../../../crds/kind/duration.ts'
import type { ApiObject } from '../../../crds/kind/kind.ts'
import { selects } from '../../../crds/kind/label-selector.ts'
import { isComposeObject } from '../../../crds/kubernetes/compose-labels.ts'
import type { Service } from '../../../crds/kubernetes/index.ts'
import { LAST_APPLIED } from '../../../crds/kubernetes/well-known-keys.ts'
import type { Unit } from '../../../crds/unit/unit.ts'
import { retryOnConflict } from '../../../lib/client/conflicts.ts'
import { isForeignRouteConflict } from '../../../lib/client/message-compat.ts'
import {
  DEPLOYMENTS,
  INGRESSES,
  JOBS,
  NETWORK_POLICIES,
  qualifiedName,
  type ResourceType,
  SERVICES,
  STATEFUL_SETS,
  UNITS,
} from '../../../lib/client/resources.ts'
import { workloadName } from '../../../lib/domain/compose/names.ts'
import { type Applied, applyObject } from '../../../lib/domain/manifests/apply-object.ts'
import { patchObject, readObject, readObjectIfExists } from '../../../lib/domain/operations/client/objects.ts'
import { renderObjects } from '../../../lib/domain/operations/client/render.ts'
import type { Change } from '../../../lib/domain/operations/rollout/change.ts'
import { unitNameOf } from '../../../lib/domain/operations/units/units.ts'
import type { Session } from '../client/session.ts'
import { checkExposure, NotServedError, readReach } from './expose-check.ts'
import { handleFailedCheck } from './expose-revert.ts'
import { type Target, toDnsLabel, UNIT_NAMESPACE, unitTarget, workloadTarget } from './expose-target.ts'
import { type Routing, readRouting } from './objects.ts'
import type { Reach } from './proxy-checks.ts'
import {
  buildIngress,
  buildRoutePolicy,
  buildRouteService,
  checkRouteIsServed,
  chooseTls,
  findIngress,
  HTTP_SUFFIX,
  normalizeHosts,
  type Route,
} from './route.ts'

export interface ExposeOptions {
  readonly host: readonly string[]
  readonly port?: string
  readonly path: string
  readonly name?: string
  readonly namespace?: string
  readonly tls: boolean
  readonly tlsSecret?: string
  readonly dryRun?: boolean
  /** False with `--no-wait`. */
  readonly wait: boolean
  readonly timeout: string
  readonly output?: 'yaml' | 'json'
}

/** Agents update the status of a failing unit often. */
const MAX_CONFLICTS = 20
const WORKLOAD_WORDS: readonly (readonly [RegExp, typeof DEPLOYMENTS | typeof STATEFUL_SETS])[] = [
  [/^(?:deployments?|deploy)(?:\.apps)?$/i, DEPLOYMENTS],
  [/^(?:statefulsets?|sts)(?:\.apps)?$/i, STATEFUL_SETS],
]

export async function expose(session: Session, word: string, options: ExposeOptions): Promise<void> {
  const { api, out, signal } = session
  const hosts = checkOptions(options)
  const timeoutMs = parseTimeoutMs(options.timeout)
  const target = await readTarget(session, word, options)
  const { namespace, reference, selector, port, changedUnit } = target
  const name = options.name ?? chooseName(target)
  const routing = await readRouting(session, namespace)
  const tls = chooseTls({ namespace, name, hosts }, { isWanted: options.tls, secretName: options.tlsSecret }, routing)
  const marks = { annotations: { [EXPOSES]: reference } }
  const isComposeService = isComposeObject({ metadata: target })
  const admitsProxies = !isComposeService && !reference.startsWith('unit/')
  const route: Route = { namespace, name, hosts, path: options.path, tls, selector, port, marks, admitsProxies }
  checkExistingIngress(route, target, routing)
  const reusedPort = findReusablePort(await readObjectIfExists(api, SERVICES, name, { namespace, signal }), target)
  const ingress = buildIngress(route, reusedPort)
  checkRouteIsServed(ingress, routing, reference)
  const objects: [ResourceType, ApiObject][] = [[INGRESSES, ingress]]
  if (isComposeService) objects.unshift([NETWORK_POLICIES, await planPolicy(session, route, target)])
  if (reusedPort === undefined) objects.unshift([SERVICES, buildRouteService(route)])

  // A dry run comes first, so that a rejected object leaves nothing half done.
  const checked = await write(session, changedUnit, objects, true)
  refuseForeignRoute(reference, checked.warnings)
  const isChecked = options.wait && !options.dryRun
  const isUpdate = checked.changes.length > 0 && findIngress(routing, namespace, name) !== undefined
  const reachBefore: Reach = isChecked && isUpdate ? await readReach(session, name, target) : new Map()
  const { lines, warnings, changes } = options.dryRun ? checked : await write(session, changedUnit, objects, false)
  for (const warning of new Set(warnings)) out.note(`Warning: ${warning}`)
  const check = async (): Promise<void> => {
    if (!isChecked) return
    await checkExposure(session, name, target, timeoutMs).catch(async (error: unknown) => {
      if (!(error instanceof NotServedError)) throw error
      throw await handleFailedCheck(session, error, { ingress: `ingress/${namespace}/${name}`, changes, reachBefore })
    })
  }
  if (options.output !== undefined) {
    const all = [...(changedUnit ? [manifestOf(changedUnit)] : []), ...objects.map(([, object]) => object)]
    await out.write(renderObjects(all, options.output, true))
    return await check()
  }
  for (const line of lines) await out.line(options.dryRun ? `${line} (server dry run)` : line)
  await check()
  for (const host of hosts) await out.line(`${tls?.isExpected ? 'https' : 'http'}://${host}${route.path}`)
  if (options.dryRun) return
  out.note(`To check the route and certificate, run: flotilla why ingress/${namespace}/${name}`)
}

function refuseForeignRoute(reference: string, warnings: readonly string[]): void {
  const conflict = warnings.find(isForeignRouteConflict)
  if (conflict !== undefined) throw new Error(`cannot expose ${reference}: ${conflict}`)
}

function checkOptions({ host, path, tls, tlsSecret }: ExposeOptions): string[] {
  if (!tls && tlsSecret !== undefined) throw new Error('--tls-secret and --no-tls cannot be used together')
  if (!path.startsWith('/')) throw new Error(`--path must start with "/", but is ${JSON.stringify(path)}`)
  return normalizeHosts(host, '--host')
}

async function readTarget(session: Session, word: string, options: ExposeOptions): Promise<Target> {
  const { api, signal } = session
  const [kind = '', ...path] = word.split('/')
  const name = path.at(-1)
  const ownNamespace = path.slice(0, -1).join('/')
  const namespace = ownNamespace || (options.namespace ?? api.namespace)
  const [, type] = WORKLOAD_WORDS.find(([pattern]) => pattern.test(kind)) ?? []
  if (name && type !== undefined) {
    const workload = await readObject(api, type, name, { namespace, signal })
    return workloadTarget(type.singular, workload, options.port)
  }
  if (name && /^(?:services?|svc)$/i.test(kind)) return await readComposeTarget(session, namespace, name, options)
  if (name !== undefined && !/^(?:units?|un)(?:\.flotilla\.dev)?$/i.test(kind))
    throw new Error(
      `cannot expose "${word}"; specify unit/NAME or deployment/NAME, statefulset/NAME, or service/NAME of a Compose project`,
    )
  if ((options.namespace ?? UNIT_NAMESPACE) !== UNIT_NAMESPACE)
    throw new Error(`only Services in the namespace "${UNIT_NAMESPACE}" can select units; omit --namespace`)
  return unitTarget(await readObject(api, UNITS, unitNameOf(word), { signal }), options.port)
}

async function readComposeTarget(
  { api, signal }: Session,
  namespace: string,
  serviceName: string,
  { port }: ExposeOptions,
): Promise<Target> {
  for (const type of [DEPLOYMENTS, STATEFUL_SETS, JOBS]) {
    const workload = await readObjectIfExists(api, type, workloadName(serviceName), { namespace, signal })
    if (workload && isComposeObject(workload)) return workloadTarget(type.singular, workload, port)
  }
  throw new Error(
    `the namespace "${namespace}" has no Compose service "${serviceName}"; name its project with --namespace, or specify deployment/NAME or statefulset/NAME`,
  )
}

function chooseName({ reference }: Target): string {
  const [kind, objectName = ''] = reference.split('/')
  const name = toDnsLabel(objectName.replace(/\.service$/, ''))
  return kind === 'unit' || kind === 'deployment' ? name : `${name}${HTTP_SUFFIX}`
}

async function planPolicy({ api, signal }: Session, route: Route, { reference }: Target): Promise<ApiObject> {
  const existing = await readObjectIfExists(api, NETWORK_POLICIES, route.name, { namespace: route.namespace, signal })
  if (existing && existing.metadata.annotations?.[EXPOSES] !== reference)
    throw new Error(
      `NetworkPolicy ${route.name} exists and was not created for ${reference}; choose another name with --name`,
    )
  return buildRoutePolicy(route)
}

/** The port of a user's own Service that already leads to the target. Throws if the name is taken otherwise. */
function findReusablePort(service: Readonly<Service> | undefined, target: Target): number | undefined {
  if (service === undefined || service.metadata.annotations?.[EXPOSES] === target.reference) return undefined
  const { selector = {}, ports = [] } = service.spec
  const found = ports.find(
    ({ port, targetPort = port, protocol }) =>
      protocol === 'TCP' && [target.port, target.portName].includes(targetPort),
  )
  if (found && Object.keys(selector).length > 0 && selects({ matchLabels: selector }, target.labels)) return found.port
  throw new Error(
    `Service ${service.metadata.name} exists and does not lead to port ${target.port} of ${target.reference}; choose another name with --name`,
  )
}

/** Throws if the Ingress would replace other routes. */
function checkExistingIngress({ namespace, name, hosts, path }: Route, target: Target, routing: Routing): void {
  const existing = findIngress(routing, namespace, name)
  if (existing && isComposeObject(existing))
    throw new Error(
      `Ingress ${name} comes from "x-flotilla" in the Compose file; change it there, or choose another name with --name`,
    )
  if (existing && existing.metadata.annotations?.[EXPOSES] !== target.reference)
    throw new Error(
      `Ingress ${name} exists and was not created for ${target.reference}; choose another name with --name`,
    )
  for (const { host = '', http } of existing?.spec?.rules ?? [])
    for (const route of http?.paths ?? [])
      if (!hosts.includes(host) || route.path !== path)
        throw new Error(
          `Ingress ${name} already serves ${host}${route.path}; repeat its --host and --path, choose another --name, or delete it first`,
        )
}

/** The Unit without the fields that the server and the scheduler set. */
function manifestOf({ apiVersion, kind, metadata: { name, labels, annotations }, spec }: Unit): ApiObject {
  const { [LAST_APPLIED]: _applied, ...own } = annotations ?? {}
  const { machineName: _machine, ...unbound } = spec
  const metadata = { name, ...(labels && { labels }), ...(Object.keys(own).length > 0 && { annotations: own }) }
  return { apiVersion, kind, metadata, spec: unbound }
}

interface Written {
  readonly lines: string[]
  readonly warnings: string[]
  readonly changes: Change[]
}

/** Each write is conditional on the version that was read, so that a revert undoes no other client's change. */
async function write(
  session: Session,
  unit: Unit | undefined,
  objects: readonly (readonly [ResourceType, ApiObject])[],
  dryRun: boolean,
): Promise<Written> {
  const { api, signal } = session
  const written: Written = { lines: [], warnings: [], changes: [] }
  const record = (type: ResourceType, { outcome, before, object, warnings }: Applied): void => {
    const { namespace, name } = object.metadata
    written.lines.push(`${qualifiedName(type, name)} ${outcome}`)
    written.warnings.push(...warnings)
    if (outcome !== 'unchanged') written.changes.push({ type, namespace, name, before, after: object })
  }
  if (unit !== undefined) record(UNITS, await retryOnConflict(MAX_CONFLICTS, () => patchUnit(session, unit, dryRun)))
  for (const [type, object] of objects)
    record(type, await applyObject(api, type, object, { dryRun, isConditional: true, signal }))
  return written
}

async function patchUnit({ api, signal }: Session, { metadata, spec }: Unit, dryRun: boolean): Promise<Applied> {
  const { name, uid, labels } = metadata
  const before = await readObject(api, UNITS, name, { signal })
  const { resourceVersion } = before.metadata
  const warnings: string[] = []
  const object = await patchObject(api, UNITS, name, {
    isDryRun: dryRun,
    body: { metadata: { uid, resourceVersion, labels }, spec: { ports: spec.ports, template: spec.template } },
    signal,
    onWarning: (text) => warnings.push(text),
  })
  return { outcome: 'configured', before, object, warnings }
}
