/** Validates the Secrets of an Ingress before the proxy, which all Ingresses share, loads them. Pure. */
import { createPrivateKey, X509Certificate } from 'node:crypto'
import { createSecureContext } from 'node:tls'
import { quote } from './problem.ts'

interface SecretData {
  readonly type?: string | undefined
  readonly data?: Readonly<Record<string, string>> | undefined
}

/** Completes the sentence `Secret "NAME" …`. */
export interface InvalidSecret {
  readonly problem: string
}

export interface Certificate {
  /** The chain and the key, re-encoded. */
  readonly pem: string
  readonly leaf: X509Certificate
}

export interface User {
  readonly name: string
  /** `crypt` is any scheme of crypt(3); `apr1` and `sha1` are those that only htpasswd has. */
  readonly scheme: 'plain' | 'crypt' | 'apr1' | 'sha1'
  readonly password: string
}

const decode = (value = '') => Buffer.from(value, 'base64').toString()
const END = '-----END CERTIFICATE-----'

export function readCertificate(secret: SecretData | undefined): Certificate | InvalidSecret {
  if (secret === undefined) return { problem: 'does not exist' }
  const [text, keyText] = [decode(secret.data?.['tls.crt']), decode(secret.data?.['tls.key'])]
  try {
    const blocks = text.split(END).slice(0, -1)
    const chain = blocks.map((block) => new X509Certificate(`${block}${END}\n`))
    const [leaf] = chain
    if (leaf === undefined) return { problem: 'has no PEM certificate in tls.crt' }
    if (!keyText.includes('PRIVATE KEY')) return { problem: 'has no PEM private key in tls.key' }
    const privateKey = createPrivateKey({ key: keyText, passphrase: '' })
    if (!leaf.checkPrivateKey(privateKey)) return { problem: 'has a tls.key that does not match its tls.crt' }
    const cert = chain.map(String).join('')
    const key = privateKey.export({ type: 'pkcs8', format: 'pem' }).toString()
    // Debian's OpenSSL runs at this security level, which rejects short keys and SHA-1 signatures.
    createSecureContext({ cert, key, ciphers: 'DEFAULT:@SECLEVEL=2' })
    return { pem: cert + key, leaf }
  } catch (error) {
    return { problem: `has an unusable certificate or key (${(error as Error).message})` }
  }
}

const MAX_USERS = 1_000
const MAX_FIELD_BYTES = 256
/** The proxy hashes the password on every request, and an expensive hash would stall the requests of other Ingresses. */
const MAX_BCRYPT_COST = 10
const MAX_SHA_ROUNDS = 100_000
/** It also checks every hash at each reload. */
const MAX_LOAD_MS = 2_500

/** Reads an htpasswd file in `auth`, a Secret of type `kubernetes.io/basic-auth`, or one hash per key. */
export function readUsers(secret: SecretData | undefined): { readonly users: readonly User[] } | InvalidSecret {
  if (secret === undefined) return { problem: 'does not exist' }
  const { type, data = {} } = secret
  const isPlain = type === 'kubernetes.io/basic-auth'
  const entries = isPlain ? [[decode(data.username), decode(data.password)] as const] : hashesOf(data)
  if (entries.length === 0 || entries.length > MAX_USERS) return { problem: `must list 1 to ${MAX_USERS} users` }
  const users: User[] = []
  for (const [name, password] of entries) {
    if (![name, password].every(isField))
      return { problem: `has a user name or password that is empty, too long or contains control characters` }
    const scheme = isPlain ? 'plain' : schemeOf(password)
    if (scheme === undefined)
      return {
        problem: `has an unsupported password hash for user ${quote(name)} (use "htpasswd -B" with a cost of at most ${MAX_BCRYPT_COST})`,
      }
    users.push({ name, scheme, password })
  }
  if (users.reduce((sum, user) => sum + checkTimeMs(user), 0) > MAX_LOAD_MS)
    return { problem: 'has password hashes that take too long to load (use fewer users or a lower cost)' }
  return { users }
}

/** A rough estimate. */
function checkTimeMs({ scheme, password }: User): number {
  if (scheme !== 'crypt') return 0
  const [, id = '', parameter = ''] = password.split('$')
  if (id.startsWith('2')) return 2 ** Number(parameter) / 16
  return (parameter.startsWith('rounds=') ? Number(parameter.slice('rounds='.length)) : 5_000) / 2_000
}

const isField = (text: string) => text !== '' && Buffer.byteLength(text) <= MAX_FIELD_BYTES && !/\p{Cc}/u.test(text)

function hashesOf(data: Readonly<Record<string, string>>): (readonly [string, string])[] {
  const file = decode(data.auth)
  if (!file.includes(':')) return Object.entries(data).map(([name, hash]) => [name, decode(hash).trim()])
  const lines = file.split('\n').map((line) => line.trim())
  return lines
    .filter((line) => line !== '' && !line.startsWith('#'))
    .map((line) => {
      const [name = '', hash = ''] = line.split(':')
      return [name, hash]
    })
}

function schemeOf(hash: string): User['scheme'] | undefined {
  if (/^\$apr1\$[./\w]{1,8}\$[./\w]{22}$/.test(hash)) return 'apr1'
  if (/^\{SHA\}[A-Za-z0-9+/]{27}=$/.test(hash)) return 'sha1'
  const bcrypt = /^\$2[aby]\$(\d\d)\$[./\w]{53}$/.exec(hash)
  if (bcrypt) return Number(bcrypt[1]) <= MAX_BCRYPT_COST ? 'crypt' : undefined
  const salted = /^\$[156]\$(?:rounds=(\d{1,9})\$)?[./\w]{1,16}\$[./\w]{22,86}$/.exec(hash)
  return salted && Number(salted[1] ?? 0) <= MAX_SHA_ROUNDS ? 'crypt' : undefined
}
