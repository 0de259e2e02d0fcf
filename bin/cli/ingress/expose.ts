/** `flotilla expose`: creates the Service and Ingress that publish a unit or Deployment. */

import { isIP } from 'node:net'
import type { ApiObject } from '../../../crds/kind/kind.ts'
import { selects } from '../../../crds/kind/label-selector.ts'
import type { Deployment, Service } from '../../../crds/kubernetes/index.ts'
import { checkSubdomain } from '../../../crds/kubernetes/shared/names.ts'
import { LAST_APPLIED } from '../../../crds/kubernetes/well-known-keys.ts'
import type { Unit } from '../../../crds/unit/unit.ts'
import { readAcmeSettings } from '../../../lib/acme/settings.ts'
import { isOrderable, readZones } from '../../../lib/acme/zones.ts'
import { objectPath, qualifiedName, type ResourceType, SERVICES, UNITS } from '../../../lib/client/resources.ts'
import { HTTPS_REDIRECT } from '../../../lib/ingress/annotations.ts'
import { CLASS_NAME, type Ingress } from '../../../lib/ingress/class.ts'
import { planIngresses } from '../../../lib/ingress/plan.ts'
import { applyObject } from '../../../lib/manifests/apply-object.ts'
import { readObject, renderObjects } from '../client/objects.ts'
import type { Session } from '../client/session.ts'
import { asUnit, unitNameOf } from '../units/units.ts'
import { deploymentTarget, type Target, toDnsLabel, UNIT_NAMESPACE, unitTarget } from './expose-target.ts'
import { DEPLOYMENTS, FORBIDDEN, findObject, INGRESSES, type Routing, readRouting } from './objects.ts'

export interface ExposeOptions {
  readonly host: readonly string[]
  readonly port?: string
  readonly path: string
  readonly name?: string
  readonly namespace?: string
  readonly tls: boolean
  readonly tlsSecret?: string
  readonly dryRun?: boolean
  readonly output?: 'yaml' | 'json'
}

/** Marks the objects that this command may update; the value is the exposed object. */
const EXPOSES = 'flotilla.dev/exposes'
const SERVICE_PORT = 80

interface Plan {
  readonly target: Target
  readonly name: string
  readonly hosts: readonly string[]
  readonly path: string
  /** `isExpected` is false if it is unknown whether the certificate will exist. */
  readonly tls: { readonly secretName: string; readonly isExpected: boolean } | undefined
}

export async function expose(session: Session, word: string, options: ExposeOptions): Promise<void> {
  const { out } = session
  const hosts = checkOptions(options)
  const target = await readTarget(session, word, options)
  const { namespace, reference, changedUnit } = target
  const name = options.name ?? toDnsLabel(reference.slice(reference.indexOf('/') + 1).replace(/\.service$/, ''))
  const routing = await readRouting(session, namespace)
  const route = { target, name, hosts, path: options.path }
  const plan = { ...route, tls: chooseTls(route, options, routing) }
  const reusedPort = findReusablePort(await findObject<Service>(session, SERVICES, name, namespace), plan)
  const ingress = ingressOf(plan, reusedPort ?? SERVICE_PORT)
  checkRouting(ingress, plan, routing)
  const objects: [ResourceType, ApiObject][] = [[INGRESSES, ingress]]
  if (reusedPort === undefined) objects.unshift([SERVICES, serviceOf(plan)])

  // A dry run comes first, so that a rejected object leaves nothing half done.
  const checked = await write(session, changedUnit, objects, true)
  const { lines, warnings } = options.dryRun ? checked : await write(session, changedUnit, objects, false)
  for (const warning of warnings) out.note(`Warning: ${warning}`)
  if (options.output !== undefined) {
    const all = [...(changedUnit ? [manifestOf(changedUnit)] : []), ...objects.map(([, object]) => object)]
    return await out.write(renderObjects(all, options.output, true))
  }
  for (const line of lines) await out.line(options.dryRun ? `${line} (server dry run)` : line)
  for (const host of hosts) await out.line(`${plan.tls?.isExpected ? 'https' : 'http'}://${host}${plan.path}`)
  if (!options.dryRun) out.note(`To check the route and certificate, run: flotilla why ingress/${namespace}/${name}`)
}

function checkOptions({ host, path, tls, tlsSecret }: ExposeOptions): string[] {
  if (!tls && tlsSecret !== undefined) throw new Error('--tls-secret and --no-tls cannot be used together')
  if (!path.startsWith('/')) throw new Error(`--path must start with "/", but is ${JSON.stringify(path)}`)
  const hosts = [...new Set(host.map((one) => one.toLowerCase()))]
  const invalid = hosts.find((one) => isIP(one) !== 0 || checkSubdomain(one.replace(/^\*\./, '')) !== undefined)
  if (invalid !== undefined)
    throw new Error(`--host must be a DNS name such as shop.example, but is ${JSON.stringify(invalid)}`)
  return hosts
}

async function readTarget({ api, signal }: Session, word: string, options: ExposeOptions): Promise<Target> {
  const deployment = /^(?:deployments?|deploy)(?:\.apps)?\/(.+)$/i.exec(word)?.[1]
  if (deployment !== undefined) {
    const object = await readObject(api, DEPLOYMENTS, deployment, {
      namespace: options.namespace ?? api.namespace,
      signal,
    })
    return deploymentTarget(object as unknown as Readonly<Deployment>, options.port)
  }
  if (word.includes('/') && !/^(?:units?|un)(?:\.flotilla\.dev)?\//i.test(word))
    throw new Error(`cannot expose "${word}"; specify unit/NAME or deployment/NAME`)
  if ((options.namespace ?? UNIT_NAMESPACE) !== UNIT_NAMESPACE)
    throw new Error(`only Services in the namespace "${UNIT_NAMESPACE}" can select units; omit --namespace`)
  return unitTarget(asUnit(await readObject(api, UNITS, unitNameOf(word), { signal })), options.port)
}

/** Shares the certificate of an Ingress in the namespace that already has these hosts. */
function chooseTls(
  { target, name, hosts }: Omit<Plan, 'tls'>,
  options: ExposeOptions,
  { ingresses, classes }: Routing,
): Plan['tls'] {
  if (options.tlsSecret !== undefined) return { secretName: options.tlsSecret, isExpected: true }
  if (!options.tls) return undefined
  const builtIn = classes === FORBIDDEN ? undefined : classes.find(({ metadata }) => metadata.name === CLASS_NAME)
  const isEnabled = readAcmeSettings(builtIn?.metadata) !== undefined
  for (const { metadata, spec } of ingresses) {
    const secretName = spec?.tls?.find((entry) => hosts.every((host) => entry.hosts?.includes(host)))?.secretName
    if (secretName && metadata.namespace === target.namespace)
      return { secretName, isExpected: isEnabled || metadata.annotations?.[HTTPS_REDIRECT] === 'true' }
  }
  const isPossible =
    (isEnabled || classes === FORBIDDEN) && hosts.every((host) => isOrderable(readZones(builtIn?.metadata), host))
  return isPossible ? { secretName: `${name}-tls`, isExpected: isEnabled } : undefined
}

/** The port of a user's own Service that already leads to the target. Throws if the name is taken otherwise. */
function findReusablePort(service: Readonly<Service> | undefined, { target, name }: Plan): number | undefined {
  if (service === undefined || service.metadata.annotations?.[EXPOSES] === target.reference) return undefined
  const { selector = {}, ports = [] } = service.spec
  const found = ports.find(
    ({ port, targetPort = port, protocol }) =>
      protocol === 'TCP' && [target.port, target.portName].includes(targetPort),
  )
  if (found && Object.keys(selector).length > 0 && selects({ matchLabels: selector }, target.labels)) return found.port
  throw new Error(
    `Service ${name} exists and does not lead to port ${target.port} of ${target.reference}; choose another name with --name`,
  )
}

/** Throws if the Ingress would replace other routes, or would not be served. */
function checkRouting(wanted: ApiObject, { name, target, hosts, path }: Plan, { ingresses, classes }: Routing): void {
  const existing = ingresses.find(({ metadata }) => metadata.name === name && metadata.namespace === target.namespace)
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
  if (classes === FORBIDDEN) return
  // Ties go to the older Ingress, and timestamps have a resolution of one second.
  const creationTimestamp = existing?.metadata.creationTimestamp ?? '9999-01-01T00:00:00Z'
  const planned = { ...wanted, metadata: { ...wanted.metadata, creationTimestamp } } as unknown as Ingress
  const { verdicts } = planIngresses([...ingresses.filter((one) => one !== existing), planned], classes)
  const [problem] = verdicts.get(`${target.namespace}/${name}`)?.problems ?? []
  if (problem) throw new Error(`cannot expose ${target.reference}: ${problem.message}`)
}

function serviceOf({ target: { reference, namespace, selector, port }, name }: Plan): ApiObject {
  return {
    apiVersion: 'v1',
    kind: 'Service',
    metadata: { name, namespace, annotations: { [EXPOSES]: reference } },
    spec: { selector, ports: [{ name: 'http', port: SERVICE_PORT, protocol: 'TCP', targetPort: port }] },
  }
}

function ingressOf({ target: { reference, namespace }, name, hosts, path, tls }: Plan, port: number): ApiObject {
  const paths = () => [{ path, pathType: 'Prefix', backend: { service: { name, port: { number: port } } } }]
  const annotations = { [EXPOSES]: reference, ...(tls?.isExpected && { [HTTPS_REDIRECT]: 'true' }) }
  return {
    apiVersion: 'networking.k8s.io/v1',
    kind: 'Ingress',
    metadata: { name, namespace, annotations },
    spec: {
      ingressClassName: CLASS_NAME,
      ...(tls && { tls: [{ hosts, secretName: tls.secretName }] }),
      rules: hosts.map((host) => ({ host, http: { paths: paths() } })),
    },
  }
}

/** The Unit without the fields that the server and the scheduler set. */
function manifestOf({ apiVersion, kind, metadata: { name, labels, annotations }, spec }: Unit): ApiObject {
  const { [LAST_APPLIED]: _applied, ...own } = annotations ?? {}
  const { machineName: _machine, ...unbound } = spec
  const metadata = { name, ...(labels && { labels }), ...(Object.keys(own).length > 0 && { annotations: own }) }
  return { apiVersion, kind, metadata, spec: unbound }
}

async function write(
  { api, signal }: Session,
  unit: Unit | undefined,
  objects: readonly (readonly [ResourceType, ApiObject])[],
  dryRun: boolean,
): Promise<{ readonly lines: string[]; readonly warnings: string[] }> {
  const [lines, warnings]: [string[], string[]] = [[], []]
  if (unit !== undefined) {
    const { name, uid, labels } = unit.metadata
    const body = { metadata: { uid, labels }, spec: { ports: unit.spec.ports, template: unit.spec.template } }
    const call = { contentType: 'application/merge-patch+json', query: { dryRun: dryRun ? 'All' : undefined } }
    await api.request('PATCH', objectPath(UNITS, name), { ...call, body, signal })
    lines.push(`${qualifiedName(UNITS, name)} configured`)
  }
  for (const [type, object] of objects) {
    const applied = await applyObject(api, type, object, { dryRun, signal })
    lines.push(`${qualifiedName(type, object.metadata.name)} ${applied.outcome}`)
    warnings.push(...applied.warnings)
  }
  return { lines, warnings }
}
