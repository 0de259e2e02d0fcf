/** Source ranges and basic authentication. */
import { checkSubdomain } from '../../../../crds/kubernetes/shared/names.ts'
import { hashOf, hex, when, word } from '../syntax.ts'
import {
  ACCESS,
  type Format,
  matching,
  oneOf,
  option,
  RANGES,
  type RouteContext,
  sourceAcl,
  type Values,
} from './option.ts'

const SECRET: Format<string> = [
  "the name of a Secret in the Ingress's namespace",
  (value, namespace) => {
    const name = value.startsWith(`${namespace}/`) ? value.slice(namespace.length + 1) : value
    return checkSubdomain(name) === undefined ? name : undefined
  },
]
const REALM = matching(
  'at most 200 printable ASCII characters without double quotes or backslashes',
  /^[ !#-[\]-~]{1,200}$/,
)

export const ACCESS_OPTIONS = {
  allowedRanges: option(['allow-source-ranges', 'allowlist-source-range', 'whitelist-source-range'], RANGES, ACCESS),
  deniedRanges: option(['deny-source-ranges', 'denylist-source-range'], RANGES, ACCESS),
  authSecret: option(['basic-auth-secret', 'auth-secret'], SECRET, ACCESS),
  authRealm: option(['basic-auth-realm', 'auth-realm'], REALM),
  authType: option('auth-type', oneOf('basic'), ACCESS),
  authSecretType: option('auth-secret-type', oneOf('auth-file', 'auth-map'), ACCESS),
}
type Settings = Values<typeof ACCESS_OPTIONS>

/** Equal for Ingresses that admit the same clients, and empty for those that admit all. */
export function restrictionOf({ allowedRanges, deniedRanges, authSecret }: Settings): string {
  return allowedRanges || deniedRanges || authSecret ? JSON.stringify([allowedRanges, deniedRanges, authSecret]) : ''
}

export function rangeRules({ allowedRanges, deniedRanges }: Settings): string[] {
  return [
    ...when(deniedRanges, ...sourceAcl('denied', deniedRanges), 'http-request deny if denied'),
    ...when(allowedRanges, ...sourceAcl('allowed', allowedRanges), 'http-request deny unless allowed'),
  ]
}

export function authRules({ authRealm = 'Restricted' }: Settings, { users, declare }: RouteContext): string[] {
  if (users === undefined) return []
  const listed = users.flatMap(({ name, scheme, password }) => {
    if (scheme !== 'plain' && scheme !== 'crypt') return []
    return `user ${word(name)} ${scheme === 'plain' ? 'insecure-password' : 'password'} ${word(password)}`
  })
  // HAProxy checks every hash at each reload, so backends with the same users share one list.
  const userlist = hashOf(listed.join('\n'))
  if (listed.length > 0) declare(`userlist ${userlist}`, listed)
  const accept = (condition: string) => `http-request set-var(txn.authenticated) bool(1) if ${condition}`
  const ofHtpasswd = users.flatMap(({ name, scheme, password }) => {
    const isUser = `{ http_auth_user,hex -m str ${hex(name)} }`
    if (scheme === 'sha1') return accept(`${isUser} { http_auth_pass,sha1,base64 -m str ${word(password.slice(5))} }`)
    const [, , salt, hash = ''] = password.split('$')
    return scheme === 'apr1' ? accept(`${isUser} { lua.apr1(${salt}) -m str ${word(hash)} }`) : []
  })
  return [
    ...when(listed.length > 0, accept(`{ http_auth(${userlist}) }`)),
    ...ofHtpasswd,
    `http-request auth realm ${word(authRealm)} unless { var(txn.authenticated) -m found }`,
  ]
}
