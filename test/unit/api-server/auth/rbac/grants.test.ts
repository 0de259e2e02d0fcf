import * as fc from 'fast-check'
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import type { Attributes } from '../../../../../api-server/auth/authorize.ts'
import { Grants } from '../../../../../api-server/auth/rbac/grants.ts'
import type { Identity } from '../../../../../crds/access/identity.ts'
import type { PolicyRule, Subject } from '../../../../../lib/domain/rbac/policy.ts'
import { propertyRuns } from '../../../../support/inputs/input-counts.ts'
import { type World, worldAllows } from './brute-force.ts'

const test = suite('RBAC grants')
const alice: Identity = { user: 'alice', groups: ['devs', 'system:authenticated'] }

/** `verb resource[/subresource][.group] [name] [@namespace]`, or `verb /path`. */
function buildRequest(text: string): Attributes {
  const [verb = '', what = '', ...rest] = text.split(' ')
  if (what.startsWith('/')) return { verb, path: what }
  const [, resource = '', subresource, group = ''] = /^([a-z]+)(?:\/([a-z]+))?(?:\.(.+))?$/.exec(what) ?? []
  const namespace = rest.find((word) => word.startsWith('@'))?.slice(1)
  const name = rest.find((word) => !word.startsWith('@'))
  return { verb, group, resource, subresource, namespace, name }
}

const READ_PODS: PolicyRule = { verbs: ['get', 'list'], apiGroups: [''], resources: ['pods'] }

const RULES: readonly [rule: PolicyRule, allows: readonly string[], refuses: readonly string[]][] = [
  [
    READ_PODS,
    ['get pods p', 'list pods'],
    ['delete pods p', 'get pods/log p', 'get pods.metrics.k8s.io p', 'get secrets'],
  ],
  [{ verbs: ['*'], apiGroups: ['*'], resources: ['*'] }, ['delete pods/log p', 'create a.b.c'], ['get /metrics']],
  [
    { verbs: ['get'], apiGroups: ['*'], resources: ['*/scale'] },
    ['get units/scale.flotilla.dev u'],
    ['get units.flotilla.dev u'],
  ],
  [{ verbs: ['get'], apiGroups: [''], resources: ['pods/log'] }, ['get pods/log p'], ['get pods p', 'get pods/exec p']],
  [{ verbs: ['get'], apiGroups: [''], resources: ['pods/*'] }, [], ['get pods/log p', 'get pods p']],
  [{ ...READ_PODS, resourceNames: ['p'] }, ['get pods p', 'list pods p'], ['get pods q', 'list pods']],
  [
    { verbs: ['get'], nonResourceURLs: ['/logs/*', '/metrics'] },
    ['get /logs/x', 'get /metrics'],
    ['get /logs', 'post /metrics', 'get /metrics/a', 'get pods'],
  ],
  [{ verbs: ['get'], nonResourceURLs: ['*'] }, ['get /', 'get /anything'], ['put /', 'get pods']],
  [{ verbs: ['get'], apiGroups: [], resources: [] }, [], ['get pods', 'get /']],
]

for (const [rule, allows, refuses] of RULES) {
  const grants = new Grants()
  grants.setRole(undefined, { metadata: { name: 'r' }, rules: [rule] })
  bind(grants, undefined, [{ kind: 'User', name: 'alice' }])
  const title = JSON.stringify(rule)
  for (const text of allows) test(`${title} allows ${text}`, () => assert.ok(grants.find(alice, buildRequest(text))))
  for (const text of refuses)
    test(`${title} does not allow ${text}`, () => assert.is(grants.find(alice, buildRequest(text)), undefined))
}

function bind(
  grants: Grants,
  namespace: string | undefined,
  subjects: readonly Subject[],
  kind = 'ClusterRole',
  name = 'b',
) {
  grants.setBinding(namespace, { metadata: { name }, roleRef: { kind, name: 'r' }, subjects })
}

function podReader(subject: Subject, namespace?: string): Grants {
  const grants = new Grants()
  grants.setRole(undefined, { metadata: { name: 'r' }, rules: [READ_PODS] })
  bind(grants, namespace, [subject])
  return grants
}

test('a group binding applies to all members', () => {
  const grants = podReader({ kind: 'Group', name: 'devs' })
  assert.ok(grants.find(alice, buildRequest('get pods p @a')))
  assert.is(grants.find({ user: 'devs', groups: [] }, buildRequest('get pods p @a')), undefined)
})

test('a service account is bound under its user name, in the namespace of the binding unless it names one', () => {
  const user = { user: 'system:serviceaccount:a:robot', groups: [] }
  assert.ok(podReader({ kind: 'ServiceAccount', name: 'robot' }, 'a').find(user, buildRequest('get pods p @a')))
  assert.ok(
    podReader({ kind: 'ServiceAccount', name: 'robot', namespace: 'a' }, 'b').find(user, buildRequest('get pods p @b')),
  )
  assert.not.ok(
    podReader({ kind: 'ServiceAccount', name: 'robot', namespace: 'b' }).find(user, buildRequest('get pods p @a')),
  )
})

test('a RoleBinding grants a ClusterRole only in its own namespace, and no non-resource URLs', () => {
  const grants = podReader({ kind: 'User', name: 'alice' }, 'a')
  grants.setRole(undefined, {
    metadata: { name: 'r' },
    rules: [READ_PODS, { verbs: ['get'], nonResourceURLs: ['*'] }],
  })
  assert.ok(grants.find(alice, buildRequest('get pods p @a')))
  for (const text of ['get pods p @b', 'list pods', 'get /metrics'])
    assert.not.ok(grants.find(alice, buildRequest(text)), text)
})

test('a binding to a missing role grants nothing and is reported until the role exists', () => {
  const grants = new Grants()
  bind(grants, 'a', [{ kind: 'User', name: 'alice' }], 'Role')
  assert.equal(grants.missingRoles(alice, 'a'), [{ kind: 'Role', name: 'r' }])
  grants.setRole('b', { metadata: { name: 'r' }, rules: [READ_PODS] })
  assert.not.ok(grants.find(alice, buildRequest('get pods p @a')))
  grants.setRole('a', { metadata: { name: 'r' }, rules: [READ_PODS] })
  assert.ok(grants.find(alice, buildRequest('get pods p @a')))
  assert.equal(grants.missingRoles(alice, 'a'), [])
})

test('removing a role or binding revokes access and frees its index entries', () => {
  const grants = podReader({ kind: 'User', name: 'alice' })
  bind(grants, undefined, [{ kind: 'User', name: 'bob' }])
  assert.not.ok(grants.find(alice, buildRequest('get pods p')))
  grants.removeBinding(undefined, 'b')
  assert.not.ok(grants.find({ user: 'bob', groups: [] }, buildRequest('get pods p')))
  grants.removeRole(undefined, 'r')
  assert.equal(grants.size, { roles: 0, bindings: 0 })
})

test('an allow decision names its binding and role', () => {
  const grants = podReader({ kind: 'User', name: 'alice' }, 'a')
  assert.equal(grants.find(alice, buildRequest('get pods p @a')), {
    binding: 'RoleBinding "b/a"',
    role: { kind: 'ClusterRole', name: 'r' },
    subject: 'User "alice"',
  })
})

test('decisions match the reference implementation after any sequence of changes', () => {
  const property = fc.property(fc.array(changeOf(), { maxLength: 40 }), questions(), (changes, request) => {
    const grants = new Grants()
    const world: World = { roles: new Map(), bindings: new Map() }
    for (const change of changes) change(grants, world)
    for (const [identity, attributes] of request)
      assert.is(grants.find(identity, attributes) !== undefined, worldAllows(world, identity, attributes))
  })
  void fc.assert(property, propertyRuns(400))
})

const questions = () => fc.array(questionOf(), { minLength: 1, maxLength: 20 })
const NAMES = ['a', 'b'] as const
const some = (...values: string[]) => fc.subarray(values, { minLength: 1 })
const place = () => fc.constantFrom(undefined, ...NAMES)

function ruleOf(): fc.Arbitrary<PolicyRule> {
  const names = fc.oneof({ weight: 3, arbitrary: fc.constant([]) }, { weight: 1, arbitrary: some('x', 'y') })
  const resources = some('pods', 'pods/log', '*/log', 'secrets', '*')
  return fc.oneof(
    fc.record({ verbs: some('get', 'list', '*'), apiGroups: some('', 'g', '*'), resources, resourceNames: names }),
    fc.record({ verbs: some('get', '*'), nonResourceURLs: some('/a', '/a/*', '*') }),
  )
}

type Change = (grants: Grants, world: World) => void

function changeOf(): fc.Arbitrary<Change> {
  const role = fc.record({
    where: place(),
    name: fc.constantFrom(...NAMES),
    rules: fc.array(ruleOf(), { maxLength: 3 }),
    gone: fc.boolean(),
  })
  const subject = fc.record({
    kind: fc.constantFrom('User', 'Group', 'ServiceAccount'),
    name: fc.constantFrom(...NAMES),
    namespace: fc.constantFrom('', ...NAMES),
  })
  const binding = fc.record({
    where: place(),
    name: fc.constantFrom(...NAMES),
    roleRef: fc.record({ kind: fc.constantFrom('Role', 'ClusterRole'), name: fc.constantFrom(...NAMES) }),
    subjects: fc.array(subject, { maxLength: 3 }),
    gone: fc.boolean(),
  })
  return fc.oneof(
    role.map(
      ({ where, name, rules, gone }): Change =>
        (grants, { roles }) => {
          const key = `${where ?? ''}/${name}`
          const object = { metadata: { name }, rules }
          if (gone) roles.delete(key)
          else roles.set(key, object)
          if (gone) grants.removeRole(where, name)
          else grants.setRole(where, object)
        },
    ),
    binding.map(
      ({ where, name, roleRef, subjects, gone }): Change =>
        (grants, { bindings }) => {
          // Validation ensures that a cluster-wide binding names only a ClusterRole.
          const object = {
            metadata: { name },
            roleRef: where === undefined ? { ...roleRef, kind: 'ClusterRole' } : roleRef,
            subjects,
          }
          const key = `${where ?? ''}/${name}`
          if (gone) bindings.delete(key)
          else bindings.set(key, object)
          if (gone) grants.removeBinding(where, name)
          else grants.setBinding(where, object)
        },
    ),
  )
}

function questionOf(): fc.Arbitrary<[Identity, Attributes]> {
  const users = fc.constantFrom(...NAMES, 'system:serviceaccount:a:a', 'system:serviceaccount:b:a')
  const identity = fc.record({ user: users, groups: fc.subarray([...NAMES]) })
  const attributes = fc.oneof(
    fc.record({
      verb: fc.constantFrom('get', 'list', 'delete'),
      group: fc.constantFrom('', 'g', 'h'),
      resource: fc.constantFrom('pods', 'secrets'),
      subresource: fc.constantFrom(undefined, 'log', 'exec'),
      namespace: place(),
      name: fc.constantFrom(undefined, 'x', 'z'),
    }),
    fc.record({ verb: fc.constantFrom('get', 'post'), path: fc.constantFrom('/a', '/a/b', '/c') }),
  )
  return fc.tuple(identity, attributes)
}

test.run()
