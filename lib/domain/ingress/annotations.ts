/**
 * Reads an Ingress's annotations, in Flotilla's spelling and in that of ingress-nginx, and renders their rules. Each
 * file of `features/` defines both for one subject. Pure.
 */
import { HOST_CLAIMS, INGRESS_PREFIX } from '../../../crds/keys/ingress.ts'
import type { Ingress } from './class.ts'
import { ACCESS_OPTIONS, authRules, rangeRules } from './features/access.ts'
import { CANARY_OPTIONS } from './features/canary.ts'
import { corsRules, HEADER_OPTIONS, headerRules } from './features/headers.ts'
import { bodyRules, LIMIT_OPTIONS, rateRules, timeoutRules } from './features/limits.ts'
import { BOOLEAN, listOf, NGINX, type Option, option, type RouteContext, type Values } from './features/option.ts'
import { LEGACY, REDIRECT_OPTIONS, type Redirect, redirectRule, redirectRules } from './features/redirects.ts'
import { captureRules, REWRITE_OPTIONS, rewriteRules } from './features/rewrite.ts'
import { findUnsupportedPart, isSnippetKey } from './features/snippets.ts'
import { riskOf } from './features/unsupported.ts'
import { affinityRules, UPSTREAM_OPTIONS, upstreamRules } from './features/upstream.ts'
import { type Problem, quote } from './problem.ts'

export const HTTPS_REDIRECT = `${INGRESS_PREFIX}https-redirect`
export const SHARE_HOSTS = `${INGRESS_PREFIX}share-hosts-with`
/** As annotations of an IngressClass, these give its Ingresses the defaults of ingress-nginx. */
export const NGINX_DEFAULTS = {
  [HTTPS_REDIRECT]: 'true',
  [`${INGRESS_PREFIX}hsts`]: 'tls-hosts',
  [`${INGRESS_PREFIX}string-prefixes`]: 'true',
}

const OPTIONS = {
  ...ACCESS_OPTIONS,
  ...CANARY_OPTIONS,
  ...HEADER_OPTIONS,
  ...LIMIT_OPTIONS,
  ...REDIRECT_OPTIONS,
  ...REWRITE_OPTIONS,
  ...UPSTREAM_OPTIONS,
  /** Namespaces that may also use this Ingress's hosts; `*` is any. */
  sharedWith: option(['share-hosts-with'], ['a comma-separated list of namespaces', listOf]),
  hasAccessLog: option('enable-access-log', BOOLEAN),
}
export type Settings = Values<typeof OPTIONS>

type Rules = (settings: Settings, route: RouteContext) => string[]
/** In the order in which they apply to a request. Rewriting is late, because the others use the client's path. */
const RULES: readonly Rules[] = [
  timeoutRules,
  rangeRules,
  redirectRules,
  corsRules,
  rateRules,
  authRules,
  bodyRules,
  headerRules,
  upstreamRules,
  rewriteRules,
  affinityRules,
]

/** The lines of a route's backend section. */
export function renderRules(settings: Settings, route: RouteContext, redirect: Redirect | undefined): string[] {
  const rules = redirect
    ? [...rangeRules(settings), redirectRule(redirect), ...headerRules(settings, route)]
    : RULES.flatMap((render) => render(settings, route))
  return [...captureRules(rules, route), ...rules]
}

export interface Annotations {
  readonly settings: Settings
  readonly problems: readonly Problem[]
  /** An annotation that controls access or routing cannot be honored, so no request may reach the backends. */
  readonly isBlocked: boolean
}

const ENTRIES = Object.entries<Option<unknown>>(OPTIONS)
/** In all spellings. */
export const OPTION_KEYS: ReadonlySet<string> = new Set(ENTRIES.flatMap(([, { keys }]) => keys))
const KNOWN = new Set([...OPTION_KEYS, HOST_CLAIMS, 'kubernetes.io/ingress.class'])
const EFFECTS = {
  access: ['AccessRestrictionNotEnforced', 'it may restrict access, so the Ingress answers 503'],
  routing: ['RoutingNotSupported', 'it changes where requests go, so the Ingress is not served'],
  none: ['AnnotationIgnored', 'it is ignored'],
} as const

type Strings = Readonly<Record<string, string>>

type Report = (finding: string, risk: keyof typeof EFFECTS, fix: string) => void

function parseOptions(annotations: Strings, defaults: Strings, namespace: string, report: Report) {
  const values: Record<string, unknown> = {}
  for (const [field, { keys, format, controls = 'none', fallback }] of ENTRIES) {
    const source = [annotations, defaults].find((each) => keys.some((key) => each[key]?.trim()))
    const key = source && keys.find((each) => source[each]?.trim())
    if (key === undefined) continue
    const [value, [expected, parse]] = [source?.[key]?.trim() ?? '', format]
    const parsed = parse(value, namespace)
    values[field] = parsed ?? fallback
    const subject = source === defaults ? `${key} of the IngressClass` : key
    if (parsed === undefined)
      report(`${subject} has the invalid value ${quote(value)}`, controls, `set it to ${expected}`)
  }
  return values
}

function checkSnippets(annotations: Strings, report: Report): void {
  for (const [key, snippet] of Object.entries(annotations)) {
    const part = isSnippetKey(key) ? findUnsupportedPart(snippet) : undefined
    if (part) report(`${key} has ${part.description}`, 'access', part.fix)
  }
}

/** `defaults` are the annotations of the Ingress's class. */
export function readAnnotations({ metadata, spec }: Ingress, defaults: Strings = {}): Annotations {
  const { annotations = {}, namespace = '' } = metadata
  const problems: Problem[] = []
  const report: Report = (finding, risk, fix) => {
    const [reason, effect] = EFFECTS[risk]
    problems.push({ reason, message: `annotation ${finding}; ${effect}; ${fix}` })
  }
  const values = parseOptions(annotations, defaults, namespace, report)
  const settings: Settings = values
  if (settings.authType && !settings.authSecret)
    report(`${NGINX}auth-type has no Secret`, 'access', `set ${NGINX}auth-secret`)
  const canaryKey = Object.keys(annotations).find((key) => /\/canary(-|$)/.test(key) && KNOWN.has(key))
  if (canaryKey && settings.isCanary === undefined) {
    values.isCanary = true
    report(
      `${canaryKey} is set on an Ingress that is not a canary`,
      'routing',
      `set ${NGINX}canary to "true" or "false"`,
    )
  }
  const paths = (spec?.rules ?? []).flatMap(({ http }) => http?.paths ?? []).map(({ path }) => path || '/')
  checkSnippets(annotations, report)
  for (const [key, value] of Object.entries(annotations).filter(([key]) => !isSnippetKey(key))) {
    const twin = key.startsWith(LEGACY) ? `nginx.${key}` : ''
    const risk = KNOWN.has(key) || (KNOWN.has(twin) && annotations[twin]) ? undefined : riskOf(key, value.trim(), paths)
    if (risk === undefined) continue
    // Another controller's canary must not take the routes of its main Ingress.
    if (risk === 'routing' && key.endsWith('/canary')) values.isCanary = true
    const fix = KNOWN.has(twin)
      ? `rename it to ${twin}`
      : 'remove it, or set spec.ingressClassName to a controller that supports it'
    report(`${key} is not supported by the built-in ingress controller`, risk, fix)
  }
  return { settings, problems, isBlocked: problems.some(isBlocking) }
}

/** For a problem from `readAnnotations`. */
export function isBlocking({ reason }: Problem): boolean {
  return reason !== EFFECTS.none[0]
}
