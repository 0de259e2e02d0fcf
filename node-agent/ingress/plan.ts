/** Combines the served Ingresses with their Services, endpoints and Secrets into what the proxy must do. Pure. */

import type { EndpointSlice } from '../../crds/kubernetes/index.ts'
import { CHALLENGE_PATH, challengeHosts } from '../../lib/domain/ingress/acme.ts'
import { renderRules, type Settings } from '../../lib/domain/ingress/annotations.ts'
import { resolvePort, type ServicePort } from '../../lib/domain/ingress/backends.ts'
import { tlsHostsOf } from '../../lib/domain/ingress/claims.ts'
import type { Ingress } from '../../lib/domain/ingress/class.ts'
import { canaryChoices } from '../../lib/domain/ingress/features/canary.ts'
import {
  affinityCookie,
  type BackendProtocol,
  balancingOf,
  isSticky,
  serversOf,
} from '../../lib/domain/ingress/features/upstream.ts'
import { literalPattern, type Pattern } from '../../lib/domain/ingress/pattern.ts'
import type { IngressPlan, Route, TlsBinding } from '../../lib/domain/ingress/plan.ts'
import type { Problem } from '../../lib/domain/ingress/problem.ts'
import type { FrontProxies } from '../../lib/domain/ingress/proxies.ts'
import { readCertificate, readUsers, type User } from '../../lib/domain/ingress/secrets.ts'
import { answer, hashOf, section } from '../../lib/domain/ingress/syntax.ts'
import type { TunnelHosts } from '../network/names.ts'
import type { ServiceNetwork } from '../network/service-overlap.ts'
import { isRoutable, portOf, routedAddress, selectEndpoints } from '../services/endpoints.ts'
import { type HintMatch, type Location, matchHints, preferHinted } from '../services/hints.ts'
import { patternOf, restrictedPathsOf, routesByHost, yieldsTo } from './matches.ts'
import type { SecretObject, Sources } from './sources.ts'

export const NOT_FOUND = 'not-found'
export const CHALLENGE = 'acme-challenge'
/** Begins a target that is not a backend yet: further rules select one. */
export const SELECTOR = '@'

export interface Backend {
  /** `namespace:ingress:service:…`; the access log and some variables take these parts from it. */
  readonly name: string
  readonly settings: Settings
  readonly rules: readonly string[]
  /** The arguments of each server, by its name. */
  readonly servers: ReadonlyMap<string, string>
  /** Changes if the servers' options do, which requires a reload. */
  readonly serverKind: string
}

export interface Match extends Pick<Route, 'host' | 'path' | 'pathType'> {
  readonly target: string
}

export interface RegexHost {
  readonly name: string
  /** The first match applies. */
  readonly entries: readonly {
    readonly pattern: Pattern
    readonly yieldsTo: readonly Pattern[]
    readonly target: string
  }[]
  readonly fallback: string
}

export interface Canary {
  readonly name: string
  readonly choices: ReturnType<typeof canaryChoices>
}

export interface ServedCertificate {
  /** A hash of `pem`. */
  readonly id: string
  readonly pem: string
  readonly isRsa: boolean
  readonly host: string
}

/** Endpoints as `ADDRESS:PORT`. */
export interface EndpointUse {
  /** Those whose Service has another endpoint. */
  readonly redundant: Set<string>
  /** Those that some backend sends requests to. */
  readonly selected: Set<string>
}

export interface ProxyPlan extends Pick<PlanInput, 'thumbprint' | 'frontProxies'> {
  readonly backends: readonly Backend[]
  readonly endpoints: EndpointUse
  /** The user lists and stick tables that backends refer to. */
  readonly sections: readonly string[]
  /** Of two with the same host, path and type, the first applies. */
  readonly matches: readonly Match[]
  readonly regexHosts: readonly RegexHost[]
  readonly canaries: readonly Canary[]
  readonly certificates: readonly ServedCertificate[]
  /** By the key of the Ingress. */
  readonly problems: ReadonlyMap<string, readonly Problem[]>
}

export interface PlanInput extends Location {
  readonly ingresses: IngressPlan
  readonly sources: Sources
  readonly serviceNetwork: ServiceNetwork
  readonly tunnelHosts?: TunnelHosts | undefined
  /** Of the ACME account, if automatic certificates are on. */
  readonly thumbprint: string | undefined
  readonly frontProxies: FrontProxies
  /** The backend names and the IDs of certificates, patterns and canaries that HAProxy refused to load. */
  readonly rejected: ReadonlySet<string>
  /** The endpoints that do not respond to this machine. */
  readonly unreachable?: ReadonlySet<string>
}

interface Context extends PlanInput {
  readonly report: (ingress: string, problem: Problem) => void
  /** The hosts under `spec.tls`, as `namespace host`. */
  readonly tlsHosts: ReadonlySet<string>
  readonly backends: Map<string, Backend>
  readonly endpoints: EndpointUse
  readonly canaries: Map<string, Canary>
  readonly sections: Set<string>
}

export function planProxy(input: PlanInput): ProxyPlan {
  const { ingresses, thumbprint, frontProxies } = input
  const problems = new Map<string, Problem[]>()
  const report: Context['report'] = (key, problem) => problems.set(key, [...(problems.get(key) ?? []), problem])
  const tlsHosts = [...ingresses.verdicts.values()].flatMap(({ ingress, routes }) =>
    (routes.length > 0 ? (ingress.spec?.tls ?? []) : []).flatMap(({ hosts }) =>
      tlsHostsOf(ingress, hosts).map((host) => `${ingress.metadata.namespace} ${host}`),
    ),
  )
  const context: Context = {
    ...input,
    report,
    tlsHosts: new Set(tlsHosts),
    backends: new Map(),
    endpoints: { redundant: new Set(), selected: new Set() },
    canaries: new Map(),
    sections: new Set(),
  }
  const [paths, fallbacks, regexHosts]: [Match[], Match[], RegexHost[]] = [[], [], []]
  const loadable = ingresses.routes.map((route) => replaceRejectedPattern(route, context))
  for (const [host, routes] of routesByHost(loadable)) {
    const targetOf = (route: Route) => targetFor(route, routes, context)
    const hasRegex = routes.some(({ pattern }) => pattern)
    const isMapped = (route: Route) => !hasRegex || (route.pathType === 'Exact' && route.host === host)
    const [byDefault, withPath] = [
      routes.find(({ pathType }) => pathType === 'Default'),
      routes.filter(({ pathType }) => pathType !== 'Default'),
    ]
    paths.push(...withPath.filter(isMapped).map((route) => ({ ...route, host, target: targetOf(route) })))
    const entries = withPath
      .filter((route) => !isMapped(route))
      .map((route, at, all) => ({
        pattern: patternOf(route),
        yieldsTo: yieldsTo(route, all.slice(at + 1)).map(patternOf),
        target: targetOf(route),
      }))
    const [name, fallback] = [`${SELECTOR}host-${hashOf(host)}`, byDefault ? targetOf(byDefault) : NOT_FOUND]
    if (hasRegex) regexHosts.push({ name, entries, fallback })
    fallbacks.push({ host, path: '/', pathType: 'Prefix', target: hasRegex ? name : fallback })
  }
  const { certificates, challenged } = certificatesOf(context)
  const path = CHALLENGE_PATH.slice(0, -1)
  const challenges = challenged.map((host): Match => ({ host, path, pathType: 'Prefix', target: CHALLENGE }))
  return {
    backends: [...context.backends.values()],
    endpoints: context.endpoints,
    sections: [...context.sections],
    matches: [...paths, ...challenges, ...fallbacks],
    regexHosts,
    canaries: [...context.canaries.values()],
    certificates,
    thumbprint,
    frontProxies,
    problems,
  }
}

export function patternId({ source }: Pattern): string {
  return `pattern ${source}`
}

export function canaryId(choices: Canary['choices']): string {
  return `canary ${choices.join()}`
}

/** Returns 503 for every path that a rejected pattern could match, because a broader route may lack its restrictions. */
function replaceRejectedPattern(route: Route, { rejected, report }: Context): Route {
  if (rejected.size === 0) return route
  const pattern = patternOf(route)
  if (!rejected.has(patternId(pattern))) return route
  const prefix = /^[ -~]{1,256}/.exec(pattern.prefix)?.[0] ?? '/'
  const message = `HAProxy rejected the path ${route.host}${route.path}, so paths that begin with ${prefix} return 503; simplify the path`
  report(route.ingress, { reason: 'RulesRejected', message })
  const literal = literalPattern(prefix)
  return { ...route, pattern: { ...literal, source: `(?i:${literal.source})` }, backend: undefined }
}

const settingsOf = (route: Route, { ingresses }: Context): Settings =>
  ingresses.verdicts.get(route.ingress)?.settings ?? {}

/** As in ingress-nginx, a canary has the settings of its main Ingress, except those that select an endpoint. */
function targetFor(route: Route, neighbors: readonly Route[], context: Context): string {
  const settings = settingsOf(route, context)
  const main = backendFor(route, route, settings, neighbors, context)
  if (route.canary === undefined || route.backend === undefined) return main
  const own = settingsOf(route.canary, context)
  const inherited = { ...settings, ...balancingOf(own) }
  const canary = backendFor(route, route.canary, inherited, neighbors, context)
  const name = `${SELECTOR}canary-${hashOf(`${main} ${canary}`)}`
  const choices = canaryChoices(own, { main, canary, cookie: affinityCookie(inherited) })
  if (context.rejected.has(canaryId(choices))) {
    const message = `HAProxy rejected the canary of ${route.host}${route.path}, which gets no requests; check the canary annotations`
    context.report(route.canary.ingress, { reason: 'RulesRejected', message })
    return main
  }
  context.canaries.set(name, { name, choices })
  return name
}

/** Returns the name of a backend for `route` that leads to the Service of `source`, which is the route or its canary. */
function backendFor(
  route: Route,
  source: Route,
  given: Settings,
  neighbors: readonly Route[],
  context: Context,
): string {
  const { sources, backends, sections } = context
  const { namespace, backend } = source
  const id = source.ingress.replace('/', ':')
  const endpointsAt = (service: string, port: ServicePort | undefined): string[] => {
    const targets = port ? targetsOf(sources.slices(`${namespace}/${service}`), port, context) : []
    return chooseEndpoints(targets, given, context)
  }
  const resolved = backend && resolvePort(sources.service(`${namespace}/${backend.name}`), backend)
  const port = resolved && 'port' in resolved ? resolved.port : undefined
  const users = port && given.authSecret !== undefined ? usersOf(route, given.authSecret, context) : undefined
  const isAvailable = route.redirect !== undefined || (port !== undefined && users?.length !== 0)
  const settings = { ...given, protocol: given.protocol ?? APP_PROTOCOLS.get(port?.appProtocol) ?? 'HTTP' }
  const declared: string[] = []
  const routeContext = {
    ...route,
    id: route.ingress.replace('/', ':'),
    pattern: route.pattern,
    hasTls: context.tlsHosts.has(`${namespace} ${route.aliasOf ?? route.host}`),
    users,
    restrictedPaths: () => restrictedPathsOf(route, neighbors, context.ingresses),
    declare: (title: string, lines: readonly string[]) => void declared.push(section(title, lines)),
  }
  const rules = isAvailable ? renderRules(settings, routeContext, route.redirect) : UNAVAILABLE
  const name = [id, backend?.name, port?.port, hashOf(rules.join('\n')).slice(0, 16)].join(':')
  if (context.rejected.has(name)) return addRejectedBackend(name, route, context)
  for (const text of declared) sections.add(text)
  if (backends.has(name)) return name
  const { fallbackService: fallback = '' } = settings
  const ready = isAvailable && backend ? endpointsAt(backend.name, port) : []
  const usesFallback = ready.length === 0 && isAvailable && source === route
  const endpoints = usesFallback
    ? endpointsAt(fallback, sources.service(`${namespace}/${fallback}`)?.spec.ports?.[0])
    : ready
  const serversAt = (addresses: readonly string[]) =>
    serversOf(settings, addresses, source === route ? 'main' : 'canary')
  backends.set(name, { name, settings, rules, servers: serversAt(endpoints), serverKind: [...serversAt([''])].join() })
  return name
}

const UNAVAILABLE = [answer(503, 'this route is not available')]

/** The route keeps its requests, because a broader route may lack its restrictions. */
function addRejectedBackend(name: string, route: Route, { backends, report }: Context): string {
  const message = `HAProxy rejected the settings of ${route.host}${route.path}, which returns 503; check the annotations and the Secrets that they name`
  report(route.ingress, { reason: 'RulesRejected', message })
  backends.set(name, { name, settings: {}, rules: UNAVAILABLE, servers: new Map(), serverKind: '' })
  return name
}

const APP_PROTOCOLS = new Map<string | undefined, BackendProtocol>([
  ['kubernetes.io/h2c', 'GRPC'],
  ['grpc', 'GRPC'],
  ['kubernetes.io/wss', 'HTTPS'],
  ['https', 'HTTPS'],
])

interface Target {
  /** With the port. */
  readonly address: string
  readonly hintMatch: HintMatch
}

/** Keeps unreachable endpoints if there is no other, so that the first one to recover is used at once. */
function chooseEndpoints(
  targets: readonly Target[],
  settings: Settings,
  { unreachable, endpoints }: Context,
): string[] {
  const reachable = targets.filter(({ address }) => !unreachable?.has(address))
  const usable = reachable.length > 0 ? reachable : targets
  // A sticky client must reach the same endpoint through every machine.
  const chosen = isSticky(settings) ? usable : preferHinted(usable)
  if (targets.length > 1) for (const { address } of targets) endpoints.redundant.add(address)
  for (const { address } of chosen) endpoints.selected.add(address)
  return [...new Set(chosen.map(({ address }) => address))].sort()
}

function targetsOf(slices: readonly Readonly<EndpointSlice>[], { name = '' }: ServicePort, input: PlanInput): Target[] {
  const { machineName, serviceNetwork, tunnelHosts } = input
  const candidates = slices.flatMap(({ ports, endpoints }) => {
    const found = ports?.find((each) => (each.name ?? '') === name)
    const port = portOf(found?.protocol, found?.port)
    if (port?.protocol !== 'tcp') return []
    return endpoints.flatMap((endpoint) => {
      const address = routedAddress(endpoint, tunnelHosts)
      if (!isRoutable(address, serviceNetwork)) return []
      return [{ endpoint, target: { address: `${address}:${port.port}`, hintMatch: matchHints(endpoint, input) } }]
    })
  })
  return selectEndpoints(candidates, machineName)
}

/** Memoization only: most passes change no Secret. */
function memoized<T>(read: (secret: SecretObject | undefined) => T): typeof read {
  const known = new WeakMap<SecretObject, T>()
  return (secret) => {
    const result = (secret && known.get(secret)) ?? read(secret)
    if (secret) known.set(secret, result)
    return result
  }
}

const parseUsers = memoized(readUsers)
const parseCertificate = memoized((secret) => {
  const read = readCertificate(secret)
  return 'problem' in read
    ? read
    : { pem: read.pem, id: hashOf(read.pem), isRsa: read.leaf.publicKey.asymmetricKeyType !== 'ec' }
})

/** Empty if the Secret is unusable. */
function usersOf({ ingress, namespace }: Route, name: string, { sources, report }: Context): readonly User[] {
  const secret = sources.secret(`${namespace}/${name}`)
  if (!secret.isSynced) return []
  const read = parseUsers(secret.object)
  if ('users' in read) return read.users
  const message = `basic-auth Secret "${name}" ${read.problem}, so the Ingress answers 503`
  report(ingress, { reason: 'AuthSecretUnusable', message })
  return []
}

type Assigned = Omit<ServedCertificate, 'host'> & { readonly namespace: string; readonly isListed: boolean }

/** The first certificate applies, but one that is listed for the host itself replaces one listed for its wildcard. */
function assign(
  byHost: Map<string, Assigned>,
  certificate: Omit<ServedCertificate, 'host'>,
  { namespace, secretName, hosts }: Omit<TlsBinding, 'ingress'>,
  { spec }: Ingress,
): void {
  const listed = (spec?.tls ?? []).flatMap((each) => (each.secretName === secretName && each.hosts) || [])
  for (const host of hosts) {
    const [first, isListed] = [byHost.get(host), listed.includes(host)]
    if (!first || (isListed && !first.isListed && first.namespace === namespace))
      byHost.set(host, { ...certificate, namespace, isListed })
  }
}

function certificatesOf({ ingresses, sources, thumbprint, rejected, report }: Context) {
  const byHost = new Map<string, Assigned>()
  const challenged: string[] = []
  for (const { ingress: key, namespace, secretName, hosts } of ingresses.certificates) {
    const secret = sources.secret(`${namespace}/${secretName}`)
    const ingress = ingresses.verdicts.get(key)?.ingress
    if (!secret.isSynced || ingress === undefined) continue
    const tls = [{ secretName, hosts }]
    const ordered = thumbprint ? challengeHosts({ ...ingress, spec: { tls } }, () => secret.object) : []
    challenged.push(...ordered)
    const parsed = parseCertificate(secret.object)
    const read = 'id' in parsed && rejected.has(parsed.id) ? { problem: 'was rejected by HAProxy' } : parsed
    if ('id' in read) {
      assign(byHost, read, { namespace, secretName, hosts }, ingress)
    } else if (secret.object !== undefined || ordered.length === 0) {
      const message = `TLS Secret "${secretName}" ${read.problem}, so its hosts get the default certificate`
      report(key, { reason: 'CertificateUnusable', message })
    }
  }
  for (const { host, aliasOf } of ingresses.routes) {
    const original = aliasOf === undefined ? undefined : byHost.get(aliasOf)
    if (original && !byHost.has(host)) byHost.set(host, original)
  }
  return { certificates: [...byHost].map(([host, certificate]) => ({ ...certificate, host })), challenged }
}
