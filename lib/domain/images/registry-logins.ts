/** Selects registry credentials from a pod's imagePullSecrets, by the rules of the kubelet's keyring. Pure. */
import { compileGlob } from '../../../crds/kind/glob.ts'
import type { Secret } from '../../../crds/kubernetes/index.ts'
import { trimEnd } from '../../encoding/trim.ts'

export interface RegistryLogin {
  readonly username?: string
  readonly password?: string
  readonly identitytoken?: string
  readonly serveraddress: string
}

/** An entry of a Docker configuration. `auth` is `username:password` in base64. The values are not validated. */
type Entry = Readonly<Partial<Record<'username' | 'password' | 'auth' | 'identitytoken', unknown>>>

interface Location {
  /** With the port, if there is one. */
  readonly host: string
  readonly path: string
}

/** Docker Hub has several host names. */
const HUB = 'index.docker.io'
const HUB_NAMES = new Set(['docker.io', 'registry-1.docker.io', HUB])
const HUB_SERVER_ADDRESS = `https://${HUB}/v1/`

/** All matching credentials in the order to try them: the longest path first, then in the order of the Secrets. */
export function findRegistryLogins(image: string, secrets: readonly Readonly<Secret>[]): RegistryLogin[] {
  const target = parseImage(image)
  // The containerd image store withholds credentials unless their address is the registry's own, so a pattern won't do.
  const serveraddress = target.host === HUB ? HUB_SERVER_ADDRESS : target.host
  const logins = secrets
    .flatMap(entriesOf)
    .map(([key, entry]) => ({ ...parseKey(key), entry }))
    .filter(({ host, path }) => matchesHost(host, target.host) && target.path.startsWith(path))
    .toSorted((one, other) => other.path.length - one.path.length)
    .flatMap(({ entry }) => loginsOf(entry, serveraddress))
  return [...new Map(logins.map((login) => [JSON.stringify(login), login])).values()]
}

/** An entry can hold credentials both in `auth` and in separate fields, and the two need not agree. */
function loginsOf(entry: Entry, serveraddress: string): RegistryLogin[] {
  const text = (value: unknown) => (typeof value === 'string' ? value : '')
  const [, name, secret] = /^([^:]*):(.*)$/s.exec(Buffer.from(text(entry.auth), 'base64').toString()) ?? []
  const identitytoken = text(entry.identitytoken)
  const login = (username: string, password: string) => ({
    serveraddress,
    username,
    password,
    ...(identitytoken && { identitytoken }),
  })
  const separate = login(text(entry.username) || text(name), text(entry.password) || text(secret))
  return name === undefined ? [separate] : [login(name, text(secret)), separate]
}

function entriesOf({ data = {} }: Readonly<Secret>): [string, Entry][] {
  const config = parseJson(data['.dockerconfigjson']) as { auths?: Record<string, Entry> } | undefined
  const legacy = parseJson(data['.dockercfg']) as Record<string, Entry> | undefined
  return Object.entries(config?.auths ?? legacy ?? {}).filter(
    ([, entry]) => entry !== null && typeof entry === 'object',
  )
}

function parseJson(base64: string | undefined): unknown {
  try {
    return JSON.parse(Buffer.from(base64 ?? '', 'base64').toString())
  } catch {
    return undefined // validation rejects these, but an older Secret may still be stored
  }
}

function parseImage(image: string): Location {
  const parts = image.split('/')
  const [first = '', ...rest] = parts
  const hasHost = rest.length > 0 && (/[.:]/.test(first) || first === 'localhost')
  const host = hasHost ? canonicalHost(first) : HUB
  const path = hasHost ? rest : parts
  return { host, path: (host === HUB && path.length === 1 ? ['library', ...path] : path).join('/') }
}

/** The scheme and an API version are ignored: `https://index.docker.io/v1/` matches the whole host. */
function parseKey(key: string): Location {
  const [host = '', ...path] = key.replace(/^https?:\/\//, '').split('/')
  const repository = /^v[12]$/.test(path[0] ?? '') ? path.slice(1) : path
  return { host: canonicalHost(host), path: trimEnd(repository.join('/'), '/') }
}

function canonicalHost(host: string): string {
  return HUB_NAMES.has(host.toLowerCase()) ? HUB : host.toLowerCase()
}

/** A wildcard matches within one label of the host name, and never the port. */
function matchesHost(pattern: string, host: string): boolean {
  if (pattern === host) return true
  const [[patternName = '', patternPort], [name = '', port]] = [pattern.split(':'), host.split(':')]
  const [globs, labels] = [patternName.split('.'), name.split('.')]
  if (!patternName.includes('*') || patternPort !== port || globs.length !== labels.length) return false
  return globs.every((glob, index) => compileGlob(glob)(labels[index] ?? ''))
}
