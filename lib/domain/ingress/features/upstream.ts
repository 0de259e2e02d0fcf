/** Which endpoint receives a request, and how the proxy connects to it. */
import { format, hashOf, IS_HTTPS, when, word } from '../syntax.ts'
import {
  BOOLEAN,
  COUNT,
  matching,
  NAME,
  oneOf,
  option,
  ROUTING,
  type RouteContext,
  TEMPLATE,
  type Values,
} from './option.ts'

const PROTOCOL_ARGUMENTS = {
  HTTP: '',
  GRPC: ' proto h2',
  HTTPS: ' ssl verify none alpn http/1.1',
  GRPCS: ' ssl verify none alpn h2',
} as const
export type BackendProtocol = keyof typeof PROTOCOL_ARGUMENTS

const COOKIE_PATH = /^\/[!#$&-:<-~]{0,512}$/

const BALANCING_OPTIONS = {
  algorithm: option('load-balance', oneOf('round_robin', 'ewma')),
  hashKey: option('upstream-hash-by', TEMPLATE, ROUTING),
  affinity: option('affinity', oneOf('cookie', 'none'), ROUTING),
  cookieName: option('session-cookie-name', NAME),
  cookiePath: option('session-cookie-path', matching('an absolute path', COOKIE_PATH)),
  cookieDomain: option('session-cookie-domain', NAME),
  cookieMaxAgeS: option('session-cookie-max-age', COUNT),
  cookieExpiresS: option('session-cookie-expires', COUNT),
  cookieSameSite: option('session-cookie-samesite', oneOf('None', 'Lax', 'Strict')),
  isCookieSecure: option('session-cookie-secure', BOOLEAN),
}

export const UPSTREAM_OPTIONS = {
  protocol: option('backend-protocol', oneOf('HTTP', 'HTTPS', 'GRPC', 'GRPCS'), ROUTING),
  sendsSni: option('proxy-ssl-server-name', BOOLEAN),
  sniName: option('proxy-ssl-name', TEMPLATE),
  fallbackService: option('default-backend', matching('the name of a Service', /^[a-z0-9-]{1,63}$/), ROUTING),
  ...BALANCING_OPTIONS,
}
type Settings = Values<typeof UPSTREAM_OPTIONS>

/** Undefined without cookie affinity. */
export const affinityCookie = ({ affinity, cookieName = 'INGRESSCOOKIE' }: Settings): string | undefined =>
  affinity === 'cookie' ? cookieName : undefined

/** Whether a cookie or a hash of the request selects the endpoint. */
export const isSticky = (settings: Settings): boolean => Boolean(affinityCookie(settings) || settings.hashKey)

/** The settings that select an endpoint. */
export const balancingOf = (settings: Settings): Settings =>
  Object.fromEntries(
    Object.entries(settings).filter(([field, value]) => field in BALANCING_OPTIONS && value !== undefined),
  )

const usesSni = ({ protocol, sniName, sendsSni = sniName !== undefined }: Settings) =>
  sendsSni && protocol?.endsWith('S')

/** HAProxy's defaults, which 2.6 does not apply to `add server`: such a server would get a new connection for each request. */
const POOL_ARGUMENTS = 'pool-max-conn -1 pool-purge-delay 5s'

/**
 * Returns the arguments of each server by its name, for both the configuration and `add server`. The cookie holds a
 * server's name, and hashing uses its ID, so both depend only on the endpoint and are equal on all machines.
 */
export function serversOf(
  settings: Settings,
  endpoints: readonly string[],
  role: 'main' | 'canary',
): Map<string, string> {
  const options = `${POOL_ARGUMENTS}${PROTOCOL_ARGUMENTS[settings.protocol ?? 'HTTP']}${usesSni(settings) ? ' sni var(txn.sni)' : ''}`
  return new Map(
    endpoints.map((endpoint) => {
      if (!isSticky(settings)) return [endpoint, `${endpoint} ${options}`]
      const id = (Number.parseInt(hashOf(endpoint).slice(0, 8), 16) % (2 ** 31 - 1)) + 1
      return [`${role}-${id.toString(36)}`, `${endpoint} id ${id} ${options}`]
    }),
  )
}

export function upstreamRules(settings: Settings): string[] {
  const { sniName = '$host', hashKey, algorithm } = settings
  const balance = hashKey
    ? [
        `http-request set-var-fmt(txn.key) ${word(format(hashKey))}`,
        'balance hash var(txn.key)',
        'hash-type consistent',
      ]
    : when(algorithm === 'ewma', 'balance leastconn')
  const sni = usesSni(settings) ? [`http-request set-var-fmt(txn.sni) ${word(format(sniName))}`] : []
  return [...sni, ...balance]
}

export function affinityRules(settings: Settings, { path, pattern }: RouteContext): string[] {
  const { cookiePath, cookieDomain, cookieMaxAgeS, cookieExpiresS, cookieSameSite, isCookieSecure } = settings
  const name = affinityCookie(settings)
  if (name === undefined) return []
  const cookie = [
    `${name}=%[srv_name]`,
    ...when(cookieExpiresS, `Expires=%[date(${cookieExpiresS}),http_date]`),
    ...when(cookieMaxAgeS, `Max-Age=${cookieMaxAgeS}`),
    ...when(cookieDomain, `Domain=${cookieDomain}`),
    `Path=${cookiePath ?? (pattern?.isLiteral !== false && COOKIE_PATH.test(path) ? path : '/')}`,
    'HttpOnly',
    ...when(cookieSameSite, `SameSite=${cookieSameSite}`),
  ].join('; ')
  const set = (value: string, condition: string) =>
    `http-response add-header Set-Cookie ${word(value)} if ${condition} !{ srv_name,strcmp(txn.server) eq 0 }`
  const isSecure = isCookieSecure ? 'TRUE' : IS_HTTPS
  return [
    `http-request set-var(txn.server) req.cook(${name})`,
    'use-server %[var(txn.server)] if { var(txn.server) -m found }',
    set(`${cookie}; Secure`, isSecure),
    set(cookie, `!${isSecure}`),
  ]
}
