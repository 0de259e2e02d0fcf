/** Schemas of the RBAC kinds. api-server/auth evaluates them. */
import { isDeepStrictEqual } from 'node:util'
import * as z from 'zod'
import type { ApiObject, Column, ObjectOf, Violation } from '../kind/kind.ts'
import { LabelSelector } from '../kind/metadata.ts'
import { recordAt, recordsAt } from '../kind/record.ts'
import { checkLabelSelector } from './label-rules.ts'
import { type Json, present, ruleTable } from './rules/table.ts'
import { defineBuiltIn, setDefaults } from './shared/built-in.ts'
import { AGE, CREATED_AT } from './shared/columns.ts'
import { atomic, atomicList } from './shared/lists.ts'
import { pathSegment } from './shared/names.ts'
import { required, unsupported } from './shared/violations.ts'

const GROUP = 'rbac.authorization.k8s.io'
const shared = { group: GROUP, version: 'v1', checkName: pathSegment } as const
const Texts = atomicList(z.string())

const PolicyRule = z.strictObject({
  verbs: Texts.describe('get, list, watch, create, update, patch, delete, deletecollection, or *.'),
  apiGroups: Texts.optional().describe('API groups; "" is the core group, * is all.'),
  resources: Texts.optional().describe('Plural resource names, such as pods or pods/log, or *.'),
  resourceNames: Texts.optional().describe('Restricts the rule to objects with these names. Defaults to all objects.'),
  nonResourceURLs: Texts.optional().describe('Non-resource paths, such as /healthz or /metrics/*.'),
})
export type PolicyRule = z.output<typeof PolicyRule>

const Subject = atomic(
  z.strictObject({
    kind: z.string().describe('User, Group or ServiceAccount.'),
    apiGroup: z.string().optional(),
    name: z.string(),
    namespace: z.string().optional().describe('Namespace of a ServiceAccount subject.'),
  }),
)
export type Subject = z.output<typeof Subject>

const RoleRef = atomic(z.strictObject({ apiGroup: z.string().default(GROUP), kind: z.string(), name: z.string() }))

export const Role = defineBuiltIn({
  ...shared,
  kind: 'Role',
  plural: 'roles',
  scope: 'Namespaced',
  description: 'A set of permissions in one namespace.',
  fields: () => ({ rules: atomicList(PolicyRule).default([]) }),
  columns: [CREATED_AT],
  check: (object) => checkRules(object, true),
})
export type Role = ObjectOf<typeof Role>

export const ClusterRole = defineBuiltIn({
  ...shared,
  kind: 'ClusterRole',
  plural: 'clusterroles',
  scope: 'Cluster',
  description: 'A set of permissions that can be granted cluster-wide or in the namespace of a RoleBinding.',
  fields: () => ({
    rules: atomicList(PolicyRule).default([]),
    aggregationRule: z
      .strictObject({ clusterRoleSelectors: atomicList(LabelSelector).optional() })
      .optional()
      .describe('Fills the rules from all ClusterRoles that match one of the selectors.'),
  }),
  columns: [CREATED_AT],
  check: (object) => checkRules(object, false),
  ratcheted: ruleTable({
    'aggregationRule.clusterRoleSelectors': present,
    'aggregationRule.clusterRoleSelectors[]': (path, selector) => checkLabelSelector(path, selector as Json),
  }),
})
export type ClusterRole = ObjectOf<typeof ClusterRole>

const bindingFields = { subjects: atomicList(Subject).optional(), roleRef: RoleRef }

export const RoleBinding = defineBuiltIn({
  ...shared,
  kind: 'RoleBinding',
  plural: 'rolebindings',
  scope: 'Namespaced',
  description: 'Grants a role to users, groups and service accounts in one namespace.',
  fields: () => bindingFields,
  columns: bindingColumns(),
  applyDefaults: completeBinding,
  check: (object, previous) => checkBinding(object, previous, ['ClusterRole', 'Role']),
})
export type RoleBinding = ObjectOf<typeof RoleBinding>

export const ClusterRoleBinding = defineBuiltIn({
  ...shared,
  kind: 'ClusterRoleBinding',
  plural: 'clusterrolebindings',
  scope: 'Cluster',
  description: 'Grants a ClusterRole to users, groups and service accounts cluster-wide.',
  fields: () => bindingFields,
  columns: bindingColumns(),
  applyDefaults: completeBinding,
  check: (object, previous) => checkBinding(object, previous, ['ClusterRole']),
})
export type ClusterRoleBinding = ObjectOf<typeof ClusterRoleBinding>

function bindingColumns(): Column[] {
  return [
    {
      name: 'Role',
      type: 'string',
      jsonPath: '.roleRef.name',
      description: 'Role that is granted.',
      cell: (object) => `${recordAt(object, 'roleRef')?.kind}/${recordAt(object, 'roleRef')?.name}`,
    },
    AGE,
    subjectsColumn('Users', 'User'),
    subjectsColumn('Groups', 'Group'),
    subjectsColumn('ServiceAccounts', 'ServiceAccount'),
  ]
}

function subjectsColumn(name: string, kind: string): Column {
  const cell = (object: ApiObject) => {
    const names = recordsAt(object, 'subjects')
      .filter((subject) => subject.kind === kind)
      .map((subject) => (kind === 'ServiceAccount' ? `${subject.namespace ?? ''}/${subject.name}` : subject.name))
    return names.length === 0 ? '' : names.join(', ')
  }
  return {
    name,
    type: 'string',
    jsonPath: '.subjects',
    description: 'Subjects that are granted the role.',
    priority: 1,
    cell,
  }
}

function completeBinding(object: ApiObject): void {
  for (const subject of recordsAt(object, 'subjects'))
    if (subject.kind !== 'ServiceAccount') setDefaults(subject, { apiGroup: GROUP })
}

/** A rule covers either resources or non-resource URLs, which are not namespaced. */
function checkRules(object: ApiObject, namespaced: boolean): Violation[] {
  return ((object.rules ?? []) as PolicyRule[]).flatMap((rule, at) => {
    const { verbs, apiGroups = [], resources = [], resourceNames = [], nonResourceURLs = [] } = rule
    const path = (field: string) => ['rules', at, field]
    const violations = verbs.length === 0 ? [required('rules', at, 'verbs')] : []
    const aboutPaths = nonResourceURLs.length > 0
    if (aboutPaths && namespaced)
      violations.push({ path: path('nonResourceURLs'), message: 'namespaced rules cannot apply to non-resource URLs' })
    if (aboutPaths && [...apiGroups, ...resources, ...resourceNames].length > 0)
      violations.push({
        path: path('nonResourceURLs'),
        message: 'rules cannot apply to both regular resources and non-resource URLs',
      })
    if (aboutPaths) return violations
    if (apiGroups.length === 0) violations.push(required('rules', at, 'apiGroups'))
    if (resources.length === 0) violations.push(required('rules', at, 'resources'))
    return violations
  })
}

const SUBJECT_KINDS = ['ServiceAccount', 'User', 'Group']

function checkBinding(object: ApiObject, previous: ApiObject | undefined, roleKinds: readonly string[]): Violation[] {
  const roleRef = recordAt(object, 'roleRef') ?? {}
  const violations: Violation[] = []
  if (roleRef.apiGroup !== GROUP) violations.push(unsupported(['roleRef', 'apiGroup'], [GROUP]))
  if (!roleKinds.includes(String(roleRef.kind))) violations.push(unsupported(['roleRef', 'kind'], roleKinds))
  if (!roleRef.name) violations.push(required('roleRef', 'name'))
  if (previous !== undefined && !isDeepStrictEqual(previous.roleRef, object.roleRef))
    violations.push({ path: ['roleRef'], message: 'cannot change roleRef' })
  // In a RoleBinding, a ServiceAccount defaults to the binding's namespace.
  const isLocal = object.kind === 'RoleBinding'
  return [...violations, ...recordsAt(object, 'subjects').flatMap((subject, at) => checkSubject(subject, at, isLocal))]
}

function checkSubject(subject: Record<string, unknown>, at: number, isLocal: boolean): Violation[] {
  const { kind, name, namespace, apiGroup } = subject
  const violations: Violation[] = []
  if (!name) violations.push(required('subjects', at, 'name'))
  if (!SUBJECT_KINDS.includes(String(kind)))
    return [...violations, unsupported(['subjects', at, 'kind'], SUBJECT_KINDS)]
  const group = kind === 'ServiceAccount' ? '' : GROUP
  if ((apiGroup ?? '') !== group) violations.push(unsupported(['subjects', at, 'apiGroup'], [group]))
  if (kind === 'ServiceAccount' && !namespace && !isLocal) violations.push(required('subjects', at, 'namespace'))
  return violations
}
