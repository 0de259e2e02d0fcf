/** Explains where requests to an Ingress fail: class, machines, host, certificate, Service or endpoints. Pure. */

import { INGRESS_CONTROLLER } from '../../../crds/keys/ingress.ts'
import { activationCommand } from '../../../crds/kind/inactive.ts'
import type { Secret, Service } from '../../../crds/kubernetes/index.ts'
import type { Machine } from '../../../crds/machine/machine.ts'
import { findCondition } from '../../../lib/controller/conditions.ts'
import { lastAttempt } from '../../../lib/domain/acme/attempts.ts'
import { isRouted } from '../../../lib/domain/acme/requests.ts'
import { readAcmeSettings } from '../../../lib/domain/acme/settings.ts'
import { describeCertificate, type Finding, FORBIDDEN } from '../../../lib/domain/diagnosis/certificate.ts'
import type { Explanation } from '../../../lib/domain/diagnosis/report.ts'
import { describeCertManagerFix, usesCertManager } from '../../../lib/domain/ingress/acme.ts'
import { resolvePort } from '../../../lib/domain/ingress/backends.ts'
import {
  addClassCommand,
  CLASS_NAME,
  classNameOf,
  defaultClassOf,
  INGRESS_READY,
  type Ingress,
  type IngressClass,
} from '../../../lib/domain/ingress/class.ts'
import { FIREWALL_BLOCKED, isExcluded } from '../../../lib/domain/ingress/machines.ts'
import { type IngressVerdict, planIngresses, type Route } from '../../../lib/domain/ingress/plan.ts'
import { readUsers } from '../../../lib/domain/ingress/secrets.ts'
import { bracketed } from '../../../lib/http/host.ts'
import { abbreviateList } from '../../../lib/util/text.ts'
import type { ProxyFinding } from './proxy-failures.ts'

export interface Routing {
  /** Of all namespaces in which the caller may list them. */
  readonly ingresses: readonly Readonly<Ingress>[]
  readonly classes: readonly Readonly<IngressClass>[] | typeof FORBIDDEN
}

export interface Backend {
  readonly isHidden?: boolean
  readonly service: Readonly<Service> | undefined
  /** Undefined if the Service is missing, or the user may not read what it selects. */
  readonly explanation: Explanation | undefined
  /** Why proxies cannot connect to its endpoints, by the name of the port. */
  readonly reports?: ReadonlyMap<string, readonly ProxyFinding[]> | undefined
}

export interface IngressSnapshot extends Routing {
  readonly verdict: IngressVerdict
  /** Undefined if the user may not list them. */
  readonly machines: readonly Readonly<Machine>[] | undefined
  readonly secrets: ReadonlyMap<string, Readonly<Secret> | undefined | typeof FORBIDDEN>
  /** By Service name. */
  readonly backends: ReadonlyMap<string, Backend>
  readonly lacksCertManager?: boolean
  readonly now: Date
}

const MAX_SHOWN = 8
/** The problems of a served Ingress that cost it a route. */
const LOST_ROUTES = new Set([
  'HostTaken',
  'PathTaken',
  'InvalidHost',
  'InvalidPath',
  'UnsupportedBackend',
  'CanaryNotApplied',
])
export const NO_ADDRESS = 'NoAddress'

/** A user who may not list the classes gets the answer for a fleet that has only the built-in one. */
export function computeVerdicts({ ingresses, classes }: Routing): ReadonlyMap<string, IngressVerdict> {
  const annotations = { 'ingressclass.kubernetes.io/is-default-class': 'true' }
  const builtIn = { metadata: { name: CLASS_NAME, annotations }, spec: { controller: INGRESS_CONTROLLER } }
  const known = classes === FORBIDDEN ? [builtIn as unknown as IngressClass] : classes
  return planIngresses(ingresses, known).verdicts
}

export interface IngressExplanation extends Explanation {
  /** A failure of the Ingress itself, as opposed to the endpoints of its Services. */
  readonly failure?: Finding | undefined
}

export function explainIngress(snapshot: IngressSnapshot): IngressExplanation {
  const { state, problems, ingress } = snapshot.verdict
  const { name, namespace } = ingress.metadata
  if (state === 'OtherClass') return explainOtherClass(snapshot)
  if (state === 'Inactive') {
    const because = ['it was stored by a release that did not route Ingresses']
    return { verdict: 'is inactive', tone: 'warn', because, next: [activationCommand(`ingress/${name}`, namespace)] }
  }
  const edit = `kubectl edit ingress ${name} -n ${namespace}`
  if (state === 'Blocked') {
    const because = problems.length > 0 ? problems.map(({ message }) => message) : ['it has no routes']
    const failure = { tone: 'bad', reason: problems[0]?.reason ?? 'NoRoutes', description: because.join('; ') } as const
    return { verdict: 'is not served', tone: 'bad', because, next: [edit], failure }
  }
  const proxies = checkProxies(snapshot)
  const routes = snapshot.verdict.routes.map((route) => checkRoute(snapshot, route))
  const authentication = checkAuthentication(snapshot)
  const findings: Finding[] = [
    ...proxies,
    ...problems.map(({ reason, message }): Finding => {
      return { tone: 'warn', description: message, next: edit, reason: LOST_ROUTES.has(reason) ? reason : undefined }
    }),
    ...authentication,
    ...checkCertificates(snapshot),
    ...routes.flat(),
  ]
  const failures = findings.filter(({ tone }) => tone !== 'good')
  const isDown =
    [...proxies, ...authentication].some(({ tone }) => tone === 'bad') ||
    routes.every(([first]) => first?.tone === 'bad')
  const steps = failures.length > 0 ? failures.flatMap(({ next }) => next ?? []) : tryCommand(snapshot)
  return {
    verdict: isDown ? 'cannot serve requests' : failures.length > 0 ? 'is served, with problems' : 'is served',
    tone: isDown ? 'bad' : failures.length > 0 ? 'warn' : 'good',
    because: summarize(findings),
    next: [...new Set(steps)].slice(0, MAX_SHOWN),
    failure: findings.findLast(({ reason }) => reason !== undefined),
  }
}

/** Keeps the order, and shortens healthy findings and failures separately. */
function summarize(findings: readonly Finding[]): string[] {
  const first = (isGood: boolean) => findings.filter(({ tone }) => (tone === 'good') === isGood).slice(0, MAX_SHOWN * 2)
  const shown = new Set([...first(true), ...first(false)])
  const rest = findings.length - shown.size
  return [
    ...findings.filter((one) => shown.has(one)).map(({ description }) => description),
    ...(rest > 0 ? [`and ${rest} more`] : []),
  ]
}

function explainOtherClass({ verdict: { ingress }, classes }: IngressSnapshot): IngressExplanation {
  const { name, namespace } = ingress.metadata
  const known = classes === FORBIDDEN ? [] : classes
  const className = classNameOf(ingress) ?? defaultClassOf(known)?.metadata.name
  const controller = known.find(({ metadata }) => metadata.name === className)?.spec?.controller
  const next = [
    `to have Flotilla serve it, set ingressClassName: ${CLASS_NAME} with: kubectl edit ingress ${name} -n ${namespace}`,
  ]
  if (className !== undefined && (controller !== undefined || classes === FORBIDDEN)) {
    const because = [`its class ${className} belongs to ${controller ?? 'another controller, or does not exist'}`]
    return { verdict: 'is not served by Flotilla', tone: 'warn', because, next }
  }
  const description =
    className === undefined
      ? 'it names no class, and no class is the default'
      : `IngressClass ${className} does not exist`
  const isOwn = className === CLASS_NAME
  const failure = { tone: 'bad', reason: 'ClassNotFound', description } as const
  return {
    verdict: 'is not served',
    tone: 'bad',
    because: [description],
    next: isOwn ? [CHECK_CONTROLLERS] : [...(className ? [addClassCommand(className)] : []), ...next],
    failure,
  }
}

const CHECK_CONTROLLERS = 'check that the controllers are running ("systemctl status flotilla-controllers" on a server)'

function listAddresses({ status }: Ingress): string[] {
  return (status?.loadBalancer?.ingress ?? []).flatMap(({ ip, hostname }) => ip ?? hostname ?? [])
}

function checkProxies({ verdict, machines = [] }: IngressSnapshot): Finding[] {
  const addresses = listAddresses(verdict.ingress)
  const failures = machines.flatMap(({ metadata: { name }, status }): Finding[] => {
    const condition = findCondition(status?.conditions, INGRESS_READY)
    if (condition?.status !== 'False' && condition?.reason !== FIREWALL_BLOCKED) return []
    return [
      {
        tone: 'warn',
        description: `${name} does not serve it: ${condition.message}`,
        next: `flotilla why machine/${name}`,
      },
    ]
  })
  if (addresses.length > 0) {
    const description = `its addresses are ${abbreviateList(addresses, MAX_SHOWN)}; DNS must resolve its hosts to them`
    return [{ tone: 'good', description }, ...failures]
  }
  if (machines.length > 0 && machines.every(isExcluded)) {
    const description = 'it has no address, because every machine is excluded from the Ingress'
    return [{ tone: 'bad', reason: NO_ADDRESS, description, next: 'flotilla ingress include MACHINE' }]
  }
  const next = failures.length > 0 ? undefined : 'check that a machine is Ready: flotilla get machines'
  const description = 'it has no address, because no machine reports a running proxy'
  return [{ tone: 'bad', reason: NO_ADDRESS, description, next }, ...failures]
}

function checkAuthentication({ verdict: { settings, ingress }, secrets }: IngressSnapshot): Finding[] {
  const { authSecret: name } = settings
  const secret = name === undefined ? undefined : secrets.get(name)
  if (name === undefined || secret === FORBIDDEN) return []
  const read = readUsers(secret)
  if (!('problem' in read)) return []
  const description = `all requests are refused, because the basic authentication Secret ${name} ${read.problem}`
  const next = `create or fix Secret ${name} in the namespace ${ingress.metadata.namespace}`
  return [{ tone: 'bad', reason: 'AuthSecretUnusable', description, next }]
}

function checkCertificates({
  verdict: { ingress, tls, routes },
  ingresses,
  classes,
  secrets,
  lacksCertManager,
  now,
}: IngressSnapshot): Finding[] {
  if (tls.length === 0) return []
  const settings =
    classes === FORBIDDEN
      ? classes
      : readAcmeSettings(classes.find(({ metadata }) => metadata.name === CLASS_NAME)?.metadata)
  const neighbors = ingresses.filter(({ metadata }) => metadata.namespace === ingress.metadata.namespace)
  const isManagedByCertManager = usesCertManager(ingress)
  const certManagerFix = isManagedByCertManager && lacksCertManager ? describeCertManagerFix(ingress) : undefined
  return tls.flatMap(({ secretName, hosts: all }) => {
    const hosts = all.filter((host) => host !== '' && isRouted(host, routes))
    const unrouted = all.filter((host) => !isRouted(host, routes)).map(describeUnrouted)
    if (unrouted.length === all.length) return unrouted
    const [secret, attempt] = [secrets.get(secretName), lastAttempt(neighbors, secretName)]
    const finding = describeCertificate({
      hosts,
      secret,
      settings,
      attempt,
      isManagedByCertManager,
      certManagerFix,
      now,
    })
    const description = `certificate ${secretName} for ${hosts.join(', ') || 'any host'}: ${finding.description}`
    const isOrdering = attempt !== undefined && attempt.error === undefined
    const reason =
      finding.tone === 'good' || isOrdering
        ? undefined
        : finding.tone === 'bad'
          ? 'CertificateUnusable'
          : 'CertificateNotRenewed'
    return [...unrouted, { ...finding, description, reason }]
  })
}

function describeUnrouted(host: string): Finding {
  const description = `no rule matches the TLS host ${host || '*'}, so no certificate is ordered for it`
  return { tone: 'warn', description, next: 'add a rule for the host, or remove it from spec.tls' }
}

/** The first finding is about the route; any others are details about its Service. */
function checkRoute(
  { backends }: IngressSnapshot,
  { host, path, pathType, backend, redirect, namespace }: Route,
): Finding[] {
  const route = pathType === 'Default' ? `${host || '*'} (default backend)` : `${host || '*'}${path}`
  if (redirect) return [{ tone: 'good', description: `${route} redirects to ${redirect.location}` }]
  if (backend === undefined) return [{ tone: 'bad', description: `${route} has no Service` }]
  const { service, explanation, reports, isHidden } = backends.get(backend.name) ?? {}
  if (isHidden)
    return [{ tone: 'good', description: `${route} goes to service/${backend.name}, which you may not read` }]
  const resolved = resolvePort(service, backend)
  if ('problem' in resolved) {
    const { reason, message } = resolved.problem
    return [{ tone: 'bad', reason, description: `${route}: ${message}`, next: `kubectl get services -n ${namespace}` }]
  }
  const subject = `${route} goes to service/${backend.name} port ${backend.port}`
  const reported = reports?.get(resolved.port.name ?? '') ?? []
  if (reported.length > 0) {
    const isTotal = reported.some((finding) => finding.isTotal)
    const description = `${subject}, which ${isTotal ? 'no proxy reaches' : 'the proxies reach only in part'}`
    const details = reported.map(
      ({ description, next }): Finding => ({ tone: 'warn', description: `  ${description}`, next }),
    )
    return [{ tone: isTotal ? 'bad' : 'warn', description }, ...details]
  }
  if (explanation === undefined) return [{ tone: 'good', description: `${subject}; you may not inspect its endpoints` }]
  const tone = explanation.tone === 'good' || explanation.tone === 'bad' ? explanation.tone : 'warn'
  const description = `${subject}, which ${explanation.verdict}`
  if (tone === 'good') return [{ tone, description }]
  const [next = `flotilla why service/${namespace}/${backend.name}`] = explanation.next
  return [
    { tone, description, next },
    ...explanation.because.slice(0, 3).map((detail): Finding => ({ tone, description: `  ${detail}` })),
  ]
}

/** A request that bypasses DNS. */
function tryCommand({ verdict: { ingress, routes, tls } }: IngressSnapshot): string[] {
  const [address] = listAddresses(ingress)
  const host = routes.find((route) => route.host !== '' && !route.host.startsWith('*'))?.host
  if (host === undefined || address === undefined) return []
  const [scheme, port] = tls.some(({ hosts }) => hosts.includes(host)) ? ['https', 443] : ['http', 80]
  return [`curl --resolve ${host}:${port}:${bracketed(address)} ${scheme}://${host}/`]
}
