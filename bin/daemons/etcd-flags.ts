/** Flags that select an external etcd or configure the managed one. */
import { rm } from 'node:fs/promises'
import { join as joinPath } from 'node:path'
import { Option } from 'commander'
import type { Logger } from 'pino'
import type { ManagedEtcd } from '../../api-server/managed-etcd/index.ts'
import type { BootstrapMode } from '../../api-server/managed-etcd/start.ts'
import { isBootstrapUrl } from '../../lib/domain/join/bootstrap-url.ts'
import { isJoinUrl } from '../../lib/domain/join/credentials.ts'
import { hideInProcessList } from '../../lib/os/process-list.ts'
import { readTlsFiles } from './flags.ts'

export interface EtcdFlags {
  readonly etcdEndpoints?: string
  readonly etcdCa?: string
  readonly etcdCert?: string
  readonly etcdKey?: string
  readonly etcdPrefix?: string
}

interface Etcd {
  readonly endpoints: readonly string[]
  readonly tls: { readonly ca?: Uint8Array; readonly certificate?: Uint8Array; readonly key?: Uint8Array }
  readonly prefix?: string
}

export const etcdOptions = () => [
  new Option('--etcd-endpoints <urls>', 'comma-separated URLs of an external etcd cluster').env(
    'FLOTILLA_ETCD_ENDPOINTS',
  ),
  new Option('--etcd-ca <file>', 'CA certificate for verifying etcd').env('FLOTILLA_ETCD_CA'),
  new Option('--etcd-cert <file>', 'client certificate for etcd').env('FLOTILLA_ETCD_CERT'),
  new Option('--etcd-key <file>', 'private key for --etcd-cert').env('FLOTILLA_ETCD_KEY'),
  new Option('--etcd-prefix <path>', 'prefix of all etcd keys (default: /flotilla)').env('FLOTILLA_ETCD_PREFIX'),
]

/** Returns undefined for other stores. Throws if the flags conflict or a file is unreadable. */
export async function resolveEtcdFlags(flags: EtcdFlags & { readonly store: string }): Promise<Etcd | undefined> {
  if (flags.store !== 'etcd') {
    if (flags.etcdEndpoints !== undefined) throw new Error('--etcd-endpoints requires --store etcd')
    return undefined
  }
  const endpoints = (flags.etcdEndpoints ?? '').split(',').filter((url) => url !== '')
  if (endpoints.length === 0) throw new Error('--store etcd needs --etcd-endpoints https://HOST:2379,…')
  if ((flags.etcdCert === undefined) !== (flags.etcdKey === undefined))
    throw new Error('--etcd-cert and --etcd-key must be given together')
  const { ca, cert, key } = await readTlsFiles('--etcd', { ca: flags.etcdCa, cert: flags.etcdCert, key: flags.etcdKey })
  const tls = {
    ...(ca && { ca: bytes(ca) }),
    ...(cert && { certificate: bytes(cert) }),
    ...(key && { key: bytes(key) }),
  }
  return { endpoints, tls, ...(flags.etcdPrefix !== undefined && { prefix: flags.etcdPrefix }) }
}

const bytes = (text: string): Uint8Array => Buffer.from(text)

export interface ManagedEtcdFlags {
  readonly clusterInit?: true
  readonly join?: string
  readonly discovery?: string
  readonly advertiseHost?: string
  readonly etcdBinary?: string
  readonly etcdListenClient?: string
  readonly etcdListenPeer?: string
  readonly etcdQuotaBytes?: string
}

interface WithEtcd extends ManagedEtcdFlags, EtcdFlags {
  readonly dataDir: string
  readonly listen: string
  readonly store: string
}

export const managedEtcdOptions = () => [
  new Option('--cluster-init', 'with --store etcd: start a managed etcd as a new cluster').env('FLOTILLA_CLUSTER_INIT'),
  new Option(
    '--join <kubeconfig>',
    'with --store etcd: start a managed etcd and join the cluster of this admin kubeconfig',
  ).env('FLOTILLA_JOIN'),
  new Option(
    '--discovery <url>',
    'bootstrap several servers at once with a URL from "flotilla discovery new", or join running servers with one from "flotilla token create --server --url"',
  ).env('FLOTILLA_DISCOVERY'),
  new Option(
    '--etcd-listen-client <host:port>',
    'client address of the managed etcd (port 0: any; default port 2379)',
  ).env('FLOTILLA_ETCD_LISTEN_CLIENT'),
  new Option('--etcd-listen-peer <host:port>', 'peer address of the managed etcd (default port 2380)').env(
    'FLOTILLA_ETCD_LISTEN_PEER',
  ),
  new Option('--etcd-quota-bytes <n>', 'storage quota of the managed etcd (default: 2147483648)').env(
    'FLOTILLA_ETCD_QUOTA_BYTES',
  ),
  etcdBinaryOption(),
]

export const etcdBinaryOption = () =>
  new Option('--etcd-binary <file>', 'path to the etcd binary (default: etcd in $PATH)').env('FLOTILLA_ETCD_BINARY')

/** Starts the managed etcd. Returns undefined for other stores and for an external etcd. */
export async function startManagedEtcdFromFlags(
  flags: WithEtcd,
  log: Logger,
  signal: AbortSignal,
): Promise<ManagedEtcd | undefined> {
  if (flags.store !== 'etcd' || flags.etcdEndpoints !== undefined) {
    rejectBootstrapFlags(flags)
    return undefined
  }
  const [{ startManagedEtcd }, { parseListen }] = await Promise.all([
    import('../../api-server/managed-etcd/index.ts'),
    import('../../api-server/address.ts'),
  ])
  const { etcdListenClient: client, etcdListenPeer: peer, advertiseHost: advertise } = flags
  const options = {
    dataDir: flags.dataDir,
    bootstrapMode: resolveBootstrap(flags, signal),
    listen: { client, peer, advertise, apiHost: parseListen(flags.listen).host },
    binary: flags.etcdBinary,
    quotaBytes: parseQuota(flags.etcdQuotaBytes),
    log: log.child({ name: 'etcd' }),
  }
  return startManagedEtcd(options, signal)
}

/** The host at which other servers and agents reach this server; undefined unless the store is etcd. */
export async function resolveAdvertiseHost(
  { store, advertiseHost, listen }: WithEtcd,
  etcd: ManagedEtcd | undefined,
): Promise<string | undefined> {
  if (store !== 'etcd') return undefined
  const { advertisedHost, isWildcard } = await import('../../api-server/managed-etcd/addresses.ts')
  const { parseListen } = await import('../../api-server/address.ts')
  const { host } = parseListen(listen)
  return advertiseHost ?? (isWildcard(host) ? etcd?.host : undefined) ?? advertisedHost(host)
}

const BOOTSTRAP_FLAGS = { clusterInit: '--cluster-init', join: '--join', discovery: '--discovery' } as const

function givenBootstrapFlags(flags: ManagedEtcdFlags): (keyof typeof BOOTSTRAP_FLAGS)[] {
  return (Object.keys(BOOTSTRAP_FLAGS) as (keyof typeof BOOTSTRAP_FLAGS)[]).filter((name) => flags[name] !== undefined)
}

function rejectBootstrapFlags(flags: WithEtcd): void {
  const [first] = givenBootstrapFlags(flags)
  if (first === undefined) return
  throw new Error(
    flags.store === 'etcd'
      ? `${BOOTSTRAP_FLAGS[first]} starts a managed etcd and cannot be combined with --etcd-endpoints`
      : `${BOOTSTRAP_FLAGS[first]} requires --store etcd`,
  )
}

function resolveBootstrap(flags: WithEtcd, signal: AbortSignal): BootstrapMode | undefined {
  const [first, second] = givenBootstrapFlags(flags)
  if (first !== undefined && second !== undefined)
    throw new Error(`${BOOTSTRAP_FLAGS[first]} and ${BOOTSTRAP_FLAGS[second]} are mutually exclusive`)
  const { join, discovery } = flags
  if (join !== undefined) return { do: 'join', fetch: () => fetchFrom(join) }
  // etcd would log the URL with its secret.
  if (discovery !== undefined && isBootstrapUrl(discovery))
    throw new Error('--discovery does not accept a bootstrap URL: run "flotilla join URL" or "flotilla bootstrap URL"')
  if (discovery !== undefined && isJoinUrl(discovery))
    return { do: 'join', fetch: () => fetchWithJoinUrl(discovery, flags.dataDir, signal) }
  if (discovery !== undefined) return { do: 'discover', url: discovery }
  return flags.clusterInit ? { do: 'init' } : undefined
}

async function fetchFrom(kubeconfig: string) {
  const { fetchCredentials } = await import('./join/server-credentials.ts')
  return fetchCredentials(kubeconfig)
}

/** The join URL grants admin access for one hour, which is enough to fetch the cluster's credentials. */
async function fetchWithJoinUrl(url: string, dataDir: string, signal: AbortSignal) {
  const [{ parseJoinCredentials, secretOf }, { join }] = await Promise.all([
    import('../../lib/domain/join/credentials.ts'),
    import('./join/join.ts'),
  ])
  const invitation = parseJoinCredentials({ server: url })
  hideInProcessList([secretOf(invitation)])
  if (!invitation.asServer)
    throw new Error(
      'the --discovery URL is for joining a machine; run "flotilla join URL", or create a server URL with "flotilla token create --server --url"',
    )
  const configDir = joinPath(dataDir, 'admission')
  const { kubeconfig } = await join(invitation, { configDir }, async (text) => console.log(text), signal)
  const credentials = await fetchFrom(kubeconfig)
  await rm(configDir, { recursive: true, force: true })
  return credentials
}

function parseQuota(text: string | undefined): number | undefined {
  if (text === undefined) return undefined
  const bytes = Number(text)
  if (Number.isSafeInteger(bytes) && bytes > 0) return bytes
  throw new Error(`--etcd-quota-bytes ${text} is not a number of bytes; for example, 8589934592 is 8 GiB`)
}
