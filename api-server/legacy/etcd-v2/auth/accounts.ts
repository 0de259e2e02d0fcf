/** Operations on users and roles, with etcd's rules and messages. */
import type { Failure } from '../failure.ts'
import type { Write } from '../operations.ts'
import type { Replica } from '../replica.ts'
import type { WriteOutcome, Writer } from '../writer.ts'
import type { Passwords } from './passwords.ts'
import {
  AUTH_ROOT,
  applyRoleChange,
  applyUserChange,
  authError,
  ENABLED,
  encode,
  GUEST,
  GUEST_ROLE,
  isEnabled,
  keyOfRole,
  keyOfUser,
  ROLES,
  ROOT,
  type Role,
  roleOf,
  USERS,
  type User,
  type UserChange,
  userOf,
  withRootRole,
} from './records.ts'

/** All methods reject with `AuthError` where etcd would reject the request. */
export interface Accounts {
  readonly users: Users
  readonly roles: Roles
  enable(): Promise<void>
  disable(): Promise<void>
}

interface Users {
  /** Takes a plaintext password and returns the user with its hash. */
  create(user: User): Promise<User>
  update(name: string, change: UserChange): Promise<User>
  remove(name: string): Promise<void>
}

interface Roles {
  create(role: Role): Promise<void>
  update(role: Role): Promise<Role>
  remove(name: string): Promise<void>
}

type AccountsDeps = ResourcesDeps & { readonly passwords: Passwords }

export function createAccounts(deps: AccountsDeps): Accounts {
  const resources = createResources(deps)
  return {
    users: createUsers(deps, resources),
    roles: createRoles(deps.replica, resources),
    ...createSwitch(deps, resources),
  }
}

function createUsers({ replica, passwords }: AccountsDeps, { create, change, remove }: Resources): Users {
  const hash = (password: string) => passwords.hash(Buffer.from(password, 'utf8'))
  return {
    create: async ({ user: name, password, roles }) => {
      if (password === '') throw authError(400, `Cannot create user ${name} with an empty password`)
      const user = withRootRole({ user: name, password: await hash(password), roles })
      if (!(await create(keyOfUser(name), encode(user)))) throw authError(409, `User ${name} already exists.`)
      return user
    },
    update: async (name, { password, ...roles }) => {
      const hashed = password === '' ? '' : await hash(password)
      const next = () => {
        const old = userOf(replica.tree, name)
        if (!old) throw authError(404, `User ${name} does not exist.`)
        return applyUserChange(old, { password: hashed, ...roles })
      }
      return changeTo(change, keyOfUser(name), next)
    },
    remove: async (name) => {
      if (isEnabled(replica.tree) && name === ROOT)
        throw authError(403, 'Cannot delete root user while auth is enabled.')
      if (!(await remove(keyOfUser(name)))) throw authError(404, `User ${name} does not exist`)
    },
  }
}

function createRoles(replica: Replica, { create, change, remove }: Resources): Roles {
  const forbidRoot = (name: string) => {
    if (name === ROOT) throw authError(403, `Cannot modify role ${name}: is root role.`)
  }
  return {
    create: async (role) => {
      forbidRoot(role.role)
      if (!(await create(keyOfRole(role.role), encode(role)))) throw authError(409, `Role ${role.role} already exists.`)
    },
    update: async (role) => {
      forbidRoot(role.role)
      return changeTo(change, keyOfRole(role.role), () => {
        const old = roleOf(replica.tree, role.role)
        if (!old) throw authError(404, `Role ${role.role} does not exist.`)
        return applyRoleChange(old, role)
      })
    },
    remove: async (name) => {
      forbidRoot(name)
      if (!(await remove(keyOfRole(name)))) throw authError(404, `Role ${name} doesn't exist.`)
    },
  }
}

function createSwitch({ replica, catchUp }: AccountsDeps, { create, change }: Resources) {
  return {
    enable: async () => {
      await catchUp()
      if (isEnabled(replica.tree)) throw authError(409, 'already enabled')
      if (!userOf(replica.tree, ROOT)) throw authError(409, 'No root user available, please create one')
      if (!roleOf(replica.tree, GUEST)) await create(keyOfRole(GUEST), encode(GUEST_ROLE))
      await change(ENABLED, () => 'true')
    },
    disable: () =>
      change(ENABLED, () => {
        if (!isEnabled(replica.tree)) throw authError(409, 'already disabled')
        return 'false'
      }),
  }
}

/** Returns the record as stored. */
async function changeTo<T extends User | Role>(change: Resources['change'], key: string, next: () => T): Promise<T> {
  let record = next()
  await change(key, () => {
    record = next()
    return encode(record)
  })
  return record
}

interface Resources {
  /** Returns false if the key exists. */
  create(key: string, value: string): Promise<boolean>
  /** `next` is called again after a conflict, and may throw to abort. */
  change(key: string, next: () => string): Promise<void>
  /** Returns false if the key does not exist. */
  remove(key: string): Promise<boolean>
}

interface ResourcesDeps {
  readonly replica: Replica
  readonly writer: Writer
  /** Resolves when the tree contains all acknowledged writes. */
  readonly catchUp: () => Promise<void>
}

type Submit = (write: Pick<Write, 'do' | 'key'> & Partial<Write>) => Promise<WriteOutcome>

const MAX_TRIES = 20
const PLAIN = { dir: false, recursive: false, value: '', expires: undefined, refresh: false, prevValue: '' } as const

/**
 * Stores users and roles. Each change is a compare-and-swap on the latest state, so that two servers cannot overwrite
 * each other's changes.
 */
function createResources({ replica, writer, catchUp }: ResourcesDeps): Resources {
  const submit: Submit = (write) =>
    new Promise((settle) => writer.submit({ ...PLAIN, prevIndex: 0n, ...write }, settle))
  return {
    create: async (key, value) => {
      await ensureDirectories(replica, submit)
      return isDone(await submit({ do: 'create', key, value }), 105)
    },
    change: async (key, next) => {
      for (let tries = 0; tries < MAX_TRIES; tries += 1) {
        await catchUp()
        const value = next()
        const prevIndex = BigInt(replica.tree.get(key)?.modified ?? 0)
        if (isDone(await submit({ do: 'swap', key, value, prevIndex }), 100, 101)) return
      }
      throw new Error('the update conflicted with concurrent changes too many times')
    },
    remove: async (key) => {
      await ensureDirectories(replica, submit)
      return isDone(await submit({ do: 'delete', key }), 100)
    },
  }
}

/** Creates the directories before the first change, as etcd does. This advances the index by four. */
async function ensureDirectories(replica: Replica, submit: Submit): Promise<void> {
  if (replica.tree.get(ENABLED)) return
  for (const key of [AUTH_ROOT, USERS, ROLES]) isDone(await submit({ do: 'create', key, dir: true }), 105)
  isDone(await submit({ do: 'create', key: ENABLED, value: 'false' }), 105)
}

/** Returns false for an expected failure and throws for any other. */
function isDone(answer: WriteOutcome, ...expected: readonly Failure['code'][]): boolean {
  if (answer.ok) return true
  if (expected.includes(answer.failure.code)) return false
  throw new Error(answer.failure.cause)
}
