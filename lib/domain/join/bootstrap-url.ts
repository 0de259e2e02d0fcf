/**
 * The bootstrap URL: `LOCATION#bootstrap:SIZE:EXPIRY:[SERVICE_CIDR:]ID.SECRET`. The location is a list of peers or the URL of an etcd
 * discovery service. The fragment is never sent to either.
 */

import { hkdfSync } from 'node:crypto'
import { isIPv6 } from 'node:net'
import { parseServiceRange } from '../../../crds/subnet/service-range.ts'
import { bracketed } from '../../http/host.ts'
import { parseToken, type TokenParts } from '../access/bootstrap-token.ts'

/** `peers` are `HOST:PORT`. `discovery` has no fragment. */
export type Location = { readonly peers: readonly string[] } | { readonly discovery: string }

export interface BootstrapUrl {
  readonly location: Location
  /** The number of servers. */
  readonly size: number
  /** Whole seconds. Undefined if the URL never expires. */
  readonly expiresAt: Date | undefined
  /** Undefined lets the first server choose. */
  readonly serviceCidr?: string | undefined
  /** Becomes the fleet's machine token. */
  readonly token: TokenParts
}

export const BOOTSTRAP_PORT = 6444
/** Bounds the connections and the messages of a host. */
export const MAX_PEERS = 32
const MAX_SIZE = 9
const PEERS_PREFIX = 'flotilla://peers/'
const MARKER = '#bootstrap:'
const AGAIN = 'copy the whole URL that "flotilla token create --bootstrap" printed'

/** The result needs no quoting in a YAML block. */
export function formatBootstrapUrl({ location, size, expiresAt, serviceCidr, token }: BootstrapUrl): string {
  const short = (peer: string) => (peer.endsWith(`:${BOOTSTRAP_PORT}`) ? peer.slice(0, peer.lastIndexOf(':')) : peer)
  const base = 'peers' in location ? PEERS_PREFIX + location.peers.map(short).join(',') : location.discovery
  const range = serviceCidr === undefined ? '' : `${serviceCidr}:`
  return `${base}${MARKER}${size}:${secondsOf(expiresAt)}:${range}${token.id}.${token.secret}`
}

const secondsOf = (date: Date | undefined): number => Math.floor((date?.getTime() ?? 0) / 1_000)

/** Also true for a damaged URL. */
export function isBootstrapUrl(text: string): boolean {
  return /(?:#|%23)bootstrap\b/.test(text) || text.trimStart().startsWith('flotilla://')
}

/** Accepts an expired URL, which members keep in their files. Errors never contain the secret. */
export function parseBootstrapUrl(text: string): BootstrapUrl {
  const [base = '', fragment = '', ...rest] = text.trim().split(MARKER)
  const [, size, expiry, range, secret = ''] =
    /^(\d{1,3}):(\d{1,11}):(?:([\d./]{9,18}):)?([a-z0-9.]{23})$/.exec(fragment) ?? []
  const token = parseToken(secret)
  if (token === undefined || size === undefined || rest.length > 0)
    throw new Error(`the bootstrap URL is incomplete or damaged: ${AGAIN}`)
  const servers = parseSize(size)
  const location = base.startsWith(PEERS_PREFIX)
    ? { peers: parsePeers(base.slice(PEERS_PREFIX.length), servers) }
    : { discovery: parseDiscoveryUrl(base) }
  const expiresAt = Number(expiry) === 0 ? undefined : new Date(Number(expiry) * 1_000)
  return { location, size: servers, expiresAt, ...(range && { serviceCidr: parseServiceRange(range).cidr }), token }
}

export function parseSize(text: string): number {
  if (/^\d$/.test(text) && Number(text) >= 1) return Number(text)
  throw new Error(`"${text}" is not a valid number of servers: expected 1 to ${MAX_SIZE}, usually 3`)
}

/** Parses comma-separated `HOST` or `HOST:PORT` entries into `HOST:PORT`. */
export function parsePeers(text: string, size: number): string[] {
  const entries = text.split(',').map((entry) => entry.trim())
  if (entries.length > MAX_PEERS)
    throw new Error(`at most ${MAX_PEERS} peers can be listed: list only the hosts that may become servers`)
  const peers = entries.map((entry) => {
    const address = parseAddress(entry)
    if (address !== undefined && !isWildcard(address.host)) return formatAddress(address)
    throw new Error(`"${entry}" is not a valid peer: expected HOST or HOST:PORT, such as 10.0.0.1`)
  })
  const repeated = peers.find((peer, index) => peers.indexOf(peer) !== index)
  if (repeated !== undefined) throw new Error(`the peer ${repeated} is listed twice: list each host once`)
  if (peers.length < size)
    throw new Error(`${size} servers need ${size} peers, not ${peers.length}: list every server, or lower --size`)
  return peers
}

export interface Address {
  readonly host: string
  readonly port: number
}

export const isWildcard = (host: string): boolean => host === '0.0.0.0' || host === '::'

/** Parses `HOST`, `HOST:PORT`, a bare IPv6 address or `[IPV6]:PORT`. Undefined if the text is none of them. */
export function parseAddress(text: string): Address | undefined {
  if (text.length > 260 || text.includes('%')) return undefined
  if (isIPv6(text)) return { host: text.toLowerCase(), port: BOOTSTRAP_PORT }
  const [, v6, name, digits] = /^(?:\[([0-9a-f:.]+)\]|(\w[\w.-]*))(?::(\d{1,5}))?$/.exec(text.toLowerCase()) ?? []
  const host = v6 !== undefined && isIPv6(v6) ? v6 : name
  const port = Number(digits ?? BOOTSTRAP_PORT)
  return host === undefined || port < 1 || port > 65_535 ? undefined : { host, port }
}

export const formatAddress = ({ host, port }: Address): string => `${bracketed(host)}:${port}`

/** Returns the normalized URL of one cluster's directory in a discovery service. */
export function parseDiscoveryUrl(text: string): string {
  const url = URL.canParse(text) ? new URL(text) : undefined
  const example = 'such as https://discovery.example.com/TOKEN'
  if (url === undefined || (url.protocol !== 'http:' && url.protocol !== 'https:'))
    throw new Error(`the discovery URL must be an http or https URL, ${example}`)
  if (url.pathname === '/new')
    throw new Error(`${url.origin}/new creates discovery URLs: request it once with curl, and use the URL it returns`)
  if (url.pathname === '/' || /[?#,]/.test(url.href))
    throw new Error(`the discovery URL must have a path and no query, fragment or comma, ${example}`)
  return url.href.endsWith('/') ? url.href.slice(0, -1) : url.href
}

/** Why a cloud-config cannot use an ordinary etcd discovery URL, with the command that converts it. */
export function plainDiscoveryRefusal(url: string): string {
  const shown = /^https?:\/\/[\w.:/[\]-]+$/.test(url) ? url : 'URL'
  return `a plain discovery URL has no secret, so hosts cannot authenticate each other: replace it with the output of "flotilla token create --bootstrap --size 3 --discovery ${shown}", or of "flotilla token create --url" to join a running fleet`
}

/** Derives an independent key for each purpose. Hosts that disagree on the size or the expiry get different keys. */
export function deriveKey({ token, size, expiresAt }: BootstrapUrl, purpose: 'channel' | 'discovery'): Buffer {
  const info = `flotilla bootstrap v1 ${purpose} ${size} ${secondsOf(expiresAt)}`
  return Buffer.from(hkdfSync('sha256', `${token.id}.${token.secret}`, '', info, 32))
}
