/** Listener, legacy API and audit flags shared by `up` and `server`. */

import { isIP } from 'node:net'
import { resolve } from 'node:path'
import { InvalidArgumentError, Option } from 'commander'
import type { EtcdV2Settings } from '../../api-server/legacy-apis.ts'
import { openTlsFiles } from '../../api-server/legacy-tls-files.ts'
import type { ApiServerOptions } from '../../api-server/main.ts'
import { findExternalAddress } from '../../lib/os/external-address.ts'
import { serviceCidrOption } from '../cli/terminal/options.ts'
import { readTlsFiles } from './flags.ts'

export interface LegacyApiFlags {
  readonly etcdV2Strict?: boolean
  readonly legacyTlsCert?: string
  readonly legacyTlsKey?: string
  readonly legacyTlsCa?: string
  readonly allowedHosts?: readonly string[]
}

export const allowedHostsOption = () =>
  new Option(
    '--allowed-hosts <names>',
    "additional comma-separated Host names accepted without TLS (always accepted: IP addresses, this host's names, names without a dot)",
  )
    .env('FLOTILLA_ALLOWED_HOSTS')
    .argParser(parseHostList)

/** Parses a repeatable, comma-separated list of names and addresses. */
export function parseHostList(text: string, before: readonly string[] = []): string[] {
  const hosts = text.split(',').map((host) => host.trim().replace(/\.$/, ''))
  const wrong = hosts.find((host) => !isIP(host) && !/^(?:\*\.)?[\w-]+(?:\.[\w-]+)*$/.test(host))
  if (wrong === undefined) return [...before, ...hosts]
  throw new InvalidArgumentError(`"${wrong}" is not a valid host name, such as fleet.example.com`)
}

const legacyApiOptions = () => [
  allowedHostsOption(),
  new Option('--etcd-v2-strict', 'keep 1,000 events of watch history, as etcd does, instead of 100,000').env(
    'FLOTILLA_ETCD_V2_STRICT',
  ),
  new Option('--legacy-tls-cert <file>', 'serve the etcd v2 API with TLS and this certificate (PEM)').env(
    'FLOTILLA_LEGACY_TLS_CERT',
  ),
  new Option('--legacy-tls-key <file>', 'private key for --legacy-tls-cert').env('FLOTILLA_LEGACY_TLS_KEY'),
  new Option(
    '--legacy-tls-ca <file>',
    'require client certificates from this CA; the common name is the /v2/auth user',
  ).env('FLOTILLA_LEGACY_TLS_CA'),
]

/** Rejects if a TLS file is missing or the files do not match. */
export async function etcdV2Settings(flags: LegacyApiFlags): Promise<EtcdV2Settings> {
  const { etcdV2Strict: strict = false, legacyTlsCert: cert, legacyTlsKey: key, legacyTlsCa: ca } = flags
  if (cert === undefined && key === undefined && ca === undefined) return { strict }
  if (cert === undefined || key === undefined)
    throw new Error('TLS for the etcd v2 API needs both --legacy-tls-cert and --legacy-tls-key')
  const tls = await openTlsFiles(async () => ({
    cert: '',
    key: '',
    ...(await readTlsFiles('--legacy-tls', { ca, cert, key })),
  }))
  return { strict, tls }
}

export interface AuditFlags {
  /** Defaults to `audit.log` in the data directory. */
  readonly auditLog?: string
  readonly auditLogMaxSize: number
  readonly auditExclude?: 'heartbeats'
  readonly auditInclude?: readonly string[]
}

const AUDIT_INCLUSIONS = ['routine', 'etcd-keys']
const MIB = 1024 * 1024

export const auditOptions = () => [
  new Option(
    '--audit-log <file>',
    'JSON lines log of writes, or "none" (default: audit.log in the data directory)',
  ).env('FLOTILLA_AUDIT_LOG'),
  new Option('--audit-log-max-size <mib>', 'size at which the audit log is rotated; eight files are kept')
    .env('FLOTILLA_AUDIT_LOG_MAX_SIZE')
    .argParser(parseSize)
    .default(64),
  new Option(
    '--audit-exclude <what>',
    'omit from the audit log: heartbeats (all successful Lease renewals, even those of users)',
  )
    .env('FLOTILLA_AUDIT_EXCLUDE')
    .choices(['heartbeats']),
  new Option(
    '--audit-include <what>',
    "add to the audit log, separated by commas: routine (components' Lease renewals, status updates, Events and pod tokens), etcd-keys (writes of ordinary etcd v2 keys)",
  )
    .env('FLOTILLA_AUDIT_INCLUDE')
    .argParser(parseAuditInclusions),
]

function parseAuditInclusions(text: string, previous: readonly string[] = []): readonly string[] {
  const values = text.split(',')
  if (values.every((value) => AUDIT_INCLUSIONS.includes(value))) return [...previous, ...values]
  throw new InvalidArgumentError(`Allowed choices are ${AUDIT_INCLUSIONS.join(', ')}.`)
}

export function resolveAuditFlags({
  auditLog,
  auditLogMaxSize,
  auditExclude,
  auditInclude = [],
}: AuditFlags): Required<Pick<ApiServerOptions, 'audit'>> {
  if (auditLog === 'none') return { audit: false }
  return {
    audit: {
      ...(auditLog !== undefined && { file: resolve(auditLog) }),
      maxBytes: auditLogMaxSize * MIB,
      withHeartbeats: auditExclude !== 'heartbeats',
      withEtcdKeys: auditInclude.includes('etcd-keys'),
      withRoutine: auditInclude.includes('routine'),
    },
  }
}

function parseSize(text: string): number {
  const size = Number(text)
  if (!Number.isInteger(size) || size < 1 || size > 1024 * 1024)
    throw new InvalidArgumentError('Expected a whole number of MiB, at least 1.')
  return size
}

const DEFAULT_LEGACY_LISTEN = '127.0.0.1:4001'
const DEFAULT_FLEET_LISTEN = '127.0.0.1:49153'

/** The requested address, or the default, which the server skips if the port is in use. */
export function legacyListen(flags: ListenFlags): string | { readonly listen: string; readonly isDefault: true } {
  return flags.legacyListen ?? { listen: DEFAULT_LEGACY_LISTEN, isDefault: true }
}

/** Same format as `legacyListen`. */
export function fleetListen(flags: ListenFlags): string | { readonly listen: string; readonly isDefault: true } {
  return flags.fleetListen ?? { listen: DEFAULT_FLEET_LISTEN, isDefault: true }
}

/** Parses a name or IP address (brackets optional). A wildcard address resolves to the external address. */
export function parseAdvertiseHost(text: string): string {
  const host = text.trim().replace(/^\[(.*)\]$/, '$1')
  const give = 'expected a name or an address of this host, without scheme or port'
  if (/^fe[89ab][0-9a-f]:/i.test(host))
    throw new InvalidArgumentError(`${host} is a link-local address; use another address of this host`)
  if (host === '0.0.0.0' || host === '::') return findExternalAddress() ?? host
  if (isIP(host) === 0 && !/^[\w-]+(?:\.[\w-]+)*\.?$/.test(host)) throw new InvalidArgumentError(`"${text}": ${give}`)
  return host
}

export const listenOptions = () => [
  new Option('--listen <host:port>', 'address of the Kubernetes API (port 0: any)')
    .env('FLOTILLA_LISTEN')
    .default('127.0.0.1:6443'),
  new Option(
    '--legacy-listen <host:port>',
    `address of the etcd v2 API, plain HTTP (port 0: any; default: ${DEFAULT_LEGACY_LISTEN} if free)`,
  ).env('FLOTILLA_LEGACY_LISTEN'),
  new Option(
    '--advertise-host <host>',
    'host at which others reach this server, used in its kubeconfig and certificate and by its managed etcd (default: the listen address)',
  )
    .env('FLOTILLA_ADVERTISE_HOST')
    .argParser(parseAdvertiseHost),
  new Option('--tls-san <names>', 'additional comma-separated names and addresses for the serving certificate')
    .env('FLOTILLA_TLS_SAN')
    .argParser(parseHostList),
  serviceCidrOption('Service IP range of a new fleet (default: 10.96.0.0/16, unless this host uses it)').env(
    'FLOTILLA_SERVICE_CIDR',
  ),
  ...legacyApiOptions(),
  new Option(
    '--fleet-listen <host:port>',
    `comma-separated addresses of the fleet v1 API, plain HTTP; unix:///PATH for a socket (port 0: any; default: ${DEFAULT_FLEET_LISTEN} if free)`,
  ).env('FLOTILLA_FLEET_LISTEN'),
  new Option('--console-listen <host:port>', 'serve the web console on this address, with TLS (default: disabled)').env(
    'FLOTILLA_CONSOLE_LISTEN',
  ),
  new Option('--console-origin <url>', 'public URL of the console, if it is not a name of this host')
    .env('FLOTILLA_CONSOLE_ORIGIN')
    .argParser(parseConsoleOrigin),
]

function parseConsoleOrigin(text: string): string {
  const { protocol, origin, href } = URL.canParse(text) ? new URL(text) : {}
  if (protocol === 'https:' && href === `${origin}/`) return origin ?? ''
  throw new InvalidArgumentError('Expected an https origin without a path, such as https://fleet.example.com')
}

export interface ListenFlags extends LegacyApiFlags {
  readonly listen: string
  readonly legacyListen?: string
  readonly fleetListen?: string
  readonly advertiseHost?: string
  readonly serviceCidr?: string
  readonly tlsSan?: readonly string[]
  readonly consoleListen?: string
  readonly consoleOrigin?: string
}
