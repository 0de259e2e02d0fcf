/** Regular expressions as paths, and rewriting of the path that a backend receives. */
import { anchored, literalPattern, type Pattern } from '../pattern.ts'
import { format, isTemplate, variablesOf, when, word } from '../syntax.ts'
import { BOOLEAN, type Format, option, ROUTING, type RouteContext, type Values } from './option.ts'
import { isUrl } from './redirects.ts'

/** Other variables could put unescaped text into the request line. */
const isOfPath = (variable: string) => /^(\d|uri)$/.test(variable)

const TARGET: Format<string> = [
  'a path without spaces or "#" whose only variables are $1 to $9 and $uri, or a URL',
  (value) =>
    isTemplate(value) && (isUrl(value) || (variablesOf(value).every(isOfPath) && !value.includes('#')))
      ? value
      : undefined,
]

export const REWRITE_OPTIONS = {
  usesRegex: option('use-regex', BOOLEAN, ROUTING),
  rewriteTarget: option('rewrite-target', TARGET, ROUTING),
  /** An `ImplementationSpecific` path also matches in the middle of a segment, as in nginx. */
  usesStringPrefixes: option(['string-prefixes'], BOOLEAN),
}
type Settings = Values<typeof REWRITE_OPTIONS>

/** As in ingress-nginx, a target that equals the path changes nothing. */
export const targetOf = ({ rewriteTarget }: Settings, path: string): string | undefined =>
  rewriteTarget === path ? undefined : rewriteTarget

/** The constant beginning of the paths that `target` produces. */
export const targetPrefix = (target: string): Pattern => literalPattern(target.split(/[$?]/, 1)[0] ?? '')

/** A condition on the request's normalized path. */
export const pathMatches = (source: string, steps?: number): string =>
  `var(txn.path) -m reg ${word(anchored(source, steps))}`

/**
 * Sets `txn.path` to the path in `expression` as a backend would read it, so that no other spelling avoids a restricted
 * route.
 */
export const normalizePath = (expression: string): string[] => [
  `http-request set-var(txn.path) ${expression},url_dec`,
  "http-request deny deny_status 400 if !{ var(txn.path) -m found } || { var(txn.path) -m reg '/[.][.]?(/|$)' }",
  'http-request set-var(txn.path) var(txn.path),regsub(/+,/,g) if { var(txn.path) -m sub // }',
]

/**
 * Sets the variables `$1` to `$9` that `rules` use. The pattern matched the decoded path, but a group keeps the client's
 * encoding where that is equivalent, because applications such as Gitea tell `%2F` from `/`.
 */
export function captureRules(rules: readonly string[], { pattern }: RouteContext): string[] {
  if (pattern === undefined) return []
  return [...new Set(rules.join().match(/txn\.capture\d/g))].flatMap((name) => {
    const group = word(`regsub('${anchored(pattern.source)}.*','\\${name.slice(-1)}')`)
    const isEquivalent = `{ var(${name}),url_dec,regsub(/+,/,g),strcmp(txn.decoded) eq 0 }`
    return [
      `http-request set-var(txn.decoded) var(txn.path),${group}`,
      `http-request set-var(${name}) path,${group}`,
      `http-request set-var(${name}) var(txn.decoded),url_enc,regsub(%2F,/,g) unless ${isEquivalent}`,
    ]
  })
}

export function rewriteRules(settings: Settings, { path, pattern, restrictedPaths }: RouteContext): string[] {
  const target = pattern && targetOf(settings, path)
  if (target === undefined) return []
  // The request's query is appended, unless the target ends in a question mark.
  const keepsQuery = !target.endsWith('?')
  const [base = '', ...rest] = (keepsQuery ? target : target.slice(0, -1)).split('?')
  const query = rest.length > 0 ? `?${format(rest.join('?'), ',url_dec,url_enc,regsub(%2F,/,g)')}` : ''
  const setQuery = [
    ...when(query, `http-request set-var-fmt(txn.query) ${word(query)}`),
    ...when(
      keepsQuery,
      `http-request set-var-fmt(txn.query) ${word(`${query}${query ? '&' : '?'}%[query]`)} if { query -m len gt 0 }`,
    ),
  ]
  if (isUrl(target))
    return [...setQuery, `http-request redirect location ${word(format(base))}%[var(txn.query)] code 302`]
  return [
    ...setQuery,
    `http-request set-var-fmt(txn.target) /${word(format(base))}`,
    'http-request set-var(txn.target) var(txn.target),regsub(^//,/)',
    'http-request unset-var(txn.path)',
    ...normalizePath('var(txn.target)'),
    ...restrictedPaths().map((source) => `http-request deny unless { ${pathMatches(`(?!${source})`)} }`),
    'http-request set-pathq %[var(txn.target)]%[var(txn.query)]',
  ]
}
