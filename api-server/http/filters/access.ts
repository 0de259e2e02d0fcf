/** Authentication, impersonation (`kubectl --as`) and authorization of HTTP requests. */

import type { IncomingMessage } from 'node:http'
import { TLSSocket } from 'node:tls'
import { isDeepStrictEqual } from 'node:util'
import { ANONYMOUS, AUTHENTICATED_GROUP, type Credential, type Identity } from '../../../crds/access/identity.ts'
import { DataCopy, Machine, Unit, VolumeTransfer } from '../../../crds/index.ts'
import type { ApiObject, Kind } from '../../../crds/kind/kind.ts'
import { recordAt } from '../../../crds/kind/record.ts'
import { EXPIRED_KUBECONFIG_HINT } from '../../../lib/domain/access/credential-record.ts'
import { serviceAccountGroups, serviceAccountOf } from '../../../lib/domain/rbac/policy.ts'
import { parseRolloutUser } from '../../../lib/domain/rollouts/state.ts'
import { percentDecode } from '../../../lib/http/query.ts'
import { isOutsideCertificateValidity, isPeerCertificateExpired } from '../../../lib/http/serve.ts'
import { checkClock } from '../../../lib/time/clock.ts'
import { identify } from '../../auth/authenticate.ts'
import {
  type Allowed,
  type Attributes,
  forbiddenMessage,
  isTransitionAllowed,
  meetsCondition,
  type ResourceAttributes,
} from '../../auth/authorize.ts'
import { drainRequestGuard } from '../../auth/drain-requests.ts'
import { fleetObjectGuard } from '../../auth/fleet-objects.ts'
import { machineLabelGuard } from '../../auth/machine-labels.ts'
import type { Authorizer } from '../../auth/rbac/authorizer.ts'
import { restoreTestGuard } from '../../auth/restore-tests.ts'
import { identifyReturningMachine, isRenewalRequest } from '../../auth/returning-machine.ts'
import { RUN_ROLLOUTS } from '../../auth/rollouts.ts'
import { checkSecretAccess } from '../../auth/unit-sources.ts'
import { authorizeUpgradeWrite } from '../../auth/upgrades.ts'
import { machineRejection } from '../../pki/rejected-machines.ts'
import { type Entry, objectOf } from '../../registry/entry.ts'
import { badRequest, forbidden, unauthorized } from '../../registry/errors.ts'
import type { Registry } from '../../registry/registry.ts'
import { type EventReader, isEventKind, redactEvent } from '../../user-events/redaction.ts'
import type { Caller, ResourceRequest, Verb } from '../request.ts'
import { escalationGuard } from './escalation.ts'
import { RevocationWatcher } from './revocation.ts'
import { callAsCreator } from './rollout-creator.ts'
import { createTokenAuthenticator, type TokenAuthenticator, type TokenIssuers } from './token-authenticator.ts'

/**
 * An authorization check that depends on the object; throws to deny. It is called with the current object and again
 * with the result (`next`). For a create, both are the submitted object.
 */
export type Guard = (object: ApiObject, next?: ApiObject) => void

export interface Access {
  readonly authorizer: Authorizer
  /** Must be called first for each request, and awaited if it returns a promise. */
  readonly prepare: TokenAuthenticator['prepare']
  /** Throws 401, or 403 if impersonation is not allowed. */
  caller(request: IncomingMessage): Caller
  /** Calls `end` once when the request's credential is revoked or expires. Returns a cancel function. */
  onCredentialEnd(request: IncomingMessage, end: (why: unknown) => void): () => void
  /** Authenticates a bearer token. Rejects with 401. */
  readonly authenticateToken: TokenAuthenticator['authenticateToken']
  /** Throws 401 or 403. A returned guard must be called before any write. */
  authorize(request: IncomingMessage, verb: Verb, target: ResourceRequest, query?: URLSearchParams): Guard | undefined
  /** Authorizes a non-resource URL. Throws 401 or 403. */
  authorizePath(request: IncomingMessage, method: string, path: string): Identity
  /** Authorizes a resource that has no stored kind, such as a review. Throws 401 or 403. */
  authorizeVirtual(request: IncomingMessage, attributes: ResourceAttributes): Caller
}

/** For a valid certificate whose key is not listed in any Machine. */
const MACHINE_REMOVED = 'Unauthorized: this machine was removed from the fleet, join it again: flotilla token create'

const ONE_CHECK = /^\/(?:livez|readyz)\/[^/]+$/

export function createAccess(
  registry: Registry,
  authorizer: Authorizer,
  issuers: TokenIssuers,
  trustedCas: () => string,
): Access {
  const revocations = new RevocationWatcher(registry)
  const bearers = createTokenAuthenticator(revocations, issuers)
  const authenticate = createAuthenticator(registry, revocations, bearers, trustedCas)
  const caller = (request: IncomingMessage): Caller =>
    applyImpersonation(registry, authorizer, authenticate(request).identity, request)
  return {
    authorizer,
    prepare: bearers.prepare,
    caller,
    onCredentialEnd: (request, end) => revocations.watchCredential(() => authenticate(request), end),
    authenticateToken: bearers.authenticateToken,
    authorize: (request, verb, target, query) => {
      const { identity } = caller(request)
      const attributes = attributesOf(verb, target, query)
      const decision = authorizer.decide(identity, attributes)
      const refuse = (message: string) => accessDenied(identity, message, target.kind, attributes.name)
      if (!decision.allowed) throw refuse(decision.reason)
      authorizeUpgradeWrite(authorizer, identity, attributes, refuse)
      const guards = [
        conditionGuard(identity, decision, () => refuse(forbiddenMessage(identity, attributes))),
        fleetObjectGuard(authorizer, identity, attributes, refuse),
        escalationGuard(authorizer, identity, target),
        unitSecretGuard(authorizer, identity, target, refuse),
        unitRestartGuard(decision, refuse),
        unitRestoreGuard(authorizer, identity, attributes, refuse),
        restoreTestGuard(authorizer, identity, attributes, refuse),
        drainRequestGuard(authorizer, identity, attributes, refuse),
        machineLabelGuard(identity, target.kind, refuse),
        userEventGuard({ registry, authorizer, identity }, verb, target, refuse),
      ].filter((guard) => guard !== undefined)
      if (guards.length === 0) return undefined
      return (object, next) => {
        for (const guard of guards) guard(object, next)
      }
    },
    authorizePath: (request, method, path) => {
      const verb = method === 'HEAD' ? 'get' : method.toLowerCase()
      // Probes are anonymous, and Kubernetes' built-in roles cover only the aggregate health paths.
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
    if (next !== undefined && !isTransitionAllowed(identity, condition, object, next)) throw refuse()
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
    const reason = checkSecretAccess(authorizer, identity, next, next === object ? undefined : object)
    if (reason !== undefined)
      throw refuse(`units.flotilla.dev ${JSON.stringify(next.metadata.name)} is forbidden: ${reason}`)
  }
}

/** A machine may still hold a unit that has become a set, and must not restart the instances on other machines. */
function unitRestartGuard({ condition }: Allowed, refuse: (message: string) => Error): Guard | undefined {
  if (condition !== 'holds-unit') return undefined
  return (object, next = object) => {
    if (isDeepStrictEqual(recordAt(object.status, 'restart'), recordAt(next.status, 'restart'))) return
    throw refuse('a machine cannot change status.restart of a unit')
  }
}

/** Replacing or deleting the files of a Unit is as powerful as editing it. */
function unitRestoreGuard(
  authorizer: Authorizer,
  identity: Identity,
  { verb, group, resource, subresource }: ResourceAttributes,
  refuse: (message: string) => Error,
): Guard | undefined {
  const changesData = resource === VolumeTransfer.plural || (resource === DataCopy.plural && verb !== 'create')
  if (group !== VolumeTransfer.group || !changesData || subresource) return undefined
  if (verb !== 'create' && verb !== 'update' && verb !== 'patch') return undefined
  return (object) => {
    const owner = (object as Partial<DataCopy>).spec?.owner
    const name = owner?.kind === 'Unit' ? owner.name : (object as Partial<VolumeTransfer>).spec?.unitName
    const decision = name && authorizer.decide(identity, { verb: 'update', group, resource: Unit.plural, name })
    if (decision && !decision.allowed) throw refuse(decision.reason)
  }
}

/** An update could copy or test the hidden values of an Event, or point it at an object that the caller may get. */
function userEventGuard(
  reader: EventReader,
  verb: Verb,
  { kind }: ResourceRequest,
  refuse: (message: string) => Error,
): Guard | undefined {
  if ((verb !== 'update' && verb !== 'patch') || !isEventKind(kind)) return undefined
  return (event) => {
    if (redactEvent(reader, event) === undefined) return
    throw refuse(`events ${JSON.stringify(event.metadata.name)} is forbidden: changing it requires "get" on its object`)
  }
}

/** Returns a function that authenticates a request, ignoring impersonation, or throws 401. */
function createAuthenticator(
  registry: Registry,
  revocations: RevocationWatcher,
  bearers: TokenAuthenticator,
  trustedCas: () => string,
): (request: IncomingMessage) => Credential {
  const deps = { machineKeyHashes: machineKeyHashes(revocations), trustedCas }
  return (request) => {
    const { socket } = request
    if (!(socket instanceof TLSSocket)) return nonExpiring(ANONYMOUS)
    let shown = identify(socket, deps)
    if (shown === undefined && isRenewalRequest(request)) shown = identifyReturningMachine(socket, deps)
    if (shown === undefined) throw machineRejection(registry, socket) ?? unauthorized(explainRejection(socket))
    // A client certificate takes precedence over a token.
    return (shown === ANONYMOUS ? bearers.authenticateRequest(request) : undefined) ?? nonExpiring(shown)
  }
}

function explainRejection(socket: TLSSocket): string | undefined {
  if (isPeerCertificateExpired(socket))
    return `Unauthorized: the client certificate has expired; ${EXPIRED_KUBECONFIG_HINT}, or ${checkClock('the server')}`
  if (isOutsideCertificateValidity(socket))
    return `Unauthorized: the client certificate is not valid at this time; ${checkClock('the server')}`
  return socket.authorized ? MACHINE_REMOVED : undefined
}

/** Certificates need no expiry here: the connection is closed when its certificate expires. */
const nonExpiring = (identity: Identity): Credential => ({ identity, expiresAtMs: Number.POSITIVE_INFINITY })

/** Applies the impersonation headers, if any. Throws 403 if they are not allowed. */
function applyImpersonation(
  registry: Registry,
  authorizer: Authorizer,
  identity: Identity,
  request: IncomingMessage,
): Caller {
  const impersonation = impersonationOf(request)
  if (impersonation === undefined) return { identity }
  const rollout = parseRolloutUser(impersonation.identity.user)
  for (const need of rollout ? [RUN_ROLLOUTS] : impersonation.requiredPermissions)
    requireAllowed(authorizer, { identity }, need)
  if (rollout) return callAsCreator(registry, rollout)
  return { identity: { ...impersonation.identity, heldBy: identity.heldBy }, impersonatedBy: identity }
}

function requireAllowed(authorizer: Authorizer, caller: Caller, attributes: Attributes): Caller {
  const { identity } = caller
  const decision = authorizer.decide(identity, attributes)
  if (decision.allowed) return caller
  const kind = attributes.path === undefined ? { group: attributes.group, plural: attributes.resource } : undefined
  throw accessDenied(identity, decision.reason, kind, attributes.path === undefined ? attributes.name : undefined)
}

/** Anonymous requests get 401 instead of 403. */
function accessDenied(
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
  // As in Kubernetes, a Namespace is in its own namespace, so a RoleBinding there can grant access to it.
  const within = kind.group === '' && kind.plural === 'namespaces' ? name : namespace
  // The path below a proxy subresource is not part of the permission.
  const part = subresource?.split('/', 1)[0]
  // A term that follows an escaped comma makes the selector invalid, so splitting cannot invent one.
  const selectorTerms = name === undefined ? query?.get('fieldSelector')?.split(',') : undefined
  const { group, plural: resource } = kind
  return { verb, group, resource, subresource: part, namespace: within, name: selected, selectorTerms }
}

/**
 * A request that selects one name is authorized as that object, so that a rule with resourceNames allows watching it.
 */
export function selectedName(query: URLSearchParams): string | undefined {
  const selector = query.size === 0 ? null : query.get('fieldSelector')
  return selector ? /(?:^|,)metadata\.name==?([^,=!]+)(?:,|$)/.exec(selector)?.[1] : undefined
}

/** Cached per Machine entry, because every request of a machine needs it. */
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
  /** The permissions that the authenticated user needs. */
  readonly requiredPermissions: readonly ResourceAttributes[]
}

const PREFIX = 'impersonate-'
const EXTRA = 'impersonate-extra-'
const AUTHENTICATION = 'authentication.k8s.io'
const MAX_VALUES = 500

/** Returns undefined if there are no impersonation headers. Throws 400. */
function impersonationOf({ headers, rawHeaders }: IncomingMessage): Impersonation | undefined {
  for (const name in headers) if (name.startsWith(PREFIX)) return parse(rawHeaders)
  return undefined
}

/** Uses the raw headers, because Node.js joins repeated headers with commas, which values may also contain. */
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
  return { identity, requiredPermissions: impersonationPermissions(user, groups, uid, extra) }
}

function extraOf(values: ReadonlyMap<string, readonly string[]>): Record<string, readonly string[]> {
  const extra: [string, readonly string[]][] = []
  for (const [name, list] of values)
    if (name.startsWith(EXTRA)) extra.push([percentDecode(name.slice(EXTRA.length)), list])
  return Object.fromEntries(extra)
}

function withAuthenticated(user: string, groups: readonly string[]): string[] {
  const [anonymously = ''] = ANONYMOUS.groups
  const known = user === ANONYMOUS.user ? anonymously : AUTHENTICATED_GROUP
  return groups.includes(AUTHENTICATED_GROUP) || groups.includes(anonymously) ? [...groups] : [...groups, known]
}

function impersonationPermissions(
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

/** For routes that are open to every authenticated user. Throws 401 for an anonymous caller. */
export function requireUser(access: Pick<Access, 'caller'>, request: IncomingMessage): Identity {
  const { identity } = access.caller(request)
  if (identity.user === ANONYMOUS.user) throw unauthorized()
  return identity
}
