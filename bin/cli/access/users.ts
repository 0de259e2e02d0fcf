/** `flotilla user`: manages users and their roles. */

import { mkdir } from 'node:fs/promises'
import { resolve } from 'node:path'
import { USER_LABEL } from '../../../crds/keys/access.ts'
import type { ClusterRoleBinding, RoleBinding } from '../../../crds/kubernetes/index.ts'
import { ignoreApiError, isApiError } from '../../../lib/client/api-error.ts'
import {
  CLUSTER_ROLE_BINDINGS,
  CLUSTER_ROLES,
  NAMESPACES,
  type ResourceType,
  ROLE_BINDINGS,
} from '../../../lib/client/resources.ts'
import { isUserName, userBindingName } from '../../../lib/domain/access/user-token.ts'
import { hasFeature } from '../../../lib/domain/operations/client/fleet-info.ts'
import { createObject, deleteObject, listObjects, readObject } from '../../../lib/domain/operations/client/objects.ts'
import {
  type Permission,
  permissionFor,
  readOwnIdentity,
  requirePermissions,
} from '../../../lib/domain/operations/client/permissions.ts'
import { RBAC_GROUP } from '../../../lib/domain/rbac/policy.ts'
import { ENFORCE_LABEL } from '../../../lib/domain/workloads/pod-security.ts'
import { writeDurable } from '../../../lib/os/durable-file.ts'
import type { Session } from '../client/session.ts'
import type { OutputOptions } from '../terminal/options.ts'
import { tablePrinter } from '../terminal/table.ts'
import { tokenPermissions } from './tokens.ts'
import { isValid, listUserTokens, prepareIssuer, revokeTokens, waitForRevocation } from './user-tokens.ts'

const BINDING_TYPES = [CLUSTER_ROLE_BINDINGS, ROLE_BINDINGS] as const
const NO_USERS = 'there are no users: create one with flotilla user create NAME --role edit'

interface Grant {
  readonly role: string
  /** Without it, the role applies to the whole fleet. */
  readonly namespace?: string | undefined
}

type Binding = ClusterRoleBinding | RoleBinding

/** Creates a user with the grant and prints their kubeconfig. */
export async function createUser(session: Session, name: string, grant: Grant): Promise<void> {
  const { api, out, signal } = session
  const { role, namespace } = grant
  if (!isUserName(name)) throw new Error(`"${name}" is not a valid user name: use letters, digits, and . _ @ + -`)
  const binding = permissionFor('create', chooseBindingType(namespace), { namespace })
  await requirePermissions(session, [...tokenPermissions('list', 'create'), ...bindingPermissions('list'), binding])
  const tokens = (await listUserTokens(session)).filter(({ user }) => user === name)
  if (tokens.some(isValid))
    throw new Error(
      `user ${name} already exists: replace their kubeconfig with flotilla user rotate ${name}, ` +
        `or, if they have lost their role, run flotilla user remove ${name} and repeat this`,
    )
  // An unfinished removal would also delete the new binding.
  if (tokens.length > 0) await waitForRevocation(session, tokens)
  await readObject(api, CLUSTER_ROLES, role, { signal }).catch((error) => {
    throw isApiError(error, 404) ? new Error(`there is no role ${role}: see kubectl get clusterroles`) : error
  })
  if (namespace !== undefined) await checkNamespace(session, namespace)
  const issue = await prepareIssuer(session)
  await bind(session, name, grant)
  await out.write(await issue(name, namespace))
  const scope = namespace === undefined ? '' : ` in the namespace ${namespace}`
  out.note(`a kubeconfig for ${name}, who has the role ${role}${scope}: keep it in a file that only ${name} can read`)
}

/** Rejects if the namespace does not exist. */
async function checkNamespace(session: Session, namespace: string): Promise<void> {
  const { api, out, signal } = session
  // An unset shell variable must not widen the grant.
  if (namespace === '')
    throw new Error('--namespace is empty: name a namespace, or omit the option for the whole fleet')
  await readObject(api, NAMESPACES, namespace, { signal }).catch((error) => {
    if (!isApiError(error, 404)) throw error
    throw new Error(`there is no namespace ${namespace}: create it with kubectl create namespace ${namespace}`)
  })
  if (!(await hasFeature(session, 'AccessRevocation')))
    out.note(
      `warning: the server is too old to check ${namespace}; without the label ${ENFORCE_LABEL}=baseline, its pods can become root on a machine`,
    )
}

function bindingPermissions(verb: string): Permission[] {
  return BINDING_TYPES.map((type) => permissionFor(verb, type))
}

function chooseBindingType(namespace: string | undefined): ResourceType<Binding> {
  return namespace === undefined ? CLUSTER_ROLE_BINDINGS : ROLE_BINDINGS
}

async function bind(session: Session, name: string, { role, namespace }: Grant): Promise<void> {
  const { api, signal } = session
  const binding = {
    metadata: { name: userBindingName(name), labels: { [USER_LABEL]: 'true' } },
    roleRef: { apiGroup: RBAC_GROUP, kind: 'ClusterRole', name: role },
    subjects: [{ apiGroup: RBAC_GROUP, kind: 'User', name }],
  }
  await unbind(session, name) // an interrupted create may have left a binding
  await createObject(api, chooseBindingType(namespace), binding, { namespace, signal })
}

async function unbind(session: Session, user: string): Promise<void> {
  const { api, signal } = session
  for (const { metadata } of bindingsOf(await listBindings(session), user)) {
    const { name, namespace } = metadata
    await deleteObject(api, chooseBindingType(namespace), name, { namespace, signal }).catch(ignoreApiError(404))
  }
}

/** Lists the bindings that `user create` wrote. */
async function listBindings({ api, signal }: Session): Promise<Binding[]> {
  const selection = { labelSelector: `${USER_LABEL}=true`, signal }
  const lists = await Promise.all(BINDING_TYPES.map((type) => listObjects(api, type, selection)))
  return lists.flatMap(({ items }) => items)
}

function bindingsOf(bindings: readonly Binding[], user: string): Binding[] {
  return bindings.filter(({ metadata }) => metadata.name === userBindingName(user))
}

export async function listUsers(session: Session, { output }: OutputOptions): Promise<void> {
  const { out } = session
  const tokens = (await listUserTokens(session)).filter(isValid)
  const bindings = await listBindings(session)
  const users = tokens.map(({ user, metadata }) => {
    const [binding] = bindingsOf(bindings, user)
    const role = binding?.roleRef.name ?? null
    return { name: user, role, namespace: binding?.metadata.namespace ?? null, createdAt: metadata.creationTimestamp }
  })
  if (output === 'json') return await out.json(users)
  if (users.length === 0) return out.note(NO_USERS)
  const hasNamespaces = users.some(({ namespace }) => namespace !== null)
  const rows = users.map(({ name, role, namespace, createdAt }) => ({
    cells: [name, role ?? '', createdAt, ...(hasNamespaces ? [namespace ?? '<all>'] : [])],
  }))
  const columns = ['name', 'role', 'since', ...(hasNamespaces ? ['namespace'] : [])].map((name) => ({ name }))
  await out.write(tablePrinter(columns, { paint: out.paint }).print(rows))
}

export async function removeUser(session: Session, name: string): Promise<void> {
  const serverUnbinds = await hasFeature(session, 'AccessRevocation')
  const toUnbind = serverUnbinds ? [] : ['list', 'delete'].flatMap(bindingPermissions)
  await requirePermissions(session, [...tokenPermissions('list', 'delete'), ...toUnbind])
  const tokens = (await listUserTokens(session)).filter(({ user }) => user === name)
  if (tokens.length === 0) throw new Error(`there is no user ${name}`)
  await revokeTokens(session, tokens)
  if (!serverUnbinds) await unbind(session, name)
  const revoked = serverUnbinds
    ? 'their kubeconfig, their bindings and the tokens that they requested are'
    : 'their kubeconfig is'
  await session.out.line(`user ${name} removed: ${revoked} revoked`)
}

/**
 * Replaces the kubeconfig of a user or, without a name, of all users. The new ones are delivered first, so that an
 * interruption locks nobody out.
 */
export async function rotateUsers(
  session: Session,
  name: string | undefined,
  outputDir: string | undefined,
): Promise<void> {
  const { out } = session
  await requirePermissions(session, [...tokenPermissions('list', 'create', 'delete'), ...bindingPermissions('list')])
  const tokens = (await listUserTokens(session)).filter(
    (token) => isValid(token) && (name === undefined || token.user === name),
  )
  if (tokens.length === 0 && name !== undefined) throw new Error(`there is no user ${name}`)
  if (tokens.length === 0) return out.note(NO_USERS)
  const users = [...new Set(tokens.map(({ user }) => user))].sort()
  const bindings = await listBindings(session)
  const issue = await prepareIssuer(session)
  const caller = (await readOwnIdentity(session)).username
  if (outputDir !== undefined) await mkdir(outputDir, { recursive: true, mode: 0o700 })
  for (const user of users) {
    const kubeconfig = await issue(user, bindingsOf(bindings, user)[0]?.metadata.namespace)
    if (outputDir === undefined) await out.write(kubeconfig)
    else await writeDurable(kubeconfigPath(outputDir, user), kubeconfig, 0o600)
  }
  // The caller's own token must work until the others are deleted.
  const ownLast = tokens.toSorted((a, b) => Number(a.user === caller) - Number(b.user === caller))
  await revokeTokens(session, ownLast)
  out.note(`replaced the kubeconfig of ${users.join(', ')}; their roles are unchanged`)
  if (outputDir !== undefined) out.note(`the new files are in ${resolve(outputDir)}`)
  if (outputDir !== undefined && users.includes(caller))
    out.note(`to continue as ${caller}, set KUBECONFIG to ${kubeconfigPath(outputDir, caller)}`)
}

function kubeconfigPath(directory: string, user: string): string {
  return resolve(directory, `${user}.kubeconfig`)
}
