/**
 * Who is calling, on whose behalf (`kubectl --as`), and may they: the one place where http asks auth.
 */
import type { IncomingMessage } from 'node:http'
import { TLSSocket } from 'node:tls'
import { Machine, Unit } from '../../crds/index.ts'
import type { ApiObject, Kind } from '../../crds/kind.ts'
import { hasEnded } from '../../lib/serve.ts'
import { identify } from '../auth/authenticate.ts'
import {
  type Allowed,
  type Attributes,
  forbiddenMessage,
  mayBecome,
  meetsCondition,
  type ResourceAttributes,
} from '../auth/authorize.ts'
import { fleetObjectGuard } from '../auth/fleet-objects.ts'
import { ANONYMOUS, AUTHENTICATED_GROUP, type Credential, type Identity } from '../auth/identity.ts'
import type { Authorizer } from '../auth/rbac/authorizer.ts'
import { serviceAccountGroups, serviceAccountOf } from '../auth/rbac/policy.ts'
import { secretRefusal } from '../auth/unit-sources.ts'
import { type Entry, objectOf } from '../registry/entry.ts'
import { badRequest, forbidden, unauthorized } from '../registry/errors.ts'
import type { Registry } from '../registry/registry.ts'
import { machineRejection } from '../rejected-machines.ts'
import { type Bearers, createBearers, type Issuers } from './bearers.ts'
import { escalationGuard } from './escalation.ts'
import { Grounds } from './grounds.ts'
import type { Caller, ResourceRequest, Verb } from './request.ts'

/**
 * May refuse by throwing: asked about the object that is to be changed, and again with what it would become (`next`).
 * For a create both are the object as sent.
 */
export type Guard = (object: ApiObject, next?: ApiObject) => void

export interface Access {
  readonly authorizer: Authorizer
  /** To be asked first about each request, and awaited where it returns a promise. */
  readonly prepare: Bearers['prepare']
  /** Throws 401, and 403 where the request would be somebody else and may not. */
  caller(request: IncomingMessage): Caller
  /** Calls `end`, once, when who sent the request counts no more: see grounds.ts. The result has it forgotten. */
  whenGone(request: IncomingMessage, end: (why: unknown) => void): () => void
  /** Whose a bearer token is. Rejects with 401 where it does not count. */
  readonly ownerOfToken: Bearers['ownerOf']
  /** Throws 401 or 403; the result, if any, must be asked before anything is written. */
  authorize(request: IncomingMessage, verb: Verb, target: ResourceRequest, query?: URLSearchParams): Guard | undefined
  /** The same for paths that are no resource, and for resources that have no kind. Throws 401 or 403. */
  authorizePath(request: IncomingMessage, method: string, path: string): Identity
  /** For resources that no kind stands behind. Throws 401 or 403. */
  authorizeVirtual(request: IncomingMessage, attributes: ResourceAttributes): Caller
}

/** Of a certificate that is ours and has not ended: its machine's key stands nowhere any more. */
const REMOVED = 'Unauthorized: this machine was removed from the fleet, join it again: flotilla token create'
const ENDED = 'Unauthorized: the client certificate has ended, use a new kubeconfig'

const ONE_CHECK = /^\/(?:livez|readyz)\/[^/]+$/

export function createAccess(registry: Registry, authorizer: Authorizer, issuers: Issuers): Access {
  const grounds = new Grounds(registry)
  const bearers = createBearers(grounds, issuers)
  const senderOf = senders(registry, grounds, bearers)
  const caller = (request: IncomingMessage): Caller => actingAs(authorizer, senderOf(request).identity, request)
  return {
    authorizer,
    prepare: bearers.prepare,
    caller,
    whenGone: (request, end) => grounds.follow(() => senderOf(request), end),
    ownerOfToken: bearers.ownerOf,
    authorize: (request, verb, target, query) => {
      const { identity } = caller(request)
      const attributes = attributesOf(verb, target, query)
      const decision = authorizer.decide(identity, attributes)
      const refuse = (message: string) => refusal(identity, message, target.kind, attributes.name)
      if (!decision.allowed) throw refuse(decision.reason)
      const guards = [
        conditionGuard(identity, decision, () => refuse(forbiddenMessage(identity, attributes))),
        fleetObjectGuard(authorizer, identity, attributes, refuse),
        escalationGuard(authorizer, identity, target),
        unitSecretGuard(authorizer, identity, target, refuse),
      ].filter((guard) => guard !== undefined)
      if (guards.length === 0) return undefined
      return (object, next) => {
        for (const guard of guards) guard(object, next)
      }
    },
    authorizePath: (request, method, path) => {
      const verb = method === 'HEAD' ? 'get' : method.toLowerCase()
      // Probes have no name. The roles give what Kubernetes' do: the checks as a whole.
      if (verb === 'get' && ONE_CHECK.test(path)) return caller(request).identity
      return requireAllowed(authorizer, caller(request), { verb, path }).identity
    },
    authorizeVirtual: (request, attributes) => requireAllowed(authorizer, caller(request), attributes),
  }
}

function conditionGuard(identity: Identity, { condition }: Allowed, refuse: () => Error): Guard | undefined {
  if (condition === undefined) return undefined
  return (object, next) => {
    if (!meetsCondition(identity, condition, object)) throw refuse()
    if (next !== undefined && !mayBecome(identity, condition, object, next)) throw refuse()
  }
}

function unitSecretGuard(
  authorizer: Authorizer,
  identity: Identity,
  { kind, subresource }: ResourceRequest,
  refuse: (message: string) => Error,
): Guard | undefined {
  if (kind !== Unit || subresource !== undefined) return undefined
  return (object, next) => {
    if (next === undefined) return
    const reason = secretRefusal(authorizer, identity, next, next === object ? undefined : object)
    if (reason !== undefined)
      throw refuse(`units.flotilla.dev ${JSON.stringify(next.metadata.name)} is forbidden: ${reason}`)
  }
}

/** Who sent a request, whomever they act as. What it returns throws 401. */
function senders(registry: Registry, grounds: Grounds, bearers: Bearers): (request: IncomingMessage) => Credential {
  const keyHashes = machineKeyHashes(grounds)
  return (request) => {
    const { socket } = request
    if (!(socket instanceof TLSSocket)) return lasting(ANONYMOUS)
    const shown = identify(socket, { machineKeyHashes: keyHashes })
    if (shown === undefined)
      throw (
        machineRejection(registry, socket) ??
        unauthorized(hasEnded(socket) ? ENDED : socket.authorized ? REMOVED : undefined)
      )
    // A token counts for those alone who showed no certificate.
    return (shown === ANONYMOUS ? bearers.ownerIn(request) : undefined) ?? lasting(shown)
  }
}

/** The end of a certificate cuts its connection, whatever is open there. */
const lasting = (identity: Identity): Credential => ({ identity, endMs: Number.POSITIVE_INFINITY })

/** Who the request would be, if it may; itself where it does not say. */
function actingAs(authorizer: Authorizer, identity: Identity, request: IncomingMessage): Caller {
  const impersonation = impersonationOf(request)
  if (impersonation === undefined) return { identity }
  for (const need of impersonation.needs) requireAllowed(authorizer, { identity }, need)
  return { identity: impersonation.identity, impersonatedBy: identity }
}

function requireAllowed(authorizer: Authorizer, caller: Caller, attributes: Attributes): Caller {
  const { identity } = caller
  const decision = authorizer.decide(identity, attributes)
  if (decision.allowed) return caller
  const kind = attributes.path === undefined ? { group: attributes.group, plural: attributes.resource } : undefined
  throw refusal(identity, decision.reason, kind, attributes.path === undefined ? attributes.name : undefined)
}

/** Who did not say who they are is asked to (401), not told that they may not (403). */
function refusal(
  identity: Identity,
  message: string,
  kind: Pick<Kind, 'group' | 'plural'> | undefined,
  name: string | undefined,
): Error {
  return identity === ANONYMOUS ? unauthorized() : forbidden(message, kind, name)
}

function attributesOf(
  verb: Verb,
  { kind, namespace, name, subresource }: ResourceRequest,
  query: URLSearchParams | undefined,
): ResourceAttributes {
  const selected = name ?? (query && selectedName(query))
  // A namespace lies in itself, as in Kubernetes: who was given it in a RoleBinding there may get it.
  const within = kind.group === '' && kind.plural === 'namespaces' ? name : namespace
  // What is asked of a proxy is no part of the right to it.
  const part = subresource?.split('/', 1)[0]
  return { verb, group: kind.group, resource: kind.plural, subresource: part, namespace: within, name: selected }
}

/** A collection narrowed to one name is asked about as that object, so that a rule with names allows watching it. */
function selectedName(query: URLSearchParams): string | undefined {
  const selector = query.size === 0 ? null : query.get('fieldSelector')
  return selector ? /(?:^|,)metadata\.name==?([^,=!]+)(?:,|$)/.exec(selector)?.[1] : undefined
}

/** Asked for every request of a machine, so the answer is remembered as long as the Machine's entry is the same. */
function machineKeyHashes(registry: Pick<Registry, 'find'>): (name: string) => readonly string[] | undefined {
  const remembered = new WeakMap<Entry, readonly string[]>()
  return (name) => {
    const entry = registry.find({ kind: Machine, namespace: undefined, name })
    if (entry === undefined) return undefined
    let hashes = remembered.get(entry)
    if (hashes === undefined) {
      hashes = (objectOf(entry).status as { keyHashes?: string[] } | undefined)?.keyHashes ?? []
      remembered.set(entry, hashes)
    }
    return hashes
  }
}

interface Impersonation {
  readonly identity: Identity
  /** Each of these must be allowed to who really asks. */
  readonly needs: readonly ResourceAttributes[]
}

const PREFIX = 'impersonate-'
const EXTRA = 'impersonate-extra-'
const AUTHENTICATION = 'authentication.k8s.io'
const MAX_VALUES = 500

/** Undefined for almost every request, after a look at the names of its headers. Throws 400. */
function impersonationOf({ headers, rawHeaders }: IncomingMessage): Impersonation | undefined {
  for (const name in headers) if (name.startsWith(PREFIX)) return parse(rawHeaders)
  return undefined
}

/** The raw list, because values may hold commas, by which the parsed form joins several headers. */
function parse(rawHeaders: readonly string[]): Impersonation {
  const values = new Map<string, string[]>()
  for (let at = 0, count = 0; at + 1 < rawHeaders.length; at += 2) {
    const name = (rawHeaders[at] ?? '').toLowerCase()
    if (!name.startsWith(PREFIX)) continue
    if (++count > MAX_VALUES) throw badRequest('too many impersonation headers')
    values.set(name, [...(values.get(name) ?? []), rawHeaders[at + 1] ?? ''])
  }
  const user = values.get('impersonate-user')?.[0]
  if (!user) throw badRequest('cannot impersonate groups, a uid or extra values without impersonating a user')
  const groups = values.get('impersonate-group') ?? []
  const uid = values.get('impersonate-uid')?.[0]
  const extra = extraOf(values)
  const account = serviceAccountOf(user)
  const own = account && groups.length === 0 ? serviceAccountGroups(account.namespace) : []
  const identity: Identity = {
    user,
    groups: withAuthenticated(user, [...groups, ...own]),
    ...(uid && { uid }),
    ...(Object.keys(extra).length > 0 && { extra }),
  }
  return { identity, needs: needsOf(user, groups, uid, extra) }
}

function extraOf(values: ReadonlyMap<string, readonly string[]>): Record<string, readonly string[]> {
  const extra: [string, readonly string[]][] = []
  for (const [name, list] of values) if (name.startsWith(EXTRA)) extra.push([decode(name.slice(EXTRA.length)), list])
  return Object.fromEntries(extra)
}

/** Upstream takes a key that is not valid percent-encoding as it is. */
function decode(key: string): string {
  try {
    return decodeURIComponent(key)
  } catch {
    return key
  }
}

function withAuthenticated(user: string, groups: readonly string[]): string[] {
  const [anonymously = ''] = ANONYMOUS.groups
  const known = user === ANONYMOUS.user ? anonymously : AUTHENTICATED_GROUP
  return groups.includes(AUTHENTICATED_GROUP) || groups.includes(anonymously) ? [...groups] : [...groups, known]
}

function needsOf(
  user: string,
  groups: readonly string[],
  uid: string | undefined,
  extra: Readonly<Record<string, readonly string[]>>,
): ResourceAttributes[] {
  const account = serviceAccountOf(user)
  const impersonate = { verb: 'impersonate', group: '' }
  return [
    account
      ? { ...impersonate, resource: 'serviceaccounts', ...account }
      : { ...impersonate, resource: 'users', name: user },
    ...groups.map((name) => ({ ...impersonate, resource: 'groups', name })),
    ...(uid ? [{ ...impersonate, group: AUTHENTICATION, resource: 'uids', name: uid }] : []),
    ...Object.entries(extra).flatMap(([subresource, values]) =>
      values.map((name) => ({ ...impersonate, group: AUTHENTICATION, resource: 'userextras', subresource, name })),
    ),
  ]
}
