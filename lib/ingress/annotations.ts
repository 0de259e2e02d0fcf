/** Reads an Ingress's annotations, in Flotilla's spelling and in that of ingress-nginx. Pure. */
import { isIP } from 'node:net'
import { checkSubdomain } from '../../crds/kubernetes/shared/names.ts'
import { CLAIMS } from './claims.ts'
import { type Problem, quote } from './problem.ts'

const OWN = 'ingress.flotilla.dev/'
const NGINX = 'nginx.ingress.kubernetes.io/'
export const HTTPS_REDIRECT = `${OWN}https-redirect`
export const SHARE_HOSTS = `${OWN}share-hosts-with`

const PROTOCOLS = ['HTTP', 'HTTPS', 'GRPC', 'GRPCS'] as const
export type BackendProtocol = (typeof PROTOCOLS)[number]

export interface Settings {
  /** Redirects the hosts that are listed in `spec.tls`. */
  readonly redirectsTlsHosts?: boolean
  readonly redirectsAllHosts?: boolean
  /** 0 means no limit. */
  readonly maxBodyBytes?: number
  readonly connectTimeoutS?: number
  readonly readTimeoutS?: number
  readonly sendTimeoutS?: number
  readonly authSecret?: string
  readonly authRealm?: string
  readonly allowedRanges?: readonly string[]
  readonly deniedRanges?: readonly string[]
  readonly protocol?: BackendProtocol
  /** Namespaces that may also use this Ingress's hosts; `*` is any. */
  readonly sharedWith?: readonly string[]
}

export interface Annotations {
  readonly settings: Settings
  readonly problems: readonly Problem[]
  /** An access restriction cannot be enforced, so no request may reach the backends. */
  readonly isBlocked: boolean
}

interface Option {
  /** In order of precedence. */
  readonly keys: readonly string[]
  readonly expected: string
  readonly restrictsAccess?: boolean
  /** Undefined if the value is invalid. */
  readonly parse: (value: string, namespace: string) => Settings | undefined
}

const keysOf = (own: string | undefined, ...nginx: string[]) => [
  ...(own === undefined ? [] : [OWN + own]),
  ...nginx.map((name) => NGINX + name),
]

function option<K extends keyof Settings>(
  field: K,
  keys: readonly string[],
  [expected, parse]: readonly [string, (value: string, namespace: string) => Settings[K]],
): Option {
  return {
    keys,
    expected,
    parse: (value, namespace) => {
      const parsed = parse(value, namespace)
      return parsed === undefined ? undefined : { [field]: parsed }
    },
  }
}

const restriction = (plain: Option): Option => ({ ...plain, restrictsAccess: true })
const listOf = (value: string) => value.split(',').flatMap((item) => item.trim() || [])

/** HAProxy's timers end at 24.8 days. */
const MAX_SECONDS = 24 * 86_400

function parseSeconds(value: string): number | undefined {
  const [, digits, unit] = /^(\d{1,9})([smh]?)$/.exec(value) ?? []
  const seconds = Number(digits) * (unit === 'h' ? 3_600 : unit === 'm' ? 60 : 1)
  return seconds > 0 ? Math.min(seconds, MAX_SECONDS) : undefined
}

function parseBytes(value: string): number | undefined {
  const [, digits, unit = ''] = /^(\d{1,12})(?:([kmg])i?)?$/.exec(value.toLowerCase()) ?? []
  const bytes = Number(digits) * 1_024 ** ['', 'k', 'm', 'g'].indexOf(unit)
  return Number.isSafeInteger(bytes) ? bytes : undefined
}

function isRange(range: string): boolean {
  const [, address = '', length = '0'] = /^([0-9a-fA-F:.]{2,45})(?:\/(0|[1-9]\d{0,2}))?$/.exec(range) ?? []
  const family = isIP(address)
  return family !== 0 && Number(length) <= (family === 4 ? 32 : 128)
}

function parseRanges(value: string): string[] | undefined {
  const ranges = listOf(value)
  return ranges.length > 0 && ranges.every(isRange) ? ranges : undefined
}

function parseSecretName(value: string, namespace: string): string | undefined {
  const name = value.startsWith(`${namespace}/`) ? value.slice(namespace.length + 1) : value
  return checkSubdomain(name) === undefined ? name : undefined
}

const BOOLEAN = [
  '"true" or "false"',
  (value: string) => (/^(true|false)$/i.test(value) ? value.toLowerCase() === 'true' : undefined),
] as const
const SECONDS = ['a duration such as "30", "30s" or "5m"', parseSeconds] as const
const RANGES = ['a comma-separated list of addresses or CIDR ranges', parseRanges] as const
const AUTH_TYPE = `${NGINX}auth-type`

const OPTIONS: readonly Option[] = [
  option('redirectsTlsHosts', keysOf('https-redirect', 'ssl-redirect'), BOOLEAN),
  option('redirectsAllHosts', keysOf(undefined, 'force-ssl-redirect'), BOOLEAN),
  option('maxBodyBytes', keysOf('max-body-size', 'proxy-body-size'), ['a size such as "8m"', parseBytes]),
  option('connectTimeoutS', keysOf('connect-timeout', 'proxy-connect-timeout'), SECONDS),
  option('readTimeoutS', keysOf('read-timeout', 'proxy-read-timeout'), SECONDS),
  option('sendTimeoutS', keysOf('send-timeout', 'proxy-send-timeout'), SECONDS),
  option('authRealm', keysOf('basic-auth-realm', 'auth-realm'), [
    'at most 200 printable ASCII characters without double quotes or backslashes',
    (value) => (/^[ !#-[\]-~]{1,200}$/.test(value) ? value : undefined),
  ]),
  option('protocol', keysOf('backend-protocol', 'backend-protocol'), [
    `one of ${PROTOCOLS.join(', ')}`,
    (value) => PROTOCOLS.find((protocol) => protocol === value.toUpperCase()),
  ]),
  option('sharedWith', [SHARE_HOSTS], ['a comma-separated list of namespaces', listOf]),
  restriction(
    option('authSecret', keysOf('basic-auth-secret', 'auth-secret'), [
      "the name of a Secret in the Ingress's namespace",
      parseSecretName,
    ]),
  ),
  restriction(
    option('allowedRanges', keysOf('allow-source-ranges', 'allowlist-source-range', 'whitelist-source-range'), RANGES),
  ),
  restriction(option('deniedRanges', keysOf('deny-source-ranges', 'denylist-source-range'), RANGES)),
  restriction({ keys: [AUTH_TYPE], expected: '"basic"', parse: (value) => (value === 'basic' ? {} : undefined) }),
  restriction({
    keys: [`${NGINX}auth-secret-type`],
    expected: '"auth-file" or "auth-map"',
    parse: (value) => (value === 'auth-file' || value === 'auth-map' ? {} : undefined),
  }),
]

const KNOWN = new Set([...OPTIONS.flatMap(({ keys }) => keys), CLAIMS, 'kubernetes.io/ingress.class'])

/** Matches the annotation prefixes of ingress controllers. */
const CONTROLLER_PREFIX =
  /ingress|nginx|traefik|haproxy|konghq|contour|apisix|getambassador|zalando|pomerium|citrix|caddy|higress|ngrok|bunkerweb|f5\.com|gke\.io|voyager/
/** Matches the names of annotations that restrict access, or that hold configuration which may. */
const RESTRICTING_NAME =
  /auth|allow-?list|white-?list|deny|black-?list|block|source-range|cidr|snippet|middleware|plugin|filter|predicate|security|waf|protect|jwt|oidc|polic(?:y|ies)|allowed[-_](?:users|groups|domains|idp)|tls\.options|client-c(?:a|ert)|verify-client|mtls|config-(?:backend|frontend)/
const HARMLESS_NAME = /cors|(?:ssl|tls|affinity|cookie|retry|balanc\w{1,3})-policy/

function wouldRestrictAccess(name: string, value: string): boolean {
  if (name.endsWith('allow-http')) return value === 'false'
  if (name.endsWith('entrypoints')) return listOf(value).some((entry) => entry !== 'web' && entry !== 'websecure')
  if (name === 'scheme') return value === 'internal'
  return value !== '' && value !== 'false' && RESTRICTING_NAME.test(name) && !HARMLESS_NAME.test(name)
}

function isOfController(key: string): boolean {
  const slash = key.indexOf('/')
  return key.startsWith('kubernetes.io/ingress.') || (slash > 0 && CONTROLLER_PREFIX.test(key.slice(0, slash)))
}

const BLOCKED = 'AccessRestrictionNotEnforced'

export function readAnnotations(annotations: Readonly<Record<string, string>>, namespace: string): Annotations {
  const problems: Problem[] = []
  const report = (finding: string, isBlocking: boolean | undefined, fix: string): void => {
    const effect = isBlocking ? 'it may restrict access, so the Ingress answers 503' : 'it is ignored'
    problems.push({ reason: isBlocking ? BLOCKED : 'AnnotationIgnored', message: `${finding}; ${effect}; ${fix}` })
  }
  let settings: Settings = {}
  for (const { keys, expected, restrictsAccess, parse } of OPTIONS) {
    const key = keys.find((each) => annotations[each]?.trim())
    if (key === undefined) continue
    const value = annotations[key]?.trim() ?? ''
    const parsed = parse(value, namespace)
    if (parsed) settings = { ...settings, ...parsed }
    else report(`annotation ${key} has the invalid value ${quote(value)}`, restrictsAccess, `set it to ${expected}`)
  }
  if (annotations[AUTH_TYPE]?.trim() === 'basic' && settings.authSecret === undefined)
    report(`annotation ${AUTH_TYPE} has no Secret`, true, `set ${NGINX}auth-secret`)
  for (const [key, value] of Object.entries(annotations)) {
    if (KNOWN.has(key) || !isOfController(key)) continue
    const isBlocking = wouldRestrictAccess(key.slice(key.indexOf('/') + 1).toLowerCase(), value.trim())
    const fix = 'remove it, or set spec.ingressClassName to a controller that supports it'
    report(`annotation ${key} is not supported by the built-in ingress controller`, isBlocking, fix)
  }
  return { settings, problems, isBlocked: problems.some(({ reason }) => reason === BLOCKED) }
}
