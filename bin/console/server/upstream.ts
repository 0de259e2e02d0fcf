/** The address and credentials of the API server behind the console. */
import { statSync } from 'node:fs'
import type { RequestOptions } from 'node:https'
import type { KubeConfig } from '@kubernetes/client-node'
import { type Access, type Credentials, createCredentials } from '../../../lib/client/credentials.ts'

export interface Upstream {
  /** Scheme, host, port and path prefix, without a trailing slash. */
  readonly server: string
  /** The user name in the kubeconfig. */
  readonly user: string | undefined
  /** The namespace of the kubeconfig's context. */
  readonly namespace: string | undefined
  access(): Promise<Access>
  upgradeOptions(): Promise<RequestOptions>
  close(): Promise<void>
}

export interface UpstreamSource {
  load(): KubeConfig
  /** Changes whenever `load` would return a different kubeconfig. */
  version(): string
}

/** Detects kubeconfig files that are rewritten while the console runs, for example after a certificate renewal. */
export function versionOfFiles(paths: readonly string[]): string {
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
  readonly credentials: Credentials
}

/** Throws if the first load fails. If a reload fails, the previous kubeconfig stays in use. */
export function createUpstream(source: UpstreamSource): Upstream {
  const open = (version: string): Opened => {
    const kubeconfig = source.load()
    return { version, kubeconfig, credentials: createCredentials({ kubeconfig }) }
  }
  let opened = open(source.version())
  const current = (): Opened => {
    const version = source.version()
    if (version === opened.version) return opened
    const before = opened
    try {
      opened = open(version)
    } catch {
      return before
    }
    before.credentials.close().catch(() => {})
    return opened
  }
  return {
    get server() {
      return current().credentials.server
    },
    get user() {
      return current().kubeconfig.getCurrentUser()?.name
    },
    get namespace() {
      const { kubeconfig } = current()
      return kubeconfig.getContextObject(kubeconfig.getCurrentContext())?.namespace || undefined
    },
    // The watch pool has no idle timeout or connection limit; the browser enforces both.
    access: () => current().credentials.watchAccess(),
    upgradeOptions: async () => {
      const options: RequestOptions = {}
      await current().kubeconfig.applyToHTTPSOptions(options)
      return options
    },
    close: () => opened.credentials.close(),
  }
}
