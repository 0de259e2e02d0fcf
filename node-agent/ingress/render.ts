/** Renders HAProxy's configuration, for versions 2.6 to 3.0. Pure. */
import { ANY_HOST, wildcardOf } from '../../lib/domain/ingress/claims.ts'
import {
  bufferSettings,
  DEFAULT_TIMEOUT_S,
  DEFAULT_TUNNEL_TIMEOUT_S,
  MAX_TIMEOUT_S,
} from '../../lib/domain/ingress/features/limits.ts'
import { answer, hashOf, section } from '../../lib/domain/ingress/syntax.ts'
import { LOG_RING } from './access-log.ts'
import { frontendRules, routeMap } from './frontend.ts'
import { LUA_SCRIPTS } from './lua.ts'
import { CHALLENGE, NOT_FOUND, type ProxyPlan, type ServedCertificate } from './plan.ts'
import { ADMIN_SOCKET, PROXY_UID, RUN_DIRECTORY } from './state.ts'

export const CONFIG_FILE = `${RUN_DIRECTORY}/haproxy.cfg`
export const SELF_SIGNED_FILE = `${RUN_DIRECTORY}/self-signed.pem`
export const CHROOT = `${RUN_DIRECTORY}/empty`
/** Its files are named after their content, so that replacing CONFIG_FILE switches to new ones atomically. */
export const DATA_DIRECTORY = `${RUN_DIRECTORY}/data`

export interface Rendered {
  /** Covers everything but the endpoints, which change without a reload. HAProxy reports it as its description. */
  readonly version: string
  readonly config: string
  /** By path. */
  readonly files: ReadonlyMap<string, string>
}

const GLOBAL = [
  `stats socket ${ADMIN_SOCKET} mode 600 level admin`,
  // In HAProxy 2.6, each agent that exits leaves its log session open until the next request.
  'stats maxconn 1000',
  'log stderr format short daemon notice',
  `chroot ${CHROOT}`,
  `uid ${PROXY_UID}`,
  `gid ${PROXY_UID}`,
  'fd-hard-limit 65536',
  // With SO_REUSEPORT, another proxy could bind the same ports and receive half of the connections.
  'noreuseport',
  // After a reload, the old worker stays until its last connection ends. This bounds their number.
  'mworker-max-reloads 100',
  'ssl-default-bind-options ssl-min-ver TLSv1.2',
  'ssl-load-extra-files none',
]

const DEFAULTS = [
  'mode http',
  'balance roundrobin',
  'timeout connect 2s',
  `timeout client ${DEFAULT_TIMEOUT_S}s`,
  `timeout server ${DEFAULT_TIMEOUT_S}s`,
  `timeout tunnel ${DEFAULT_TUNNEL_TIMEOUT_S}s`,
  'timeout http-request 30s',
  'timeout http-keep-alive 30s',
  // An old worker that closed its idle connections would race with the clients' next requests.
  'option idle-close-on-response',
  'retries 3',
  'option redispatch 1',
  'retry-on conn-failure empty-response',
]

export interface Listeners {
  /** The IPv4 addresses for port 443. */
  readonly tlsAddresses: readonly string[]
  readonly hasIpv6: boolean
}

export function render(plan: ProxyPlan, { tlsAddresses, hasIpv6 }: Listeners): Rendered {
  const files = new Map<string, string>()
  const file = (extension: string, content: string, id = hashOf(content)): string => {
    const path = `${DATA_DIRECTORY}/${id}.${extension}`
    files.set(path, content)
    return path
  }
  const routes = file('map', routeMap(plan.matches))
  const certificates = plan.certificates.map((each) => ({ ...each, path: file('pem', each.pem, each.id) }))
  const tls = ` ssl crt-list ${file('list', certificateList(certificates))} alpn h2,http/1.1`
  const binds = (addresses: readonly string[], port: number, options = '') => [
    `bind ${addresses.map((address) => `${address}:${port}`).join()}${options}`,
    ...(hasIpv6 ? [`bind :::${port} v6only${options}`] : []),
  ]
  const backends = plan.backends.map((backend) => ({
    ...backend,
    text: section(`backend ${backend.name}`, backend.rules),
  }))
  const scripts = [...LUA_SCRIPTS].filter(([name]) => backends.some(({ text }) => text.includes(name)))
  const global = [
    ...GLOBAL,
    ...bufferSettings(plan.backends.map(({ settings }) => settings)),
    ...scripts.map(([, script]) => `lua-load-per-thread ${file('lua', script)}`),
  ]
  const frontend = (scheme: 'http' | 'https', listeners: readonly string[]) => [
    section(`frontend ${scheme}`, [
      ...listeners,
      `bind unix@${CHROOT}/${scheme}.sock accept-proxy mode 600 uid ${PROXY_UID}`,
      ...frontendRules(plan, scheme, routes),
    ]),
    section(`backend successor-${scheme}`, [
      ...SUCCESSOR,
      `server newest unix@/${scheme}.sock send-proxy-v2 pool-max-conn 0`,
    ]),
  ]
  const shared = [
    section('ring access', LOG_RING),
    section('defaults', DEFAULTS),
    ...frontend('http', binds(['0.0.0.0'], 80)),
    ...frontend('https', binds(tlsAddresses, 443, tls)),
    ...fixedBackends(plan.thumbprint),
    ...plan.sections,
  ].join('')
  const version = hashOf([...global, shared, ...backends.map(({ text, serverKind }) => text + serverKind)].join('\n'))
  const config = [
    '# Written by the Flotilla agent, which overwrites any change.\n',
    section('global', [`description ${version}`, ...global]),
    shared,
    ...backends.flatMap(({ text, servers }) => [
      text,
      ...[...servers].map(([name, options]) => `  server ${name} ${options}\n`),
    ]),
  ].join('')
  return { version, config, files }
}

/** The newest worker logs these requests, and applies their timeouts. */
const SUCCESSOR = [
  'http-request set-log-level silent',
  `timeout server ${MAX_TIMEOUT_S}s`,
  `timeout tunnel ${MAX_TIMEOUT_S}s`,
]

/** A line of the list is limited to 64 KiB and 2,048 words. */
const MAX_FILTERS = 2_000
const MAX_FILTER_BYTES = 64_000

/**
 * The first line is the default. Each certificate is limited to its Ingress's hosts, whatever names it contains. HAProxy
 * prefers a wildcard's ECDSA key to a host's own RSA key, so such hosts are excluded from the wildcard.
 */
function certificateList(certificates: readonly (ServedCertificate & { readonly path: string })[]): string {
  const fallback = certificates.find(({ host }) => host === ANY_HOST)?.path ?? SELF_SIGNED_FILE
  const lines = certificates.flatMap(({ path, host, isRsa }) => {
    const excluded =
      isRsa || !host.startsWith('*') ? [] : certificates.filter((each) => each.isRsa && wildcardOf(each.host) === host)
    const names = [host, ...excluded.slice(0, MAX_FILTERS).map((each) => `!${each.host}`)]
    // Some clients send the name with its trailing dot.
    return (host ? ['', '.'] : []).map((dot) => {
      const filters = names.map((name) => `${name}${dot} `).join('')
      return `${path} ${filters.slice(0, filters.lastIndexOf(' ', MAX_FILTER_BYTES))}\n`
    })
  })
  return [`${fallback} !*\n`, ...lines].join('')
}

function fixedBackends(thumbprint: string | undefined): string[] {
  const challenge = `http-request return status 200 content-type text/plain lf-string "%[path,field(-1,/)].${thumbprint}" if { path -m reg '^/[.]well-known/acme-challenge/[-_a-zA-Z0-9]+$' }`
  const notFound = answer(404, 'no Ingress serves this host and path')
  return [
    section(`backend ${NOT_FOUND}`, [notFound]),
    ...(thumbprint ? [section(`backend ${CHALLENGE}`, [challenge, notFound])] : []),
  ]
}
