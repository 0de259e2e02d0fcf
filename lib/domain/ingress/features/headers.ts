/** CORS, HSTS, and the headers that tell a backend under which name it is served. */
import { anchored, literalPattern } from '../pattern.ts'
import { format, IS_HTTPS, when, word } from '../syntax.ts'
import {
  BOOLEAN,
  COUNT,
  type Format,
  listOf,
  matching,
  option,
  ROUTING,
  type RouteContext,
  TEMPLATE,
  type Values,
} from './option.ts'

const NAMES = matching('a comma-separated list of names', /^[\w*][\w*, \t.-]{0,2047}$/)
const ORIGINS: Format<readonly string[]> = [
  '"*" or a comma-separated list of origins such as "https://*.example:8443"; until then, no origin is allowed',
  (value) => {
    const origins = listOf(value).map((origin) => origin.replace(/\/$/, ''))
    const isValid = (origin: string) =>
      /^(\*|null|[a-z][a-z+.-]{0,30}:\/\/(\*\.)?[\w.-]{1,253}(:\d{1,5})?)$/i.test(origin)
    return origins.length <= 200 && origins.every(isValid) ? origins : undefined
  },
]
const HSTS: Format<boolean | 'tls-hosts'> = [
  '"true", "false" or "tls-hosts"',
  (value) => (value === 'tls-hosts' ? value : BOOLEAN[1](value, '')),
]

export const HEADER_OPTIONS = {
  hasCors: option('enable-cors', BOOLEAN),
  corsOrigins: option('cors-allow-origin', ORIGINS, { fallback: [] }),
  corsMethods: option('cors-allow-methods', NAMES),
  corsHeaders: option('cors-allow-headers', NAMES),
  corsExposed: option('cors-expose-headers', NAMES),
  corsCredentials: option('cors-allow-credentials', BOOLEAN, { fallback: false }),
  corsMaxAgeS: option('cors-max-age', COUNT),
  hsts: option('hsts', HSTS),
  hstsMaxAgeS: option('hsts-max-age', COUNT),
  hstsSubdomains: option('hsts-include-subdomains', BOOLEAN, { fallback: false }),
  hstsPreload: option('hsts-preload', BOOLEAN),
  upstreamHost: option('upstream-vhost', TEMPLATE, ROUTING),
  forwardedPrefix: option('x-forwarded-prefix', TEMPLATE),
}
type Settings = Values<typeof HEADER_OPTIONS>

const DEFAULT_METHODS = 'GET, PUT, POST, DELETE, PATCH, OPTIONS'
const DEFAULT_HEADERS =
  'DNT,Keep-Alive,User-Agent,X-Requested-With,If-Modified-Since,Cache-Control,Content-Type,Range,Authorization'
const IS_ALLOWED = '{ var(txn.origin) -m found }'

/** A preflight request carries no credentials, so these rules precede authentication. */
export function corsRules(settings: Settings): string[] {
  const { hasCors, corsOrigins = ['*'], corsMethods, corsHeaders, corsExposed, corsCredentials, corsMaxAgeS } = settings
  if (!hasCors) return []
  const isPublic = corsOrigins.includes('*')
  const allow = (origin: string) => {
    const source = origin.split('*').map((part) => literalPattern(part).source)
    const matches = `{ req.fhdr(origin) -m reg ${word(anchored(`(?i)${source.join('[a-z0-9-]+')}$`))} }`
    return `http-request set-var(txn.origin) req.fhdr(origin) if ${matches}`
  }
  const set = (name: string, value: string | undefined) =>
    value ? [`http-after-response set-header Access-Control-${name} ${word(value)} if ${IS_ALLOWED}`] : []
  return [
    ...(isPublic ? ['http-request set-var(txn.origin) str(*)'] : corsOrigins.map(allow)),
    ...when(!isPublic, 'http-after-response add-header Vary Origin'),
    ...set('Allow-Origin', '%[var(txn.origin)]'),
    ...set('Allow-Credentials', corsCredentials === false ? undefined : 'true'),
    ...set('Allow-Methods', corsMethods ?? DEFAULT_METHODS),
    ...set('Allow-Headers', corsHeaders ?? DEFAULT_HEADERS),
    ...set('Expose-Headers', corsExposed),
    ...set('Max-Age', String(corsMaxAgeS ?? 1_728_000)),
    `http-request return status 204 if METH_OPTIONS ${IS_ALLOWED}`,
  ]
}

export function headerRules(settings: Settings, { hasTls }: RouteContext): string[] {
  const { hstsMaxAgeS, hsts = hstsMaxAgeS !== undefined, hstsSubdomains = true, hstsPreload } = settings
  const { upstreamHost, forwardedPrefix } = settings
  const policy = [
    `max-age=${hstsMaxAgeS ?? 31_536_000}`,
    ...when(hstsSubdomains, 'includeSubDomains'),
    ...when(hstsPreload, 'preload'),
  ]
  const setHsts = `http-after-response set-header Strict-Transport-Security "${policy.join('; ')}" if ${IS_HTTPS}`
  return [
    ...when(hsts === 'tls-hosts' ? hasTls : hsts, setHsts),
    ...(forwardedPrefix ? [`http-request set-header X-Forwarded-Prefix ${word(format(forwardedPrefix))}`] : []),
    ...(upstreamHost ? [`http-request set-header Host ${word(format(upstreamHost))}`] : []),
  ]
}
