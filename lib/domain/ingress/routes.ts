/** Turns the rules of Ingresses into routes, for the hosts that they were granted. Pure. */
import { trimEnd } from '../../encoding/trim.ts'
import { percentDecode } from '../../http/query.ts'
import type { Settings } from './annotations.ts'
import { ANY_HOST, ruleHostsOf, UNMATCHED, wildcardOf } from './claims.ts'
import type { Ingress } from './class.ts'
import { restrictionOf } from './features/access.ts'
import { NGINX } from './features/option.ts'
import { fixedRedirect, type Redirect, rootRedirect, wwwRedirect } from './features/redirects.ts'
import { targetOf } from './features/rewrite.ts'
import { compilePattern, literalPattern, PATTERN_SYNTAX, type Pattern } from './pattern.ts'
import { type Problem, quote } from './problem.ts'

export interface ServiceBackend {
  readonly name: string
  /** The number or name of a port of the Service. */
  readonly port: number | string
}

interface Match {
  /** A `Prefix` has no trailing slash, unless it is `/`. */
  readonly path: string
  /** `Default` receives the requests for the host that match no path. A `StringPrefix` may end within a segment. */
  readonly pathType: 'Exact' | 'Prefix' | 'StringPrefix' | 'Regex' | 'Default'
  /** Set for the type `Regex`. */
  readonly pattern?: Pattern | undefined
}

export interface Route extends Match {
  /** `namespace/name` */
  readonly ingress: string
  readonly namespace: string
  /** Empty for any host. */
  readonly host: string
  /**
   * Undefined if the route redirects or answers 503. It then still matches, so that its requests cannot reach a less
   * restricted route.
   */
  readonly backend: ServiceBackend | undefined
  readonly redirect?: Redirect | undefined
  /** Equal for routes that admit the same clients, and empty for those that admit all. */
  readonly restriction: string
  /** The route of a canary Ingress that takes some of the requests. */
  readonly canary?: Route
  /** The host of the Ingress for which this route's host is another name. */
  readonly aliasOf?: string
}

export interface Draft {
  readonly key: string
  readonly namespace: string
  readonly ingress: Ingress
  readonly settings: Settings
  readonly isBlocked: boolean
  readonly routes: Route[]
  readonly problems: Problem[]
}

export interface Grant {
  readonly draft: Draft
  readonly host: string
}

type Backend = NonNullable<NonNullable<Ingress['spec']>['defaultBackend']>
type Path = { readonly path?: string | undefined; readonly pathType?: string | undefined }
/** By host, and then by type and path. */
type Table = Map<string, Map<string, Route>>

const MAX_PATH_BYTES = 2_048
/** A request may be matched against each expression of its host. */
const MAX_PATTERNS_PER_HOST = 100

export const describeHost = (host: string): string =>
  host === ANY_HOST ? 'rules without a host' : `host ${quote(host)}`

/** `grants` are ordered by age. Also records the routes and problems of each draft. */
export function planRoutes(grants: readonly Grant[]): Route[] {
  const table: Table = new Map()
  const mains = grants.filter(({ draft }) => !draft.settings.isCanary)
  const scopeOf = ({ draft, host }: Grant) => `${draft.namespace} ${host}`
  const withRegex = new Set(mains.filter(needsRegex).map(scopeOf))
  for (const grant of mains)
    for (const route of routesOf(grant, withRegex.has(scopeOf(grant)))) add(route, grant.draft, table)
  for (const grant of grants.filter(({ draft }) => draft.settings.isCanary && !draft.isBlocked))
    for (const route of routesOf(grant, withRegex.has(scopeOf(grant)))) addCanary(route, grant.draft, table)
  const owners = new Map(grants.toReversed().map(({ host, draft }) => [host, draft.namespace]))
  for (const grant of mains) addAliases(grant, owners, table)
  return [...table.values()].flatMap((routes) => [...routes.values()])
}

const pathsAt = ({ draft, host }: Grant) =>
  (draft.ingress.spec?.rules ?? []).flatMap((rule) =>
    (rule.host ?? ANY_HOST) === host ? (rule.http?.paths ?? []) : [],
  )

/** As in ingress-nginx, one such Ingress makes all paths of its host regular expressions, though only in its namespace. */
function needsRegex(grant: Grant): boolean {
  const { settings } = grant.draft
  return pathsAt(grant).some(({ path }) => settings.usesRegex || targetOf(settings, path || '/'))
}

function routesOf(grant: Grant, usesRegex: boolean): Route[] {
  const { draft, host } = grant
  const { key, namespace, ingress, settings, isBlocked, problems } = draft
  const restriction = isBlocked ? `blocked ${key}` : restrictionOf(settings)
  const base = { ingress: key, namespace, host: host === UNMATCHED ? ANY_HOST : host, restriction }
  const redirect = isBlocked || settings.isCanary ? undefined : fixedRedirect(settings)
  const to = (backend: Backend) => ({ ...base, redirect, backend: redirect ? undefined : backendOf(draft, backend) })
  const routes = pathsAt(grant).flatMap((rule): Route | [] => {
    const { path = '', backend } = rule
    const invalid = (cause: string) => problems.push({ reason: 'InvalidPath', message: `path ${quote(path)} ${cause}` })
    if (Buffer.byteLength(path) > MAX_PATH_BYTES) {
      invalid(`is longer than ${MAX_PATH_BYTES} bytes`)
      return []
    }
    const match = usesRegex ? regexMatch(rule, settings, restriction !== '') : plainMatch(rule, draft)
    if (match) return { ...to(backend), ...match }
    invalid(`is not served; write it as ${PATTERN_SYNTAX}`)
    // Its requests must not reach a less restricted route.
    const prefix = path.split(/[^\w/-]/, 1)[0]?.replace(/(?<=.)\/$/, '') ?? ''
    return restriction
      ? { ...base, backend: undefined, path, pathType: 'Regex', pattern: ignoringCase(literalPattern(prefix)) }
      : []
  })
  const root = isBlocked || settings.isCanary || routes.length === 0 ? undefined : rootRedirect(settings)
  if (root) routes.unshift({ ...base, path: '/', pathType: 'Exact', backend: undefined, redirect: root })
  const { defaultBackend } = ingress.spec ?? {}
  if (defaultBackend && (host === UNMATCHED || (host !== ANY_HOST && ruleHostsOf(ingress).includes(host))))
    routes.push({ ...to(defaultBackend), path: '/', pathType: 'Default' })
  return routes
}

const normalized = (path: string) => percentDecode(path).replace(/\/+/g, '/') || '/'

/** `ImplementationSpecific` is a prefix, which may end in `/*`. Paths are compared as the proxy normalizes requests. */
function plainMatch({ path: written = '', pathType }: Path, { settings, problems }: Draft): Match {
  const path = normalized(written)
  const isSpecific = pathType !== 'Prefix' && pathType !== 'Exact'
  const prefix = isSpecific && path.endsWith('/*') ? path.slice(0, -1) : path
  if (/[*|\\[^]|\.\+|\/\?|\$$/.test(prefix)) {
    const message = `path ${quote(written)} looks like a regular expression, but is matched literally; set the annotation ${NGINX}use-regex to "true"`
    problems.push({ reason: 'PathNotRegex', message })
  }
  if (pathType === 'Exact') return { path, pathType }
  if (isSpecific && settings.usesStringPrefixes && !prefix.endsWith('/')) return { path, pathType: 'StringPrefix' }
  return { path: trimEnd(prefix, '/') || '/', pathType: 'Prefix' }
}

const ignoringCase = (pattern: Pattern, end = ''): Pattern => ({ ...pattern, source: `(?i:${pattern.source})${end}` })

/** Undefined if the Ingress asked for regular expressions, and its path is not a valid one. */
function regexMatch({ path: written, pathType }: Path, settings: Settings, isRestricted: boolean): Match | undefined {
  const path = written || '/'
  const compiled = compilePattern(path)
  if (compiled === undefined && (settings.usesRegex || settings.rewriteTarget)) return undefined
  const isPlain = compiled === undefined || (compiled.isLiteral && !path.includes('\\'))
  const pattern = isPlain ? literalPattern(normalized(path)) : compiled
  if (pathType === 'Exact') return { path: `${path}$`, pathType: 'Regex', pattern: ignoringCase(pattern, '$') }
  // The prefix `/admin/` also restricts `/admin`, and a neighbor's annotation must not change that.
  if (isRestricted && /.\/$/.test(path) && isPlain)
    return { path, pathType: 'Regex', pattern: ignoringCase(literalPattern(normalized(path).slice(0, -1)), '(?:/|$)') }
  return { path, pathType: 'Regex', pattern: ignoringCase(pattern) }
}

function backendOf({ isBlocked, problems }: Draft, { service, resource }: Backend): ServiceBackend | undefined {
  if (resource) {
    const message = `the backend ${quote(`${resource.kind}/${resource.name}`)} is not a Service, so its route answers 503`
    problems.push({ reason: 'UnsupportedBackend', message })
  }
  if (isBlocked || service === undefined) return undefined
  return { name: service.name, port: service.port?.name || (service.port?.number ?? 0) }
}

/** Both types of prefix share an ID, because one would hide most requests from the other. */
const idOf = ({ pathType, path }: Route) => `${pathType === 'StringPrefix' ? 'Prefix' : pathType} ${path}`
const describeRoute = ({ path, host }: Route) => `path ${quote(path)} of ${describeHost(host)}`

function add(route: Route, { key, namespace, ingress, routes: own, problems }: Draft, table: Table): void {
  const routes = table.get(route.host) ?? new Map<string, Route>()
  table.set(route.host, routes)
  const first = routes.get(idOf(route))
  const isExpression = ({ pattern }: Route) => pattern?.isLiteral === false
  if (first !== undefined) {
    if (first.ingress === key || (route.pathType === 'Default' && ingress.spec?.rules?.length)) return
    const other = first.namespace === namespace ? `Ingress ${first.ingress}` : 'an Ingress in another namespace'
    const message = `cannot serve ${describeRoute(route)}: ${other} already serves it; remove it from one of them`
    problems.push({ reason: 'PathTaken', message })
  } else if (
    route.pattern &&
    isExpression(route) &&
    [...routes.values()].filter(isExpression).length >= MAX_PATTERNS_PER_HOST
  ) {
    const message = `cannot serve ${describeRoute(route)}: a host can have ${MAX_PATTERNS_PER_HOST} regular expressions`
    problems.push({ reason: 'InvalidPath', message })
    const pattern = ignoringCase(literalPattern(route.pattern.prefix))
    if (route.restriction) routes.set(idOf(route), { ...route, pattern, backend: undefined, redirect: undefined })
  } else {
    routes.set(idOf(route), route)
    own.push(route)
  }
}

function addCanary(route: Route, { routes: own, problems }: Draft, table: Table): void {
  const routes = table.get(route.host)
  const main = routes?.get(idOf(route))
  const fail = (cause: string): void =>
    void problems.push({
      reason: 'CanaryNotApplied',
      message: `the canary for ${describeRoute(route)} gets no requests: ${cause}`,
    })
  if (main?.namespace !== route.namespace)
    fail('create an Ingress in this namespace with the same host, path and pathType')
  else if (main.canary) fail(`Ingress ${main.canary.ingress} is already the canary of that path`)
  else if (route.restriction && route.restriction !== main.restriction)
    fail(`its access restrictions differ from those of Ingress ${main.ingress}, which apply to both`)
  else {
    routes?.set(idOf(route), { ...main, canary: route })
    own.push(route)
  }
}

/** An alias claims nothing, and yields to every Ingress that has rules for its name or a namespace that owns it. */
function addAliases({ draft, host }: Grant, owners: ReadonlyMap<string, string>, table: Table): void {
  const { key, namespace, settings, isBlocked, problems } = draft
  const www = wwwRedirect(settings, host)
  if ((!www && !settings.aliases) || isBlocked || host === ANY_HOST) return
  const routes = [...(table.get(host)?.values() ?? [])].filter((route) => route.namespace === namespace)
  const addAlias = (alias: string, copied: readonly Route[]): void => {
    if ((owners.get(alias) ?? owners.get(wildcardOf(alias) ?? alias) ?? namespace) !== namespace)
      problems.push({
        reason: 'HostTaken',
        message: `cannot serve the alias ${quote(alias)}: another namespace owns that host`,
      })
    else if (!table.has(alias) && routes.length > 0) {
      const added = copied.map((route) => ({ ...route, host: alias, aliasOf: host }))
      table.set(alias, new Map(added.map((route) => [idOf(route), route])))
      draft.routes.push(...added.filter((route) => route.ingress === key))
    }
  }
  for (const alias of settings.aliases ?? []) addAlias(alias, routes)
  const everything = {
    ingress: key,
    namespace,
    host,
    path: '/',
    pathType: 'Prefix',
    backend: undefined,
    restriction: '',
  } as const
  if (www) addAlias(www.alias, [{ ...everything, redirect: www.redirect }])
}
