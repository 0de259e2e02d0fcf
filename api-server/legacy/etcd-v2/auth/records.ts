/** The stored form of users and roles, and pure functions that update them with etcd's rules and messages. */
import { compareBytes } from '../../../store/keys.ts'
import { bytesOfText, quote } from '../bytes.ts'
import { isHidden, type Tree, type TreeNode } from '../tree.ts'

/** An error of /v2/auth, with etcd's message (etcdserver/api/v2auth in etcd 3.4). */
export class AuthError extends Error {
  readonly status: number

  constructor(status: number, message: string) {
    super(message)
    this.status = status
  }
}

/** An error about a user or role, which etcd reports with a prefix. */
export function authError(status: number, sentence: string): AuthError {
  return new AuthError(status, `auth: ${sentence}`)
}

/**
 * Users and roles are stored in the tree outside the client root (client keys begin with a slash). As in etcd, they
 * share the index, log and checkpoints with ordinary keys. `operations.ts` hides their events from watchers.
 */
export const AUTH_ROOT = '_auth'
export const ENABLED = `${AUTH_ROOT}/enabled`
export const USERS = `${AUTH_ROOT}/users`
export const ROLES = `${AUTH_ROOT}/roles`
export const ROOT = 'root'
export const GUEST = 'guest'

/** Clients can distinguish `null` from `[]`, as Go does. */
export type Names = readonly string[] | null

export interface User {
  readonly user: string
  /** Hashed when stored. */
  readonly password: string
  readonly roles: Names
}

export interface Permissions {
  readonly read: Names
  readonly write: Names
}

export interface Role {
  readonly role: string
  readonly permissions: Permissions
  readonly grant?: Permissions
  readonly revoke?: Permissions
}

const ALL_PERMISSIONS: Permissions = { read: ['/*'], write: ['/*'] }
/** Immutable and never stored. */
const ROOT_ROLE: Role = { role: ROOT, permissions: ALL_PERMISSIONS }
/** The default permissions of unauthenticated clients. */
export const GUEST_ROLE: Role = { role: GUEST, permissions: ALL_PERMISSIONS }

export const keyOfUser = (name: string) => `${USERS}/${bytesOfText(name)}`
export const keyOfRole = (name: string) => `${ROLES}/${bytesOfText(name)}`

const parsed = new WeakMap<TreeNode, unknown>()

/** Cached per node, because nodes are immutable. */
function read<T>(tree: Tree, key: string): T | undefined {
  const node = tree.get(key)
  if (node?.value === undefined) return undefined
  const known = parsed.get(node) ?? JSON.parse(Buffer.from(node.value, 'latin1').toString('utf8'))
  parsed.set(node, known)
  return known as T
}

export function isEnabled(tree: Tree): boolean {
  return tree.get(ENABLED)?.value === 'true'
}

export function userOf(tree: Tree, name: string): User | undefined {
  const user = read<User>(tree, keyOfUser(name))
  return user && withRootRole(user)
}

/** The root user always has the root role, regardless of the stored record. */
export function withRootRole(user: User): User {
  if (user.user !== ROOT || user.roles?.includes(ROOT)) return user
  return { ...user, roles: [...(user.roles ?? []), ROOT] }
}

export function roleOf(tree: Tree, name: string): Role | undefined {
  return name === ROOT ? ROOT_ROLE : read<Role>(tree, keyOfRole(name))
}

export function userNames(tree: Tree): string[] {
  return namesIn(tree, USERS)
}

export function roleNames(tree: Tree): string[] {
  return [ROOT, ...namesIn(tree, ROLES)].sort(compareBytes)
}

/** Omits hidden names, as etcd's key listing does. */
function namesIn(tree: Tree, directory: string): string[] {
  const keys = [...(tree.get(directory)?.children?.keys() ?? [])].filter((key) => !isHidden(key))
  return keys.map((key) => Buffer.from(key.slice(directory.length + 1), 'latin1').toString('utf8')).sort(compareBytes)
}

export function encode(record: User | Role): string {
  return bytesOfText(JSON.stringify(record))
}

const text = (value: string) => quote(bytesOfText(value))
const list = (names: Names) => (names === null ? 'null' : `[${names.map(text).join(',')}]`)
const kv = ({ read, write }: Permissions) => `{"kv":{"read":${list(read)},"write":${list(write)}}}`

/** Matches the output of Go's encoding/json. The render functions return byte strings. */
export function renderRole({ role, permissions, grant, revoke }: Role): string {
  const more = `${grant ? `,"grant":${kv(grant)}` : ''}${revoke ? `,"revoke":${kv(revoke)}` : ''}`
  return `{"role":${text(role)},"permissions":${kv(permissions)}${more}}`
}

/** Without the password. */
export function renderUser({ user, roles }: User): string {
  return `{"user":${text(user)},"roles":${list(roles)}}`
}

export function renderUserWithRoles({ user }: User, roles: readonly Role[]): string {
  return `{"user":${text(user)}${roles.length === 0 ? '' : `,"roles":[${roles.map(renderRole).join(',')}]`}}`
}

export function renderMessage(message: string): string {
  return `{"message":${text(message)}}`
}

export interface UserChange {
  /** Hashed. An empty string keeps the current password. */
  readonly password: string
  readonly grant: Names
  readonly revoke: Names
}

/** Throws `AuthError` for a no-op, a duplicate grant, or the revocation of a role that was not granted. */
export function applyUserChange(old: User, { password, grant, revoke }: UserChange): User {
  const roles = new Set(old.roles)
  for (const role of grant ?? []) {
    if (roles.has(role)) throw authError(409, `Granting duplicate role ${role} for user ${old.user}`)
    roles.add(role)
  }
  for (const role of revoke ?? [])
    if (!roles.delete(role)) throw authError(409, `Revoking ungranted role ${role} for user ${old.user}`)
  const user: User = { user: old.user, password: password || old.password, roles: sorted(roles) }
  if (same(old, user)) throw authError(400, 'User not updated. Use grant/revoke/password to update the user.')
  return user
}

/** Like `applyUserChange`, except that revoking a missing permission is not an error. */
export function applyRoleChange(old: Role, { grant, revoke }: Pick<Role, 'grant' | 'revoke'>): Role {
  const granted = grant ? granting(old.permissions, grant) : old.permissions
  const role: Role = { role: old.role, permissions: revoke ? revoking(granted, revoke) : granted }
  if (same(old, role)) throw authError(400, 'Role not updated. Use grant/revoke to update the role.')
  return role
}

function granting(old: Permissions, more: Permissions): Permissions {
  const both = (verb: 'read' | 'write') => {
    const patterns = new Set(old[verb])
    for (const pattern of more[verb] ?? []) {
      if (patterns.has(pattern)) throw authError(409, `Granting duplicate ${verb} permission ${pattern}`)
      patterns.add(pattern)
    }
    return sorted(patterns)
  }
  return { read: both('read'), write: both('write') }
}

function revoking(old: Permissions, revoked: Permissions): Permissions {
  const left = (verb: 'read' | 'write') => {
    const patterns = new Set(old[verb])
    for (const pattern of revoked[verb] ?? []) patterns.delete(pattern)
    return sorted(patterns)
  }
  return { read: left('read'), write: left('write') }
}

const sorted = (names: ReadonlySet<string>) => [...names].sort(compareBytes)
const same = (a: User | Role, b: User | Role) => JSON.stringify(a) === JSON.stringify(b)

export interface KeyAccess {
  /** A byte string as in the request path, including any trailing slash. Empty for the root. */
  readonly key: string
  readonly write: boolean
  /** Recursive access requires a wildcard pattern. */
  readonly recursive: boolean
}

export function roleAllows({ role, permissions }: Role, { key, write, recursive }: KeyAccess): boolean {
  if (role === ROOT) return true
  const patterns = (write ? permissions.write : permissions.read) ?? []
  return patterns.some((pattern) => {
    const bytes = Buffer.from(pattern, 'utf8').toString('latin1')
    return bytes.endsWith('*') ? key.startsWith(bytes.slice(0, -1)) : !recursive && key === bytes
  })
}
