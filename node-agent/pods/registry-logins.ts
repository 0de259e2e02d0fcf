/** Selects registry credentials from a pod's imagePullSecrets. Pure. */
import type { Secret } from '../../crds/kubernetes/index.ts'
import { trimEnd } from '../../lib/encoding/trim.ts'
import type { RegistryLogin } from './engine.ts'

interface Entry {
  readonly username?: string
  readonly password?: string
  /** `username:password` in base64. */
  readonly auth?: string
  readonly identitytoken?: string
}

/** Docker Hub has several host names. */
const HUB = 'index.docker.io'
const HUB_NAMES = new Set(['docker.io', 'registry-1.docker.io', HUB])

/** The most specific matching entry wins; on a tie, the first. */
export function findRegistryLogin(image: string, secrets: readonly Readonly<Secret>[]): RegistryLogin | undefined {
  const place = parseImagePath(image)
  const entries = secrets
    .flatMap(entriesOf)
    .map(([server, entry]) => ({ server, entry, parts: parseServerPath(server) }))
  const fitting = entries.filter(
    ({ parts }) => parts.length <= place.length && parts.every((part, at) => fits(part, place[at], at)),
  )
  const [best] = fitting.toSorted((one, other) => other.parts.length - one.parts.length)
  if (best === undefined) return undefined
  const { username, password, auth, identitytoken } = best.entry
  const [, name, secret] = /^([^:]*):(.*)$/s.exec(Buffer.from(auth ?? '', 'base64').toString()) ?? []
  return {
    serveraddress: best.server,
    username: username ?? name ?? '',
    password: password ?? secret ?? '',
    ...(identitytoken && { identitytoken }),
  }
}

function entriesOf({ data = {} }: Readonly<Secret>): [string, Entry][] {
  const now = parsed(data['.dockerconfigjson']) as { auths?: Record<string, Entry> } | undefined
  const old = parsed(data['.dockercfg']) as Record<string, Entry> | undefined
  return Object.entries(now?.auths ?? old ?? {}).filter(([, entry]) => entry !== null && typeof entry === 'object')
}

function parsed(base64: string | undefined): unknown {
  try {
    return JSON.parse(Buffer.from(base64 ?? '', 'base64').toString())
  } catch {
    return undefined // validation rejects these, but an older Secret may still be stored
  }
}

/** The registry's host, then the path. */
function parseImagePath(image: string): string[] {
  const [first = '', ...rest] = image.replace(/@.*/s, '').split('/')
  const isHost = rest.length > 0 && (/[.:]/.test(first) || first === 'localhost')
  return isHost ? [canonical(first), ...rest] : [HUB, ...(rest.length > 0 ? [first, ...rest] : ['library', first])]
}

/** `https://index.docker.io/v1/` matches the whole host. */
function parseServerPath(server: string): string[] {
  const [host = '', ...path] = trimEnd(server.replace(/^https?:\/\//, ''), '/').split('/')
  return [canonical(host), ...(/^v[12]$/.test(path[0] ?? '') ? path.slice(1) : path)]
}

const canonical = (host: string) => (HUB_NAMES.has(host) ? HUB : host)

/** `*` matches one label of a host name. */
function fits(part: string, actual: string | undefined, at: number): boolean {
  if (at > 0 || !part.includes('*')) return part === actual
  const [wanted, given] = [part.split('.'), (actual ?? '').split('.')]
  return wanted.length === given.length && wanted.every((label, index) => label === '*' || label === given[index])
}
