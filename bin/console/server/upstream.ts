/** The address and credentials of the API server behind the console. */
import { statSync } from 'node:fs'
import type { KubeConfig } from '@kubernetes/client-node'
import { Failover, type FailoverOptions } from '../../../lib/client/failover.ts'
import { formatServerUrl, serverOf } from '../../../lib/client/server-addresses.ts'
import { sameJson } from '../../../lib/encoding/same-json.ts'
import { loadManagedKubeconfig } from '../../cli/client/managed-kubeconfig.ts'

export interface Upstream extends Pick<Failover, 'run'> {
  readonly source: UpstreamSource
  /** Scheme, host, port and path prefix, without a trailing slash. */
  readonly server: string
  /** The user name in the kubeconfig. */
  readonly user: string | undefined
  /** The namespace of the kubeconfig's context. */
  readonly namespace: string | undefined
  close(): Promise<void>
}

export interface UpstreamSource {
  /** The kubeconfig files. Absent in the shared console, where each user has their own credentials. */
  readonly paths?: readonly string[]
  load(): FailoverOptions
  /** Changes whenever `load` would return a different kubeconfig. */
  version(): string
}

export function createFileSource(paths: readonly string[]): UpstreamSource {
  return { paths, load: () => loadManagedKubeconfig(paths), version: () => versionOfFiles(paths) }
}

/** Detects kubeconfig files that are rewritten while the console runs, for example after a certificate renewal. */
function versionOfFiles(paths: readonly string[]): string {
  return paths
    .map((path) => {
      const { mtimeMs = 0, ino = 0 } = statSync(path, { throwIfNoEntry: false }) ?? {}
      return `${ino}:${mtimeMs}`
    })
    .join()
}

interface Opened {
  readonly version: string
  readonly kubeconfig: KubeConfig
  readonly failover: Failover
}

/** Throws if the first load fails. If a reload fails, the previous kubeconfig stays in use. */
export function createUpstream(source: UpstreamSource): Upstream {
  const open = (version: string, previous?: Opened): Opened => {
    const options = source.load()
    const { kubeconfig } = options
    const failover = previous && canReuse(previous, kubeconfig) ? previous.failover : new Failover(options)
    return { version, kubeconfig, failover }
  }
  let opened = open(source.version())
  const current = (): Opened => {
    const version = source.version()
    if (version === opened.version) return opened
    const before = opened
    try {
      opened = open(version, before)
    } catch {
      return before
    }
    if (opened.failover !== before.failover) before.failover.close().catch(() => {})
    return opened
  }
  return {
    source,
    get server() {
      return current().failover.server
    },
    get user() {
      return current().kubeconfig.getCurrentUser()?.name
    },
    get namespace() {
      const { kubeconfig } = current()
      return kubeconfig.getContextObject(kubeconfig.getCurrentContext())?.namespace || undefined
    },
    run: (call, options) => current().failover.run(call, options),
    close: () => opened.failover.close(),
  }
}

/** A change to the list of servers must not interrupt requests. */
function canReuse({ kubeconfig, failover }: Opened, next: KubeConfig): boolean {
  const listCredentials = (config: KubeConfig): unknown[] => {
    const { caData, caFile, proxyUrl } = config.getCurrentCluster() ?? {}
    return [config.getCurrentUser(), caData, caFile, proxyUrl]
  }
  const isKnownServer = failover.urls.includes(formatServerUrl(serverOf(next)))
  return isKnownServer && sameJson(listCredentials(kubeconfig), listCredentials(next))
}
