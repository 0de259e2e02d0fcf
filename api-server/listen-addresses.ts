/** Derives the URLs, the published address and the certificate names of a server from its listen addresses. */
import { hostname } from 'node:os'
import { CLUSTER_NAMES } from '../lib/domain/network/cluster-address.ts'
import { bracketed } from '../lib/http/host.ts'
import type { Address } from './address.ts'
import { advertisedHost } from './managed-etcd/addresses.ts'

/** The address to publish: `advertiseHost`, or else the first non-loopback listen address. */
export function publishedAddress(
  addresses: readonly Address[],
  urls: readonly string[],
  advertiseHost?: string,
): Address {
  const hosts = addresses.map(({ host }) => advertisedHost(host))
  const found = hosts.findIndex((host) => !/^(?:127\..*|::1|localhost)$/.test(host))
  const at = advertiseHost === undefined && found > 0 ? found : 0
  return { host: advertiseHost ?? hosts[at] ?? '', port: Number(new URL(urls[at] ?? '').port || 443) }
}

/** Replaces the host of `url`. */
export function withHost(host: string | undefined, url: string): string {
  return host === undefined ? url : urlOf(host, { port: Number(new URL(url).port || 443) })
}

export function certificateNames(clusterIp: string, hosts: readonly string[]): string[] {
  const any = new Set(['0.0.0.0', '::'])
  return [
    'localhost',
    '127.0.0.1',
    hostname(),
    'flotilla',
    clusterIp,
    ...CLUSTER_NAMES,
    ...hosts.filter((host) => !any.has(host)),
  ]
}

export function urlOf(host: string, address: string | { port: number } | null): string {
  const port = typeof address === 'object' ? address?.port : undefined
  const shown = host === '0.0.0.0' || host === '::' ? '127.0.0.1' : host
  return `https://${bracketed(shown)}:${port}`
}
