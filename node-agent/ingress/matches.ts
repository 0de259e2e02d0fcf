/** Orders the routes of each host for matching, and keeps regular expressions out of restricted paths. Pure. */

import { ANY_HOST, wildcardOf } from '../../lib/domain/ingress/claims.ts'
import { targetOf, targetPrefix } from '../../lib/domain/ingress/features/rewrite.ts'
import { literalPattern, type Pattern } from '../../lib/domain/ingress/pattern.ts'
import type { IngressPlan, Route } from '../../lib/domain/ingress/plan.ts'
import { trimEnd } from '../../lib/encoding/trim.ts'

/**
 * The proxy matches a request against the routes of one host only. A host inherits the routes of its wildcard and those
 * without a host, but only from its own namespace: another namespace must not receive its requests.
 */
export function routesByHost(all: readonly Route[]): Map<string, Route[]> {
  const byHost = new Map<string, Route[]>()
  for (const route of all) {
    const routes = byHost.get(route.host) ?? []
    routes.push(route)
    byHost.set(route.host, routes)
  }
  // The order in which ingress-nginx tries regular expressions.
  const longestFirst = (routes: readonly Route[] = []) =>
    routes.toSorted((a, b) => b.path.length - a.path.length || Number(b.path > a.path) - Number(b.path < a.path))
  return new Map(
    [...byHost].map(([host, own]) => {
      const routes = longestFirst(own)
      for (const broader of host === ANY_HOST ? [] : [wildcardOf(host), ANY_HOST]) {
        const inherited = longestFirst(broader === undefined ? [] : byHost.get(broader)).filter(
          (route) => route.namespace === own[0]?.namespace && !routes.some((each) => covers(each, route.path)),
        )
        routes.push(...inherited)
      }
      return [host, routes]
    }),
  )
}

function covers({ pathType, path: prefix }: Route, path: string): boolean {
  if (pathType === 'StringPrefix') return path.startsWith(prefix)
  return pathType === 'Prefix' && (prefix === '/' || `${path}/`.startsWith(`${prefix}/`))
}

/** The route as a regular expression, for a host on which other routes need one. */
export function patternOf({ pattern, path, pathType }: Route): Pattern {
  if (pattern) return pattern
  const literal = literalPattern(path)
  const end = pathType === 'Exact' ? '$' : pathType === 'Prefix' && path !== '/' ? '(?:/|$)' : ''
  return { ...literal, source: literal.source + end }
}

const matchesAll = ({ path, pathType }: Route) =>
  pathType !== 'Exact' && /^\/\??(\.[*+]|\*)?\$?$/.test(path.replace(/[()]/g, '')) && path !== '/$'

/** Whether `other` restricts requests that `route` would admit. */
const isStricter = (other: Route, route: Route) => other.restriction !== '' && other.restriction !== route.restriction

/**
 * Length alone would let `/(.*)` or `/adm.*` take the requests of a restricted `/admin`, or of another namespace's path.
 * Returns those of the `later` routes to which `route` yields. It does not yield if it spells out a path below theirs,
 * or if it is an exception to a restriction of the whole host.
 */
export function yieldsTo(route: Route, later: readonly Route[]): Route[] {
  if (route.pattern === undefined) return []
  const own = trimEnd(route.pattern.prefix, '/')
  return later.filter((other) => {
    const isException = matchesAll(other) && !matchesAll(route)
    const isProtected = other.namespace !== route.namespace || (isStricter(other, route) && !isException)
    return isProtected && trimEnd(patternOf(other).prefix, '/').startsWith(own)
  })
}

/** The paths that the backend of `route` receives from stricter routes. A rewrite must not lead into them. */
export function restrictedPathsOf(route: Route, neighbors: readonly Route[], { verdicts }: IngressPlan): string[] {
  return neighbors.flatMap((other) => {
    const isSameService = other.backend === undefined || other.backend.name === route.backend?.name
    if (other.namespace !== route.namespace || !isSameService || !isStricter(other, route)) return []
    const target = targetOf(verdicts.get(other.ingress)?.settings ?? {}, other.path)
    if (target === undefined) return other.pathType === 'Default' || matchesAll(other) ? [] : patternOf(other).source
    const { source, prefix } = targetPrefix(target)
    return prefix.length > 1 ? `(?i:${source})` : []
  })
}
