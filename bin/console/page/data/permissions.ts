/** Checks the user's permissions, so that forbidden actions are hidden. Rules are fetched once per namespace. */
import { signal } from '@preact/signals'
import { call } from './api.ts'

interface Rule {
  readonly verbs?: readonly string[]
  readonly apiGroups?: readonly string[]
  readonly resources?: readonly string[]
  readonly resourceNames?: readonly string[]
}

interface Review {
  readonly status?: { readonly resourceRules?: readonly Rule[] }
}

const known = signal<ReadonlyMap<string, readonly Rule[]>>(new Map())
const requested = new Set<string>()

/** No namespace can have this name, so only the cluster-wide rules apply in it. */
const CLUSTER_SCOPE_NAMESPACE = '(cluster)'

export interface Permission {
  readonly verb: string
  /** `''` is the core group. */
  readonly group: string
  /** `units`, `machines/exec` */
  readonly resource: string
  readonly namespace?: string | undefined
  readonly name?: string | undefined
}

/** Returns false while the rules are loading. */
export function isPermitted({ verb, group, resource, namespace = CLUSTER_SCOPE_NAMESPACE, name }: Permission): boolean {
  const rules = known.value.get(namespace)
  if (rules === undefined) void loadRules(namespace)
  return (rules ?? []).some(
    ({ verbs, apiGroups, resources, resourceNames = [] }) =>
      has(verbs, verb) &&
      has(apiGroups, group) &&
      (has(resources, resource) || has(resources, `*/${resource.split('/')[1] ?? ''}`)) &&
      (resourceNames.length === 0 || (name !== undefined && resourceNames.includes(name))),
  )
}

/** The opposite of `isPermitted`, except that it also returns false while the rules are loading. */
export function isForbidden(permission: Permission): boolean {
  return !isPermitted(permission) && known.value.has(permission.namespace ?? CLUSTER_SCOPE_NAMESPACE)
}

function has(allowed: readonly string[] | undefined, one: string): boolean {
  return allowed?.some((each) => each === '*' || each === one) ?? false
}

async function loadRules(namespace: string): Promise<void> {
  if (requested.has(namespace)) return
  requested.add(namespace)
  try {
    const body = { apiVersion: 'authorization.k8s.io/v1', kind: 'SelfSubjectRulesReview', spec: { namespace } }
    const { value } = await call<Review>('POST', '/apis/authorization.k8s.io/v1/selfsubjectrulesreviews', { body })
    known.value = new Map(known.value).set(namespace, value.status?.resourceRules ?? [])
  } catch {
    requested.delete(namespace) // the next render retries
  }
}
