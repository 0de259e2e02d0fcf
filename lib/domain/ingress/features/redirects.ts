/** Redirects that the proxy sends itself, additional host names, and changes to the redirects of backends. */
import { checkSubdomain } from '../../../../crds/kubernetes/shared/names.ts'
import { CHALLENGE_PATH } from '../acme.ts'
import { literalPattern } from '../pattern.ts'
import { format, IS_HTTPS, isTemplate, when, word } from '../syntax.ts'
import {
  BOOLEAN,
  type Format,
  listOf,
  matching,
  oneOf,
  option,
  ROUTING,
  type RouteContext,
  TEMPLATE,
  type Values,
} from './option.ts'

export interface Redirect {
  /** A template with nginx's variables. */
  readonly location: string
  readonly code: string
}

export const isHost = (host: string): boolean => checkSubdomain(host.replace(/^\*\./, '')) === undefined
export const isUrl = (text: string): boolean => /^(https?|\$scheme):\/\//.test(text)

const CODE = oneOf('301', '302', '303', '307', '308')
const LOCATION: Format<string> = [
  `a URL or an absolute path, as ${TEMPLATE[0]}`,
  (value) => (isTemplate(value) && (isUrl(value) || value.startsWith('/')) ? value : undefined),
]
const HOSTS: Format<readonly string[]> = [
  'a comma-separated list of at most 100 host names',
  (value) => {
    const hosts = listOf(value.toLowerCase().replaceAll(' ', ','))
    return hosts.length <= 100 && hosts.every(isHost) ? hosts : undefined
  },
]
/** The prefix of early ingress-nginx releases, which charts still set. */
export const LEGACY = 'ingress.kubernetes.io/'

export const REDIRECT_OPTIONS = {
  redirectsTlsHosts: option(['https-redirect', 'ssl-redirect'], BOOLEAN, { keys: [`${LEGACY}ssl-redirect`] }),
  redirectsAllHosts: option('force-ssl-redirect', BOOLEAN, { keys: [`${LEGACY}force-ssl-redirect`] }),
  permanentUrl: option('permanent-redirect', LOCATION, ROUTING),
  permanentCode: option('permanent-redirect-code', CODE),
  temporaryUrl: option('temporal-redirect', LOCATION, ROUTING),
  temporaryCode: option('temporal-redirect-code', CODE),
  appRoot: option('app-root', LOCATION, ROUTING),
  redirectsWww: option('from-to-www-redirect', BOOLEAN, ROUTING),
  aliases: option('server-alias', HOSTS, ROUTING),
  locationFrom: option(
    'proxy-redirect-from',
    matching('a URL prefix without variables', /^(?!~)[!-#%-~]{1,512}$/),
    ROUTING,
  ),
  locationTo: option('proxy-redirect-to', TEMPLATE, ROUTING),
}
type Settings = Values<typeof REDIRECT_OPTIONS>

/** The redirect that replaces all backends of the Ingress. */
export function fixedRedirect({
  permanentUrl,
  permanentCode,
  temporaryUrl,
  temporaryCode,
}: Settings): Redirect | undefined {
  if (temporaryUrl) return { location: temporaryUrl, code: temporaryCode ?? '302' }
  return permanentUrl ? { location: permanentUrl, code: permanentCode ?? '301' } : undefined
}

export function rootRedirect({ appRoot }: Settings): Redirect | undefined {
  if (appRoot === undefined || appRoot === '/') return undefined
  return { location: isUrl(appRoot) ? appRoot : `$scheme://$http_host${appRoot}`, code: '302' }
}

/** The other spelling of `host`, which redirects to it. */
export function wwwRedirect(
  { redirectsWww }: Settings,
  host: string,
): { alias: string; redirect: Redirect } | undefined {
  if (!redirectsWww || host === '' || host.startsWith('*')) return undefined
  const alias = host.startsWith('www.') ? host.slice(4) : `www.${host}`
  return { alias, redirect: { location: `$scheme://${host}$request_uri`, code: '308' } }
}

export const redirectRule = ({ location, code }: Redirect): string =>
  `http-request redirect location ${word(format(location))} code ${code}`

export const redirectsToHttps = ({ redirectsAllHosts, redirectsTlsHosts }: Settings, hasTls: boolean): boolean =>
  redirectsAllHosts === true || (redirectsTlsHosts === true && hasTls)

const TO_HTTPS = redirectRule({ location: 'https://$host$request_uri', code: '308' })

export function redirectRules(settings: Settings, { hasTls }: RouteContext): string[] {
  const { locationFrom: from = 'off', locationTo: to = 'off' } = settings
  const toHttps = `${TO_HTTPS} unless ${IS_HTTPS} || { var(txn.path) -m beg ${CHALLENGE_PATH} }`
  const relocate = () => [
    `http-request set-var-fmt(txn.location) ${word(format(to))}`,
    `http-response replace-header Location ${word(`^${literalPattern(from).source}(.*)`)} ${word('%[var(txn.location)]\\1')}`,
  ]
  return [
    ...when(redirectsToHttps(settings, hasTls), toHttps),
    ...(from === 'off' || from === 'default' || to === 'off' ? [] : relocate()),
  ]
}
