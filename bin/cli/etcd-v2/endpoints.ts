/** Endpoints of an etcd v2 API, served by Flotilla or by etcd itself. */

import { Option } from 'commander'
import { ROOT_ETCD_SOCKET } from '../../../lib/domain/server-api/legacy-forwarding.ts'
import { trimEnd } from '../../../lib/encoding/trim.ts'

export interface Endpoint {
  /** Scheme, host, port and path prefix, without a slash at the end and without credentials. */
  readonly url: string
  /** Value of the Authorization header, where the URL held a user. */
  readonly authorization: string | undefined
  /** The Unix socket to use instead if the fleet denies legacy clients. */
  readonly rootSocket?: string
}

export const DEFAULT_ENDPOINT = 'http://127.0.0.1:4001'

/** On a machine, these lead to the same fleet as root's socket. */
const LOCAL_ENDPOINT = /^http:\/\/(?:127\.0\.0\.1|localhost):(?:4001|2379)$/

/** Honors etcdctl's variables, so that both tools use the same cluster in one shell. */
export const endpointsOption = (): Option =>
  new Option('--endpoints <urls>', 'comma-separated URLs of the etcd v2 API').default(
    endpointsFromEnvironment(process.env) ?? DEFAULT_ENDPOINT,
    `$FLOTILLA_ENDPOINTS, $ETCDCTL_ENDPOINTS, else ${DEFAULT_ENDPOINT}`,
  )

/** FLOTILLA_ENDPOINTS, else what etcdctl reads: ETCDCTL_ENDPOINTS, or ETCDCTL_ENDPOINT of its older versions. */
export function endpointsFromEnvironment(env: Readonly<Record<string, string | undefined>>): string | undefined {
  return env.FLOTILLA_ENDPOINTS || env.ETCDCTL_ENDPOINTS || env.ETCDCTL_ENDPOINT || undefined
}

/** Parses `http://a:4001,https://user:password@b:2379`. A bare `host:port` means http. */
export function parseEndpoints(text: string): Endpoint[] {
  const urls = text.split(',').map((part) => part.trim())
  return urls.filter((url) => url !== '').map(parseEndpoint)
}

/** Lets root use a local endpoint while the fleet denies legacy clients. */
export function withRootSocket(endpoint: Endpoint): Endpoint {
  const canUseSocket = process.getuid?.() === 0 && LOCAL_ENDPOINT.test(endpoint.url)
  return canUseSocket ? { ...endpoint, rootSocket: ROOT_ETCD_SOCKET } : endpoint
}

const PASSWORD = /(?<=\/\/[^/@:]*:)[^/]+(?=@)/g

/** Returns the passwords as written, without URL decoding. */
export function passwordsIn(endpoints: string): string[] {
  return endpoints.match(PASSWORD) ?? []
}

function parseEndpoint(text: string): Endpoint {
  const spelled = text.includes('://') ? text : `http://${text}`
  const shown = text.replace(PASSWORD, '…')
  if (!URL.canParse(spelled)) throw new Error(`"${shown}" is not a valid endpoint, such as ${DEFAULT_ENDPOINT}`)
  const url = new URL(spelled)
  if (url.protocol !== 'http:' && url.protocol !== 'https:')
    throw new Error(`"${shown}" is not a valid endpoint: its scheme must be http or https`)
  const { username, password } = url
  const user = `${decodeURIComponent(username)}:${decodeURIComponent(password)}`
  return {
    url: `${url.protocol}//${url.host}${trimEnd(url.pathname, '/')}`,
    authorization: username === '' ? undefined : `Basic ${Buffer.from(user).toString('base64')}`,
  }
}
