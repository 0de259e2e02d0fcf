/**
 * An in-memory index of RBAC bindings by subject, then namespace ('' for cluster-wide), then role. The cost of a
 * decision depends only on the caller's own bindings. The index is updated incrementally and never blocks.
 */

import type { Identity } from '../../../crds/access/identity.ts'
import {
  type BindingObject,
  type PolicyRule,
  type RoleObject,
  type RoleRef,
  type Subject,
  serviceAccountUser,
} from '../../../lib/domain/rbac/policy.ts'
import { trimEnd } from '../../../lib/encoding/trim.ts'
import type { Attributes } from '../authorize.ts'

/** A role that exists or that a binding references. Bindings can outlive their role. */
interface RoleEntry {
  readonly ref: RoleRef
  /** Empty for a ClusterRole. */
  readonly namespace: string
  exists: boolean
  rules: readonly CompiledRule[]
  bindings: number
}

interface BoundSubject {
  readonly kind: string
  readonly name: string
  /** The subject for messages, such as `ServiceAccount "robot/team"`. */
  readonly text: string
}

interface Binding {
  readonly namespace: string
  readonly name: string
  readonly slot: RoleEntry
  readonly subjects: readonly BoundSubject[]
}

type ByRole = Map<RoleEntry, Set<Binding>>
type BySubject = Map<string, Map<string, ByRole>>

/** The binding that allows a request. */
export interface Grant {
  /** `ClusterRoleBinding "admins"`, or `RoleBinding "dev/team"` in a namespace. */
  readonly binding: string
  readonly role: RoleRef
  /** `User "alice"`, `Group "devs"`, `ServiceAccount "robot/default"`. */
  readonly subject: string
}

export class Grants {
  readonly #roles = new Map<string, RoleEntry>()
  readonly #bindings = new Map<string, Binding>()
  readonly #users: BySubject = new Map()
  readonly #groups: BySubject = new Map()

  /** `namespace` is undefined for a ClusterRole. */
  setRole(namespace: string | undefined, { metadata, rules = [] }: RoleObject): void {
    const slot = this.#slot(refOf(namespace, metadata.name), namespace ?? '')
    slot.exists = true
    slot.rules = rules.map(compileRule)
  }

  removeRole(namespace: string | undefined, name: string): void {
    const slot = this.#roles.get(slotKey(refOf(namespace, name), namespace ?? ''))
    if (slot === undefined) return
    slot.exists = false
    slot.rules = []
    this.#dropUnused(slot)
  }

  /** `namespace` is undefined for a ClusterRoleBinding. Replaces the binding of that name. */
  setBinding(namespace = '', { metadata, roleRef, subjects = [] }: BindingObject): void {
    this.#unbind(namespace, metadata.name)
    const slot = this.#slot(roleRef, roleRef.kind === 'Role' ? namespace : '')
    slot.bindings++
    const bound = subjects.map((subject) => boundSubject(subject, namespace))
    const binding = { namespace, name: metadata.name, slot, subjects: bound }
    this.#bindings.set(bindingKey(namespace, metadata.name), binding)
    for (const { kind, name } of bound) {
      const byNamespace = getOrCreate(this.#subjects(kind), name, () => new Map<string, ByRole>())
      const byRole = getOrCreate(byNamespace, namespace, () => new Map<RoleEntry, Set<Binding>>())
      getOrCreate(byRole, slot, () => new Set<Binding>()).add(binding)
    }
  }

  removeBinding(namespace: string | undefined, name: string): void {
    this.#unbind(namespace ?? '', name)
  }

  /** The first grant that allows the request. */
  find(identity: Identity, attributes: Attributes): Grant | undefined {
    const query = buildRuleQuery(attributes)
    const allows = (slot: RoleEntry): boolean => {
      for (const rule of slot.rules) if (ruleAllows(rule, query)) return true
      return false
    }
    return this.#first(identity, '', allows) ?? this.#first(identity, requestNamespace(attributes), allows)
  }

  /** All rules granted to `identity` in `namespace`, or only the cluster-wide ones if it is undefined. */
  rulesFor(identity: Identity, namespace: string | undefined): PolicyRule[] {
    return this.#slotsOf(identity, namespace).flatMap((slot) => slot.rules.map(({ rule }) => rule))
  }

  /** The rules of the role that a binding in `namespace` references; undefined if the role does not exist. */
  rulesOf(namespace: string | undefined, ref: RoleRef): readonly PolicyRule[] | undefined {
    const slot = this.#roles.get(slotKey(ref, ref.kind === 'Role' ? (namespace ?? '') : ''))
    return slot?.exists ? slot.rules.map(({ rule }) => rule) : undefined
  }

  /** Roles that are bound to `identity` in `namespace` but do not exist. */
  missingRoles(identity: Identity, namespace: string | undefined): RoleRef[] {
    return this.#slotsOf(identity, namespace).flatMap(({ exists, ref }) => (exists ? [] : [ref]))
  }

  /** The namespaces with a RoleBinding for `identity`, sorted. */
  boundNamespaces({ user, groups }: Identity): string[] {
    const subjects = [this.#users.get(user), ...groups.map((group) => this.#groups.get(group))]
    const namespaces = new Set(subjects.flatMap((byNamespace) => [...(byNamespace?.keys() ?? [])]))
    return [...namespaces].filter((namespace) => namespace !== '').sort()
  }

  get size(): { readonly roles: number; readonly bindings: number } {
    return { roles: this.#roles.size, bindings: this.#bindings.size }
  }

  #first(identity: Identity, namespace: string | undefined, allows: (slot: RoleEntry) => boolean): Grant | undefined {
    if (namespace === undefined) return undefined
    const found = firstIn(this.#users.get(identity.user)?.get(namespace), identity, allows)
    if (found) return found
    for (const group of identity.groups) {
      const grant = firstIn(this.#groups.get(group)?.get(namespace), identity, allows)
      if (grant) return grant
    }
    return undefined
  }

  #slotsOf({ user, groups }: Identity, namespace: string | undefined): RoleEntry[] {
    const places = [this.#users.get(user), ...groups.map((group) => this.#groups.get(group))]
    const slots = [...(namespace ? ['', namespace] : [''])].flatMap((where) =>
      places.flatMap((place) => [...(place?.get(where)?.keys() ?? [])]),
    )
    return [...new Set(slots)]
  }

  #subjects(kind: string): BySubject {
    return kind === 'Group' ? this.#groups : this.#users
  }

  #slot(ref: RoleRef, namespace: string): RoleEntry {
    const create = (): RoleEntry => ({ ref, namespace, exists: false, rules: [], bindings: 0 })
    return getOrCreate(this.#roles, slotKey(ref, namespace), create)
  }

  #dropUnused(slot: RoleEntry): void {
    if (!slot.exists && slot.bindings === 0) this.#roles.delete(slotKey(slot.ref, slot.namespace))
  }

  #unbind(namespace: string, name: string): void {
    const key = bindingKey(namespace, name)
    const binding = this.#bindings.get(key)
    if (binding === undefined) return
    this.#bindings.delete(key)
    for (const subject of binding.subjects) this.#removeFromSubject(this.#subjects(subject.kind), subject.name, binding)
    binding.slot.bindings--
    this.#dropUnused(binding.slot)
  }

  #removeFromSubject(subjects: BySubject, name: string, { namespace, slot, ...rest }: Binding): void {
    const byNamespace = subjects.get(name)
    const byRole = byNamespace?.get(namespace)
    const bindings = byRole?.get(slot)
    for (const each of bindings ?? []) if (each.name === rest.name) bindings?.delete(each)
    if (bindings?.size === 0) byRole?.delete(slot)
    if (byRole?.size === 0) byNamespace?.delete(namespace)
    if (byNamespace?.size === 0) subjects.delete(name)
  }
}

/** Maps a ServiceAccount to its user name. Its namespace defaults to the binding's. */
function boundSubject({ kind, name, namespace: own }: Subject, namespace: string): BoundSubject {
  if (kind !== 'ServiceAccount') return { kind, name, text: `${kind} "${name}"` }
  const accountNamespace = own || namespace
  return {
    kind: 'User',
    name: serviceAccountUser(accountNamespace, name),
    text: `${kind} "${name}/${accountNamespace}"`,
  }
}

function firstIn(
  roles: ByRole | undefined,
  { user, groups }: Identity,
  allows: (slot: RoleEntry) => boolean,
): Grant | undefined {
  if (roles === undefined) return undefined
  const isRequester = ({ kind, name }: BoundSubject) => (kind === 'Group' ? groups.includes(name) : name === user)
  for (const [slot, bindings] of roles) {
    if (!allows(slot)) continue
    for (const { namespace, name, subjects } of bindings)
      return { binding: describe(namespace, name), role: slot.ref, subject: subjects.find(isRequester)?.text ?? '' }
  }
  return undefined
}

function describe(namespace: string, name: string): string {
  return namespace === '' ? `ClusterRoleBinding "${name}"` : `RoleBinding "${name}/${namespace}"`
}

function requestNamespace(attributes: Attributes): string | undefined {
  return attributes.path === undefined ? attributes.namespace || undefined : undefined
}

const refOf = (namespace: string | undefined, name: string): RoleRef => ({
  kind: namespace === undefined ? 'ClusterRole' : 'Role',
  name,
})

/** Unambiguous, because namespaces and names cannot contain a slash. */
const bindingKey = (namespace: string, name: string) => `${namespace}/${name}`
const slotKey = ({ kind, name }: RoleRef, namespace: string) => `${kind}/${namespace}/${name}`

function getOrCreate<K, V>(map: Map<K, V>, key: K, create: () => V): V {
  let value = map.get(key)
  if (value === undefined) {
    value = create()
    map.set(key, value)
  }
  return value
}

interface CompiledRule {
  readonly rule: PolicyRule
  readonly verbs: ReadonlySet<string>
  readonly anyVerb: boolean
  readonly groups: ReadonlySet<string>
  readonly anyGroup: boolean
  readonly resources: ReadonlySet<string>
  readonly anyResource: boolean
  /** Undefined matches any name, and requests without a name. */
  readonly names: ReadonlySet<string> | undefined
  readonly paths: ReadonlySet<string>
  /** Prefixes of the paths that end in `*`. */
  readonly pathPrefixes: readonly string[]
}

function compileRule(rule: PolicyRule): CompiledRule {
  const { verbs, apiGroups = [], resources = [], resourceNames = [], nonResourceURLs = [] } = rule
  return {
    rule,
    verbs: new Set(verbs),
    anyVerb: verbs.includes('*'),
    groups: new Set(apiGroups),
    anyGroup: apiGroups.includes('*'),
    resources: new Set(resources),
    anyResource: resources.includes('*'),
    names: resourceNames.length > 0 ? new Set(resourceNames) : undefined,
    paths: new Set(nonResourceURLs),
    pathPrefixes: nonResourceURLs.filter((path) => path.endsWith('*')).map((path) => trimEnd(path, '*')),
  }
}

/** The request's attributes, with the resource strings that rules can match precomputed. */
interface RuleQuery {
  readonly attributes: Attributes
  /** `pods/log`, or just the resource if there is no subresource. */
  readonly resource: string
  /** The wildcard form, such as `*`+`/log`. */
  readonly anyWithSubresource: string | undefined
}

function buildRuleQuery(attributes: Attributes): RuleQuery {
  if (attributes.path !== undefined) return { attributes, resource: '', anyWithSubresource: undefined }
  const { resource, subresource } = attributes
  return subresource
    ? { attributes, resource: `${resource}/${subresource}`, anyWithSubresource: `*/${subresource}` }
    : { attributes, resource, anyWithSubresource: undefined }
}

function ruleAllows(rule: CompiledRule, query: RuleQuery): boolean {
  const { attributes } = query
  if (!rule.anyVerb && !rule.verbs.has(attributes.verb)) return false
  if (attributes.path !== undefined) return pathAllowed(rule, attributes.path)
  return (
    resourceAllowed(rule, query) &&
    (rule.anyGroup || rule.groups.has(attributes.group)) &&
    (rule.names === undefined || rule.names.has(attributes.name ?? ''))
  )
}

function resourceAllowed(rule: CompiledRule, { resource, anyWithSubresource }: RuleQuery): boolean {
  return (
    rule.anyResource ||
    rule.resources.has(resource) ||
    (anyWithSubresource !== undefined && rule.resources.has(anyWithSubresource))
  )
}

function pathAllowed({ paths, pathPrefixes }: CompiledRule, requested: string): boolean {
  return paths.has(requested) || pathPrefixes.some((prefix) => requested.startsWith(prefix))
}
