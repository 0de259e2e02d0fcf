/** Serves /v2/auth (etcdserver/api/v2http/client_auth.go in etcd 3.4). */
import type { ServerResponse } from 'node:http'
import type { Logger } from 'pino'
import type { Replica } from '../replica.ts'
import { allow, send, sendNotFound } from '../reply.ts'
import { type BodyReader, fieldsOf, parseForm, stringOf, stringsOf, type Target } from '../request.ts'
import type { Access, AuthRequest } from './access.ts'
import type { Accounts } from './accounts.ts'
import {
  AuthError,
  authError,
  isEnabled,
  type Names,
  type Permissions,
  type Role,
  renderMessage,
  renderRole,
  renderUser,
  renderUserWithRoles,
  roleNames,
  roleOf,
  type User,
  type UserChange,
  userNames,
  userOf,
} from './records.ts'

export interface AuthDeps {
  readonly replica: Replica
  readonly access: Access
  readonly accounts: Accounts
  readonly bodies: BodyReader
  readonly clusterId: string
  readonly log: Logger
}

interface AuthExchange extends AuthRequest {
  readonly response: ServerResponse
}

const PREFIX = '/v2/auth/'
const JSON_TYPE = ['Content-Type', 'application/json']

export function isAuthPath(path: string): boolean {
  return path.startsWith(PREFIX)
}

export function serveAuth(deps: AuthDeps, exchange: AuthExchange, { path, query }: Target): void {
  const [kind = '', name = '', ...rest] = path.slice(PREFIX.length).replace(/\/$/, '').split('/')
  const { request, response } = exchange
  const all = { methods: ['GET', 'PUT', 'DELETE'], isPublic: false }
  if (path === `${PREFIX}enable`)
    serve(deps, exchange, { ...all, isPublic: request.method === 'GET', handler: () => enable(deps, exchange) })
  else if (kind !== 'users' && kind !== 'roles') sendNotFound(response)
  else if (rest.length > 0) send(response, 400, JSON_TYPE, renderMessage('Invalid path'))
  else if (name === '')
    serve(deps, exchange, { ...all, methods: ['GET'], handler: async () => listed(deps, kind, query) })
  else {
    const of = { deps, exchange, query, name: Buffer.from(name, 'latin1').toString('utf8') }
    serve(deps, exchange, { ...all, handler: () => ITEM_HANDLERS[kind][request.method as Method](of) })
  }
}

interface Reply {
  readonly status: number
  /** Empty if there is no body. */
  readonly body: string
}

const ok = (body: string, status = 200): Reply => ({ status, body: `${body}\n` })
const EMPTY: Reply = { status: 200, body: '' }

interface AuthRoute {
  readonly methods: readonly string[]
  /** True if no credentials are required. */
  readonly isPublic: boolean
  readonly handler: () => Promise<Reply>
}

function serve(deps: AuthDeps, exchange: AuthExchange, { methods, isPublic, handler }: AuthRoute): void {
  const { request, response } = exchange
  if (!allow(request, response, methods)) return
  const admitted = isPublic ? Promise.resolve(true) : deps.access.isRoot(exchange)
  const answer = ({ status, body }: Reply) =>
    send(response, status, [...JSON_TYPE, 'X-Etcd-Cluster-Id', deps.clusterId], body)
  admitted
    .then(async (isAdmitted) => {
      if (isAdmitted) answer(await handler())
      else refuseCredentials(response)
    })
    .catch((error: unknown) => {
      if (error instanceof AuthError) answer({ status: error.status, body: renderMessage(error.message) })
      else {
        deps.log.warn({ err: error }, 'an etcd v2 user or role could not be changed')
        answer({ status: 500, body: renderMessage('Internal Server Error') })
      }
    })
}

export function refuseCredentials(response: ServerResponse): void {
  send(response, 401, JSON_TYPE, renderMessage('Insufficient credentials'))
}

async function enable({ replica, accounts }: AuthDeps, { request }: AuthExchange): Promise<Reply> {
  if (request.method === 'GET') return ok(`{"enabled":${isEnabled(replica.tree)}}`)
  await (request.method === 'PUT' ? accounts.enable() : accounts.disable())
  return EMPTY
}

function listed({ replica: { tree } }: AuthDeps, kind: 'users' | 'roles', query: string): Reply {
  checkForm(query)
  const roles = (names: readonly string[]) => names.flatMap((name) => roleOf(tree, name) ?? [])
  if (kind === 'roles') return ok(`{"roles":[${roles(roleNames(tree)).map(renderRole).join(',')}]}`)
  const users = userNames(tree).flatMap((name) => userOf(tree, name) ?? [])
  const shown = users.map((user) => renderUserWithRoles(user, roles(user.roles ?? [])))
  return ok(`{"users":${shown.length === 0 ? 'null' : `[${shown.join(',')}]`}}`)
}

/** The form is not used, but a malformed one must still be rejected. */
function checkForm(query: string): void {
  if (parseForm(query, undefined, undefined).fault !== undefined) throw new AuthError(500, 'Internal Server Error')
}

interface ItemRequest {
  readonly deps: AuthDeps
  readonly exchange: AuthExchange
  readonly name: string
  readonly query: string
}

type Method = 'GET' | 'PUT' | 'DELETE'

const ITEM_HANDLERS: Readonly<
  Record<'users' | 'roles', Readonly<Record<Method, (one: ItemRequest) => Promise<Reply>>>>
> = {
  users: {
    GET: async ({ deps, name, query }) => {
      const { tree } = deps.replica
      const user = userOf(tree, name)
      if (!user) throw authError(404, `User ${name} does not exist.`)
      checkForm(query)
      return ok(
        renderUserWithRoles(
          user,
          (user.roles ?? []).map((role) => existingRole(deps, role)),
        ),
      )
    },
    PUT: async ({ deps, exchange, name }) => {
      const sent = await bodyAs(deps, exchange, readUser)
      if (sent.name !== name) throw new AuthError(400, 'User JSON name does not match the name in the URL')
      return putUser(deps, sent)
    },
    DELETE: async ({ deps, name }) => {
      await deps.accounts.users.remove(name)
      return EMPTY
    },
  },
  roles: {
    GET: async ({ deps, name }) => ok(renderRole(existingRole(deps, name))),
    PUT: async ({ deps, exchange, name }) => {
      const sent = await bodyAs(deps, exchange, readRole)
      if (sent.name !== name) throw new AuthError(400, 'Role JSON name does not match the name in the URL')
      return putRole(deps, sent)
    },
    DELETE: async ({ deps, name }) => {
      await deps.accounts.roles.remove(name)
      return EMPTY
    },
  },
}

function existingRole({ replica }: AuthDeps, name: string): Role {
  const role = roleOf(replica.tree, name)
  if (!role) throw authError(404, `Role ${name} does not exist.`)
  return role
}

async function putUser({ replica, accounts }: AuthDeps, sent: UserBody): Promise<Reply> {
  const { name, password, roles, grant, revoke } = sent
  const isChange = Boolean(grant?.length || revoke?.length)
  if (isChange && roles?.length) throw new AuthError(400, 'User JSON contains both roles and grant/revoke')
  const user: User = { user: name, password, roles }
  if (roles?.length) return ok(renderUser(await accounts.users.create(user)))
  if (isChange || userOf(replica.tree, name))
    return ok(renderUser(await accounts.users.update(name, { password, grant, revoke })))
  return ok(renderUser(await accounts.users.create(user)), 201)
}

async function putRole({ accounts }: AuthDeps, { name, permissions, grant, revoke }: RoleBody): Promise<Reply> {
  const role: Role = { role: name, permissions, ...(grant && { grant }), ...(revoke && { revoke }) }
  if (isEmpty(grant) && isEmpty(revoke)) {
    await accounts.roles.create(role)
    return ok(renderRole(role), 201)
  }
  if (!isEmpty(permissions)) throw new AuthError(400, 'Role JSON contains both permissions and grant/revoke')
  return ok(renderRole(await accounts.roles.update(role)))
}

async function bodyAs<T>({ bodies }: AuthDeps, { request }: AuthExchange, read: (body: string) => T): Promise<T> {
  const text = await new Promise<string>((resolve) => {
    bodies.read(request, (body) => resolve(body.ok ? body.text : ''))
  })
  try {
    return read(text)
  } catch {
    throw new AuthError(400, 'Invalid JSON in request body.')
  }
}

interface UserBody extends UserChange {
  readonly name: string
  readonly roles: Names
}

interface RoleBody {
  readonly name: string
  readonly permissions: Permissions
  readonly grant: Permissions | undefined
  readonly revoke: Permissions | undefined
}

/**
 * The readers throw `TypeError` or `SyntaxError`. Clients see only a generic invalid JSON error. They decode as Go's
 * encoding/json does into etcd's structs.
 */
function readUser(body: string): UserBody {
  const sent = fieldsOf(parseFirst(body))
  const [roles, grant, revoke] = [stringsOf(sent.roles), stringsOf(sent.grant), stringsOf(sent.revoke)]
  return { name: stringOf(sent.user), password: stringOf(sent.password), roles, grant, revoke }
}

function readRole(body: string): RoleBody {
  const sent = fieldsOf(parseFirst(body))
  const optional = (value: unknown) => (value == null ? undefined : permissions(value))
  const [grant, revoke] = [optional(sent.grant), optional(sent.revoke)]
  return { name: stringOf(sent.role), permissions: permissions(sent.permissions), grant, revoke }
}

function isEmpty(permissions: Permissions | undefined): boolean {
  return !permissions?.read?.length && !permissions?.write?.length
}

/** Ignores anything after the first JSON value. */
function parseFirst(body: string): unknown {
  const json = Buffer.from(body, 'latin1').toString('utf8')
  let depth = 0
  for (const { 0: token, index } of json.matchAll(/"(?:[^"\\]|\\.)*"?|[{}[\]]/gs)) {
    if (token === '{' || token === '[') depth += 1
    else if (token === '}' || token === ']') depth -= 1
    if (depth === 0) return JSON.parse(json.slice(0, index + token.length))
  }
  return JSON.parse(json)
}

function permissions(value: unknown): Permissions {
  const { read, write } = fieldsOf(fieldsOf(value).kv)
  return { read: stringsOf(read), write: stringsOf(write) }
}
