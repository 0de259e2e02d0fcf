import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import type { Attributes } from '../../../../../api-server/auth/authorize.ts'
import { Grants } from '../../../../../api-server/auth/rbac/grants.ts'
import {
  AUTO_UPDATE,
  BUILT_IN_BINDINGS,
  BUILT_IN_ROLES,
  updatedBinding,
  updatedRole,
} from '../../../../../lib/domain/rbac/built-in-roles.ts'
import {
  aggregatedRules,
  type BindingObject,
  missingRules,
  type PolicyRule,
  type RoleObject,
} from '../../../../../lib/domain/rbac/policy.ts'

const test = suite('built-in roles')

/** The roles as they are once every aggregation has settled. */
function settled(): ReadonlyMap<string, RoleObject> {
  const roles = new Map(BUILT_IN_ROLES.map((role) => [role.metadata.name, role]))
  for (let pass = 0; pass < 3; pass++)
    for (const role of [...roles.values()])
      if (role.aggregationRule) roles.set(role.metadata.name, { ...role, rules: aggregatedRules(role, roles.values()) })
  return roles
}

const roles = settled()
const rulesOf = (name: string): readonly PolicyRule[] => roles.get(name)?.rules ?? []

function may(role: string, text: string): boolean {
  const [verb = '', what = ''] = text.split(' ')
  const [, resource = '', subresource, group = ''] = /^([a-z]+)(?:\/([a-z]+))?(?:\.(.+))?$/.exec(what) ?? []
  const attributes: Attributes = { verb, group, resource, subresource, namespace: 'n', name: 'x' }
  const grants = new Grants()
  grants.setRole(undefined, { metadata: { name: role }, rules: rulesOf(role) })
  grants.setBinding(undefined, {
    metadata: { name: 'b' },
    roleRef: { kind: 'ClusterRole', name: role },
    subjects: [{ kind: 'User', name: 'u' }],
  })
  return grants.find({ user: 'u', groups: [] }, attributes) !== undefined
}

const READS = [
  'get pods',
  'list configmaps',
  'watch units.flotilla.dev',
  'get units/log.flotilla.dev',
  'list machines.flotilla.dev',
  'list datacopies.flotilla.dev',
]
const EDITS = [
  'create pods',
  'delete units.flotilla.dev',
  'get secrets',
  'create units/exec.flotilla.dev',
  'patch units/scale.flotilla.dev',
  'patch datacopies.flotilla.dev',
]
const ADMINS = [
  'create roles.rbac.authorization.k8s.io',
  'update machines.flotilla.dev',
  'create updatepolicies.flotilla.dev',
  'create dnsnames.flotilla.dev',
  'create notificationreceivers.flotilla.dev',
  'patch notificationreceivers/status.flotilla.dev',
]
const NOBODYS = [
  'update units/status.flotilla.dev',
  'create datacopies.flotilla.dev',
  'delete datacopies.flotilla.dev',
  'patch datacopies/status.flotilla.dev',
  'create clusterroles.rbac.authorization.k8s.io',
  'delete namespaces',
]

for (const [role, allowed, refused] of [
  ['view', READS, [...EDITS, ...ADMINS, ...NOBODYS]],
  ['edit', [...READS, ...EDITS], [...ADMINS, ...NOBODYS]],
  ['admin', [...READS, ...EDITS, ...ADMINS], NOBODYS],
  ['cluster-admin', [...READS, ...EDITS, ...ADMINS, ...NOBODYS], []],
] as const)
  test(`${role} grants exactly its expected permissions`, () => {
    for (const text of allowed) assert.ok(may(role, text), text)
    for (const text of refused) assert.not.ok(may(role, text), text)
  })

test('each built-in role includes the permissions of the next lower one', () => {
  assert.equal(missingRules(rulesOf('edit'), rulesOf('view')), [])
  assert.equal(missingRules(rulesOf('admin'), rulesOf('edit')), [])
})

test('a labeled ClusterRole aggregates into the roles that select it', () => {
  const mine: RoleObject = {
    metadata: { name: 'mine', labels: { 'rbac.authorization.k8s.io/aggregate-to-view': 'true' } },
    rules: [{ verbs: ['get'], apiGroups: ['example.org'], resources: ['things'] }],
  }
  const view = roles.get('view')
  assert.ok(view)
  assert.equal(
    aggregatedRules(view, [...roles.values(), mine]).filter(({ apiGroups }) => apiGroups?.includes('example.org')),
    mine.rules,
  )
})

test('startup adds missing rules and keeps user additions', () => {
  const [wanted] = BUILT_IN_ROLES.filter(({ metadata }) => metadata.name === 'system:aggregate-to-edit')
  assert.ok(wanted?.rules)
  const own: PolicyRule = { verbs: ['get'], apiGroups: ['mine'], resources: ['things'] }
  const existing: RoleObject = { ...wanted, rules: [own, ...wanted.rules.slice(1)] }
  const updated = updatedRole(existing, wanted)
  assert.equal(missingRules(updated?.rules ?? [], [...wanted.rules, own]), [])
  assert.is(updated && updatedRole(updated, wanted), undefined)
})

test('startup does not modify a role with autoupdate disabled', () => {
  const [wanted] = BUILT_IN_ROLES
  assert.ok(wanted)
  const metadata = { ...wanted.metadata, annotations: { [AUTO_UPDATE]: 'false' } }
  assert.is(updatedRole({ ...wanted, metadata, rules: [] }, wanted), undefined)
})

test('startup restores the subjects of a binding and keeps others', () => {
  const [wanted] = BUILT_IN_BINDINGS
  assert.ok(wanted)
  const existing: BindingObject = { ...wanted, subjects: [{ kind: 'User', name: 'bob' }] }
  assert.equal(updatedBinding(existing, wanted)?.subjects, [{ kind: 'User', name: 'bob' }, ...(wanted.subjects ?? [])])
  assert.is(updatedBinding({ ...existing, roleRef: { kind: 'ClusterRole', name: 'other' } }, wanted), undefined)
})

test.run()
