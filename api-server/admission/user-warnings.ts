/** The API warnings about the access that a user gains, loses or may keep. */

import { AUTHENTICATED_GROUP, type TokenHolder } from '../../crds/access/identity.ts'
import { Namespace, Secret, ServiceAccount, Unit } from '../../crds/index.ts'
import { USER_TOKEN_TYPE } from '../../crds/keys/access.ts'
import type { ApiObject, Kind } from '../../crds/kind/kind.ts'
import { readTokenSecret, TOKEN_NAMESPACE, TOKEN_TYPE } from '../../lib/domain/access/bootstrap-token.ts'
import { creatorOf, userBindingName, userOf } from '../../lib/domain/access/user-token.ts'
import { missingRules } from '../../lib/domain/rbac/policy.ts'
import { ENFORCE_LABEL } from '../../lib/domain/workloads/pod-security.ts'
import { abbreviateList } from '../../lib/util/text.ts'
import type { ResourceAttributes } from '../auth/authorize.ts'
import type { Authorizer } from '../auth/rbac/authorizer.ts'
import { type Entry, objectOf } from '../registry/entry.ts'
import type { Registry } from '../registry/registry.ts'
import { type Binding, hasOtherToken, listBindingsOf, listJoinTokens, listValidUserTokens } from '../users/lookup.ts'
import { policyOf } from './pod-security/policy.ts'

export interface UserContext {
  readonly registry: Registry
  readonly authorizer: Pick<Authorizer, 'decide' | 'rulesOf'>
}

/** All warnings of a response share 4 KiB. */
const MAX_NAMES = 12
const CREATE_PODS = { verbs: ['create'], apiGroups: [''], resources: ['pods'] }
/** The same for every user, so that a rotation of all users prints it once. */
const ROTATION_WARNING =
  'if a replaced kubeconfig was stolen, also change the Secrets and keys that its user could read'

export function describeNewUser(context: UserContext, holder: TokenHolder): string[] {
  if (hasOtherToken(context.registry, holder)) return []
  const { user } = holder
  const bindings = listBindingsOf(context.registry, user)
  const inherited = bindings.filter(({ metadata }) => metadata.name !== userBindingName(user))
  return [
    ...listing(`${user} also gets the roles of existing bindings`, inherited.map(formatBinding)),
    ...bindings.flatMap((binding) => describeRootAccess(context, binding)),
  ]
}

/** Warns of a RoleBinding that looks limited to its namespace, but is not. */
export function describeRootAccess({ registry, authorizer }: UserContext, { metadata, roleRef }: Binding): string[] {
  const { namespace } = metadata
  if (namespace === undefined || !isPrivileged(registry, namespace)) return []
  if (missingRules(authorizer.rulesOf(namespace, roleRef) ?? [], [CREATE_PODS]).length > 0) return []
  const command = `kubectl label --overwrite namespace ${namespace} ${ENFORCE_LABEL}=baseline`
  return [`a user who can create pods in ${namespace} can become root on a machine; to prevent it: ${command}`]
}

/** What ends together with a token, and what its holder may keep. */
export function describeRevocation(context: UserContext, holder: TokenHolder): string[] {
  const { registry } = context
  const { user } = holder
  const isCreatedByHolder = (secret: ApiObject): boolean => creatorOf(secret)?.secretName === holder.secretName
  const isRotation = hasOtherToken(registry, holder)
  const bindings = isRotation ? [] : listBindingsOf(registry, user)
  const additional = bindings.filter(({ metadata }) => metadata.name !== userBindingName(user))
  const joinTokens = listJoinTokens(registry)
    .filter(isCreatedByHolder)
    .flatMap((secret) => readTokenSecret(secret)?.id ?? [])
  const createdUsers = listValidUserTokens(registry)
    .filter((secret) => creatorOf(secret)?.user === user && userOf(secret) !== user)
    .flatMap((secret) => userOf(secret) ?? [])
  return [
    ...listing(`${user} is also removed from`, additional.map(formatBinding)),
    ...listing(`the join tokens that ${user} created are deleted, but hosts that used them stay`, joinTokens),
    ...listing(`not revoked: the kubeconfigs that ${user} issued; run "flotilla user rotate" for`, createdUsers),
    ...(isRotation ? [ROTATION_WARNING] : describeExposure(context, user)),
  ]
}

/** Judged by the user's present permissions, because reads are not recorded. */
function describeExposure({ registry, authorizer }: UserContext, user: string): string[] {
  const identity = { user, groups: [AUTHENTICATED_GROUP] }
  const may = (verb: string, resource: string, scope: Partial<ResourceAttributes>): boolean =>
    authorizer.decide(identity, { verb, group: '', resource, ...scope }).allowed
  // A pod can mount every Secret of its namespace, and run as any of its ServiceAccounts.
  const mayRunPods = (namespace: string | undefined): boolean => may('create', 'pods', { namespace })
  const mayRead = ({ namespace, name }: Entry): boolean =>
    mayRunPods(namespace) || ['get', 'list'].some((verb) => may(verb, 'secrets', { namespace, name }))
  const mayObtainToken = ({ namespace, name }: Entry): boolean =>
    mayRunPods(namespace) || may('create', 'serviceaccounts', { namespace, name, subresource: 'token' })

  const secrets = listEntries(registry, Secret as Kind).filter((entry) => mayRead(entry) && !holdsOnlyHash(entry))
  const accounts = listEntries(registry, ServiceAccount as Kind).filter(mayObtainToken)
  const namespaces = listEntries(registry, Namespace as Kind)
    .map(({ name }) => name)
    .filter(mayRunPods)
  const controlsFleet =
    may('create', Unit.plural, { group: Unit.group }) ||
    may('create', 'secrets', { namespace: TOKEN_NAMESPACE }) ||
    namespaces.some((namespace) => isPrivileged(registry, namespace))
  const fleetKeys = `not revoked: the fleet's keys and certificates, which ${user} could reach as root on the machines; see "After a compromise" in docs/operations/security.md`
  return [
    ...(controlsFleet ? [fleetKeys] : []),
    ...listing(`not revoked: the Secrets that ${user} could read; change their values`, secrets.map(formatEntry)),
    ...listing(
      `not revoked: ServiceAccount tokens that ${user} copied from a pod or Secret, or requested from release 0.4.0 or older; to end those, recreate`,
      accounts.map(formatEntry),
    ),
    ...listing(`workloads that ${user} deployed keep running; review the namespaces`, namespaces),
  ]
}

/** No warning if there are no names. */
export function listing(text: string, names: readonly string[]): string[] {
  return names.length === 0 ? [] : [`${text}: ${abbreviateList([...new Set(names)], MAX_NAMES)}`]
}

function holdsOnlyHash(entry: Entry): boolean {
  if (entry.namespace !== TOKEN_NAMESPACE) return false
  const { type, data } = objectOf(entry) as Secret
  return type === USER_TOKEN_TYPE || (type === TOKEN_TYPE && data?.['token-secret'] === undefined)
}

function isPrivileged(registry: Registry, name: string): boolean {
  const entry = registry.find({ kind: Namespace as Kind, namespace: undefined, name })
  return entry !== undefined && policyOf(objectOf(entry).metadata.labels).enforce.level === 'privileged'
}

function listEntries(registry: Registry, kind: Kind): Entry[] {
  return [...registry.feed.cache(kind).entries.from('')]
}

function formatEntry({ namespace, name }: Entry): string {
  return `${namespace}/${name}`
}

function formatBinding({ metadata: { namespace, name }, roleRef }: Binding): string {
  return namespace
    ? `rolebinding/${name} (${roleRef.name} in ${namespace})`
    : `clusterrolebinding/${name} (${roleRef.name})`
}
