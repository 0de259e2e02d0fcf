/** Checks permissions in advance, so that a command with several writes is not refused halfway. */
import { limiter } from '../../../async/limiter.ts'
import { isApiError } from '../../../client/api-error.ts'
import type { ResourceType } from '../../../client/resources.ts'
import { findSmallestRole } from '../../rbac/built-in-roles.ts'
import type { PolicyRule } from '../../rbac/policy.ts'
import { callRoute, type Route } from './objects.ts'
import type { ApiSession } from './session.ts'

export interface ResourcePermission {
  readonly verb: string
  /** Defaults to the core group. */
  readonly group?: string | undefined
  /** The plural name, such as `pods`. */
  readonly resource: string
  readonly subresource?: string | undefined
  /** Omitted for cluster-scoped kinds, and for all namespaces. */
  readonly namespace?: string | undefined
  readonly name?: string | undefined
}

export interface PathPermission {
  /** The HTTP method in lower case. */
  readonly verb: string
  readonly path: string
}

export type Permission = ResourcePermission | PathPermission

interface UserInfo {
  readonly username: string
  readonly groups?: readonly string[]
}

type Client = Pick<ApiSession, 'api' | 'signal'>

const CONCURRENCY = 16
const ACCESS_REVIEW: Route<{ readonly status?: { readonly allowed?: boolean } }, object> = {
  method: 'POST',
  path: '/apis/authorization.k8s.io/v1/selfsubjectaccessreviews',
}
const IDENTITY_REVIEW: Route<{ readonly status: { readonly userInfo: UserInfo } }, object> = {
  method: 'POST',
  path: '/apis/authentication.k8s.io/v1/selfsubjectreviews',
}

export function permissionFor(
  verb: string,
  { group, plural }: ResourceType,
  { namespace, name }: Pick<ResourcePermission, 'namespace' | 'name'> = {},
): ResourcePermission {
  return { verb, group, resource: plural, namespace, name }
}

/** Rejects with one error that names each missing permission, and the smallest built-in role that has it. */
export async function requirePermissions(
  client: Client,
  permissions: readonly Permission[],
  alternative?: string,
): Promise<void> {
  const limit = limiter(CONCURRENCY)
  const allowed = await Promise.all(permissions.map((each) => limit(() => hasPermission(client, each))))
  const missing = permissions.filter((_, index) => !allowed[index])
  if (missing.length === 0) return
  const lines = new Set(missing.map((each) => `  ${describePermission(each)} (${describeGrant(each)})`))
  if (alternative) lines.add(alternative)
  throw new Error(['Forbidden: you lack these permissions:', ...lines].join('\n'))
}

/** Also true if the user may not create access reviews. The server still authorizes the request itself. */
export async function hasPermission({ api, signal }: Client, permission: Permission): Promise<boolean> {
  const spec = 'path' in permission ? { nonResourceAttributes: permission } : { resourceAttributes: permission }
  const body = { apiVersion: 'authorization.k8s.io/v1', kind: 'SelfSubjectAccessReview', spec }
  try {
    const { status } = await callRoute(api, ACCESS_REVIEW, { body, signal })
    return status?.allowed === true
  } catch (error) {
    if (isApiError(error, 403, 404)) return true
    throw error
  }
}

export async function readOwnIdentity({ api, signal }: Client): Promise<UserInfo> {
  const body = { apiVersion: 'authentication.k8s.io/v1', kind: 'SelfSubjectReview' }
  const { status } = await callRoute(api, IDENTITY_REVIEW, { body, signal })
  return status.userInfo
}

function describePermission(permission: Permission): string {
  if ('path' in permission) return `${permission.verb} the path ${permission.path}`
  const { verb, name, namespace } = permission
  const object = name ? ` "${name}"` : ''
  const scope = namespace ? ` in the namespace ${namespace}` : ''
  return `${verb} ${qualifiedResource(permission)}${object}${scope}`
}

function describeGrant(permission: Permission): string {
  const isNamespaced = 'resource' in permission && Boolean(permission.namespace)
  return `granted by the ${isNamespaced ? 'role' : 'fleet-wide role'} ${findSmallestRole(toRule(permission))}`
}

function toRule(permission: Permission): PolicyRule {
  const verbs = [permission.verb]
  if ('path' in permission) return { verbs, nonResourceURLs: [permission.path] }
  return { verbs, apiGroups: [permission.group ?? ''], resources: [qualifiedResource(permission)] }
}

function qualifiedResource({ resource, subresource }: ResourcePermission): string {
  return subresource ? `${resource}/${subresource}` : resource
}
