/** Renders how HAProxy selects the backend of a request. Paths are hexadecimal keys of a map file. Pure. */
import { normalizePath, pathMatches } from '../../lib/domain/ingress/features/rewrite.ts'
import { MAX_STEPS } from '../../lib/domain/ingress/pattern.ts'
import { clientRules, connectionRules } from '../../lib/domain/ingress/proxies.ts'
import { answer, hex, when } from '../../lib/domain/ingress/syntax.ts'
import { LOG_SETTINGS } from './access-log.ts'
import { type Match, NOT_FOUND, type ProxyPlan, type RegexHost, SELECTOR } from './plan.ts'

/**
 * A request's key is its host and path in hexadecimal, followed by a slash and this end mark. The longest matching entry
 * wins, so one lookup finds an exact path (which includes the mark) or else the longest prefix.
 */
const KEY_END = `${hex('/')}-`
/** One step of a match may scan the whole path. */
const MAX_REGEX_PATH_BYTES = 4_096

export function routeMap(matches: readonly Match[]): string {
  const entries = new Map<string, string>()
  for (const { host, path, pathType, target } of matches) {
    const end = pathType === 'Exact' ? KEY_END : pathType === 'StringPrefix' || path === '/' ? '' : hex('/')
    const key = hex(host + path) + end
    if (!entries.has(key)) entries.set(key, `${key} ${target}\n`)
  }
  return [...entries.values()].sort().join('')
}

export function frontendRules(plan: ProxyPlan, scheme: 'http' | 'https', routes: string): string[] {
  const lookUp = (key: string, fallback = '') =>
    `http-request set-var(txn.route) ${key},hex,concat(${KEY_END}),map_beg(${routes}${fallback})`
  const unlessRouted = 'unless { var(txn.route) -m found }'
  const selections = [
    ...plan.regexHosts.flatMap(regexRules),
    ...plan.canaries.flatMap(({ name, choices }) => choices.map(([condition, to]) => select(name, to, condition))),
  ]
  return [
    ...connectionRules(plan.frontProxies),
    // After a reload, this worker's routes and endpoints are outdated. It passes further requests to its successor.
    'http-request allow if { stopping }',
    ...LOG_SETTINGS,
    ...clientRules(plan.frontProxies, scheme),
    ...normalizePath('path'),
    'http-request set-var(txn.host) req.fhdr(host),field(1,:/),rtrim(.),lower',
    lookUp('var(txn.host),concat(,txn.path)'),
    `${lookUp('var(txn.host),regsub(^[^.]+,*),concat(,txn.path)')} ${unlessRouted}`,
    `${lookUp('var(txn.path)', `,${NOT_FOUND}`)} ${unlessRouted}`,
    'http-request disable-l7-retry unless { method GET HEAD OPTIONS PUT DELETE }',
    ...when(selections.length > 0, `http-request allow unless { var(txn.route) -m beg ${SELECTOR} }`),
    ...selections,
    'use_backend %[var(txn.route)]',
    `default_backend successor-${scheme}`,
  ]
}

const isAt = (selector: string) => `{ var(txn.route) -m str ${selector} }`
const select = (selector: string, target: string, condition: string) =>
  `http-request set-var(txn.route) str(${target}) if ${isAt(selector)} ${condition}`

function regexRules({ name, entries, fallback }: RegexHost, index: number): string[] {
  const refuse = (status: number, text: string, condition: string) =>
    `${answer(status, text)} if ${isAt(name)} ${condition}`
  // A match that exceeds its steps counts as a mismatch, and a less restricted route would get the request. With an
  // empty alternative, only such a match fails.
  const limits = entries
    .filter(({ pattern }) => !pattern.isLiteral)
    .map(({ pattern }) =>
      refuse(400, 'the path takes too long to match', `!{ ${pathMatches(`${pattern.source}|`, MAX_STEPS)} }`),
    )
  return [
    refuse(414, 'the path is too long', `{ var(txn.path) -m len gt ${MAX_REGEX_PATH_BYTES} }`),
    refuse(400, 'the path contains a control character', "{ path -m reg '%[01]' }"),
    ...limits,
    ...entries.flatMap(({ pattern, yieldsTo, target }, at) => {
      const acl = `yields-${index}-${at}`
      const condition = [`{ ${pathMatches(pattern.source)} }`, ...when(yieldsTo.length > 0, `!${acl}`)].join(' ')
      return [...yieldsTo.map(({ source }) => `acl ${acl} ${pathMatches(source)}`), select(name, target, condition)]
    }),
    select(name, fallback, ''),
  ]
}
