/** The addresses of API servers that are known without a request: from a kubeconfig, and from a daemon's cache file. */
import { readFileSync } from 'node:fs'
import { mkdir } from 'node:fs/promises'
import { dirname, join } from 'node:path'
import type { KubeConfig } from '@kubernetes/client-node'
import { bracketed } from '../http/host.ts'
import { writeDurable } from '../os/durable-file.ts'
import type { ServerAddress } from './server-list.ts'

/** The name in every server's certificate. */
export const SERVER_NAME = 'flotilla'

/** Throws if the kubeconfig has no current cluster. */
export function serverOf(kubeconfig: KubeConfig): ServerAddress {
  const cluster = kubeconfig.getCurrentCluster()
  if (!cluster) throw new Error('the kubeconfig names no current cluster')
  const { host, port } = parseServerUrl(cluster.server)
  return cluster.tlsServerName === undefined ? { host, port } : { host, port, serverName: cluster.tlsServerName }
}

export function parseServerUrl(url: string): ServerAddress {
  const { hostname, port, protocol } = new URL(url)
  const defaultPort = protocol === 'http:' ? 80 : 443
  return { host: hostname.replace(/^\[(.*)\]$/, '$1'), port: Number(port || defaultPort), serverName: SERVER_NAME }
}

export function formatServerUrl({ host, port }: ServerAddress): string {
  return `https://${bracketed(host)}:${port}`
}

export function serversFile(dataDir: string, daemon: 'agent' | 'controllers'): string {
  return join(dataDir, daemon, 'servers.json')
}

/** Empty if the file is missing or invalid; the configured server is still known. */
export function readServers(file: string): ServerAddress[] {
  try {
    const found: unknown = JSON.parse(readFileSync(file, 'utf8'))
    return Array.isArray(found) ? found.filter(isAddress) : []
  } catch {
    return []
  }
}

function isAddress(value: unknown): value is ServerAddress {
  const { host, port, serverName } = (value ?? {}) as Record<string, unknown>
  return typeof host === 'string' && Number.isInteger(port) && serverName === SERVER_NAME
}

/** Durable, because the configured server may have been removed, which leaves only this list. */
export async function writeServers(file: string, servers: readonly ServerAddress[]): Promise<void> {
  await mkdir(dirname(file), { recursive: true, mode: 0o700 })
  await writeDurable(file, JSON.stringify(servers), 0o600)
}
