/** The Service IP range. It is fixed, and matches that of most Kubernetes clusters. */
import type { Ipv4Range } from './ipv4-range.ts'

export const SERVICE_RANGE: Ipv4Range = { first: (10 * 256 + 96) * 65_536, length: 16 }
/** The cluster IP of the Service `kubernetes`. */
export const API_ADDRESS = '10.96.0.1'
/** The cluster IP of the Service `kube-dns`. */
export const DNS_ADDRESS = '10.96.0.53'
/** Maps each reserved address to the only Service that may use it. */
export const RESERVED: ReadonlyMap<string, string> = new Map([
  [API_ADDRESS, 'default/kubernetes'],
  [DNS_ADDRESS, 'kube-system/kube-dns'],
])

export const FIRST_NODE_PORT = 30_000
export const LAST_NODE_PORT = 32_767
