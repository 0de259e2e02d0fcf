/** Locates and validates the kubeconfig. */

import { X509Certificate } from 'node:crypto'
import { existsSync, readFileSync } from 'node:fs'
import { basename, delimiter, dirname, join } from 'node:path'
import type { KubeConfig } from '@kubernetes/client-node'
import { machineUser } from '../../../crds/access/identity.ts'
import { loadKubeconfigFile } from '../../../lib/client/kubeconfig-file.ts'
import { parseServerUrl, readServers, serverOf, serversFile } from '../../../lib/client/server-addresses.ts'
import type { ServerAddress } from '../../../lib/client/server-list.ts'
import { REJOIN_HINT } from '../../../lib/domain/machines/removal.ts'
import { writeDurable } from '../../../lib/os/durable-file.ts'
import { CONFIG_DIR, DATA_DIR, DEFAULT_DATA_DIR, isInstalled, SERVERS_COPY } from '../../../lib/os/installation.ts'
import { checkClock } from '../../../lib/time/clock.ts'
import { describeFileError } from '../terminal/failure.ts'
import { editFile } from './kubeconfig-files.ts'

export interface KubeconfigChoice {
  readonly kubeconfig?: string
  readonly dataDir?: string
  /** Overrides the namespace of the kubeconfig's context. */
  readonly namespace?: string
}

type Environment = Readonly<Record<string, string | undefined>>

/** Precedence: `--kubeconfig`, `--data-dir`, $FLOTILLA_KUBECONFIG, $KUBECONFIG (a list), the default data directory. */
export function locateKubeconfigs({ kubeconfig, dataDir }: KubeconfigChoice, env: Environment) {
  const named = kubeconfig || (dataDir ? undefined : env.FLOTILLA_KUBECONFIG)
  const listed = dataDir ? [] : (env.KUBECONFIG ?? '').split(delimiter).filter((path) => path !== '')
  const usual = join(dataDir || env.FLOTILLA_DATA_DIR || DEFAULT_DATA_DIR, 'kubeconfig')
  return { named, listed, wanted: named ? [named] : listed.length > 0 ? listed : [usual] }
}

/** Returns the files to read. Throws if none exists. */
export function kubeconfigPaths(choice: KubeconfigChoice, env: Environment): [string, ...string[]] {
  const { named, listed, wanted } = locateKubeconfigs(choice, env)
  const [first, ...rest] = wanted.filter((path) => existsSync(path))
  if (first === undefined) throw new Error(missing(wanted, named, listed))
  return [first, ...rest]
}

function missing(wanted: readonly string[], named: string | undefined, listed: readonly string[]): string {
  const paths = wanted.join(', ')
  if (named) return `there is no kubeconfig at ${paths}`
  if (listed.length > 0) return `there is no kubeconfig at ${paths}, where KUBECONFIG points; unset it or correct it`
  const next = isInstalled()
    ? 'run this as root on a server ("flotilla install server" creates one)'
    : 'start a fleet with "flotilla up"'
  return `there is no kubeconfig at ${paths}: ${next}, or name one with --kubeconfig FILE`
}

/** Every server that the installed agent knows, if `path` is its kubeconfig. The one it joined through may be gone. */
export function agentServerAddresses(config: KubeConfig, path: string): ServerAddress[] | undefined {
  if (path !== join(CONFIG_DIR, 'kubeconfig')) return undefined
  const known = readServers(serversFile(DATA_DIR, 'agent'))
  return [serverOf(config), ...(known.length > 0 ? known : readServers(SERVERS_COPY))]
}

/**
 * The advertised and the listen address, if `path` is in the data directory of a server where they differ. NAT may not
 * route the advertised address back to its own host.
 */
export function ownServerAddresses(config: KubeConfig, path: string): ServerAddress[] | undefined {
  if (basename(path) !== 'kubeconfig') return undefined
  try {
    const { api } = JSON.parse(readFileSync(join(dirname(path), 'endpoints.json'), 'utf8')) as { api: string }
    const advertised = serverOf(config)
    const local = parseServerUrl(api)
    return advertised.port === local.port && advertised.host !== local.host ? [advertised, local] : undefined
  } catch {
    return undefined // not a server's data directory
  }
}

/** The current cluster's CA bundle in PEM format. */
export function readCaBundle(config: KubeConfig): string | undefined {
  const { caData, caFile } = config.getCurrentCluster() ?? {}
  if (caData) return Buffer.from(caData, 'base64').toString()
  return caFile ? readFileSync(caFile, 'utf8') : undefined
}

export function isFleetCa({ subject }: X509Certificate): boolean {
  return subject.startsWith('CN=Flotilla CA')
}

/** False for other kinds of clusters, and behind a proxy that terminates TLS. */
export function trustsFleetCa(config: KubeConfig): boolean {
  try {
    return isFleetCa(new X509Certificate(readCaBundle(config) ?? ''))
  } catch {
    return false // the first request reports an invalid CA
  }
}

const NEXT = "copy one from a server's data directory, or name another with --kubeconfig FILE"

/** Loads a daemon's kubeconfig and checks that the files it references are readable. */
export function loadKubeconfig(path: string): KubeConfig {
  let config: KubeConfig
  try {
    config = loadKubeconfigFile(path).config
  } catch (cause) {
    if ((cause as NodeJS.ErrnoException).code === 'ENOENT')
      throw new Error(`there is no kubeconfig at ${path}: ${NEXT}`, { cause })
    throw new Error(`${path} is not a valid kubeconfig: ${describeFileError(cause).split('\n')[0]}; ${NEXT}`, { cause })
  }
  const [cluster, user] = [config.getCurrentCluster(), config.getCurrentUser()]
  if (!cluster || !URL.canParse(cluster.server)) throw new Error(`${path} names no API server: ${NEXT}`)
  for (const file of [cluster.caFile, user?.certFile, user?.keyFile]) if (file) readNamed(file, path)
  return config
}

function readNamed(file: string, by: string): Buffer {
  try {
    return readFileSync(file)
  } catch (cause) {
    throw new Error(`${by} names ${file}, which cannot be read: ${describeFileError(cause)}; ${NEXT}`, { cause })
  }
}

/** Replaces the cluster's CA with `ca` (PEM), both on disk and in the live `config`. */
export async function updateKubeconfigCa(config: KubeConfig, path: string, ca: string): Promise<void> {
  const cluster = config.getCurrentCluster()
  if (cluster?.caFile) return writeDurable(cluster.caFile, ca, 0o644)
  const previous = cluster?.caData
  if (!previous) return
  const caData = Buffer.from(ca).toString('base64')
  await editFile(path, (text) => text.replaceAll(previous, caData))
  config.clusters = config.clusters.map((one) => (one === cluster ? { ...one, caData } : one))
}

/** Returns a message if the client certificate has expired or is not yet valid. */
export function checkCertificateValidity(config: KubeConfig, path: string): string | undefined {
  const { certData, certFile } = config.getCurrentUser() ?? {}
  const pem = certData ? Buffer.from(certData, 'base64') : certFile && readFileSync(certFile)
  if (!pem) return undefined
  const { validFrom, validTo, subject } = new X509Certificate(pem)
  // A server's data directory holds the administrator's kubeconfig, which a machine must not be given.
  const isMachine = subject.split('\n').some((part) => part.startsWith(`CN=${machineUser('')}`))
  const next = isMachine ? `${REJOIN_HINT} unless the agent recovers by itself` : NEXT
  if (Date.parse(validTo) <= Date.now())
    return `the certificate in ${path} expired on ${validTo}: ${next}, or ${checkClock('this host')}`
  if (Date.parse(validFrom) > Date.now())
    return `the certificate in ${path} is not valid until ${validFrom}: ${checkClock('this host')}, or ${next}`
  return undefined
}
