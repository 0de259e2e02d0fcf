/** Access and token reviews return the same results as kube-apiserver. */
import type { IncomingMessage } from 'node:http'
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { createAuthorizer } from '../../../../../api-server/auth/rbac/authorizer.ts'
import { Grants } from '../../../../../api-server/auth/rbac/grants.ts'
import type { Access } from '../../../../../api-server/http/filters/access.ts'
import type { TokenCredential } from '../../../../../api-server/http/filters/token-authenticator.ts'
import { planReview } from '../../../../../api-server/http/routes/reviews.ts'
import { unauthorized } from '../../../../../api-server/registry/errors.ts'
import type { Identity } from '../../../../../crds/access/identity.ts'
import { failure } from '../../../../suites/store-backend.ts'

const test = suite('reviews')

const READ = ['get', 'list', 'watch']
const CONFIG_MAPS = { verbs: READ, apiGroups: [''], resources: ['configmaps'] }

/**
 * ann can read ConfigMaps in `team`, and one named ConfigMap in all namespaces. She and the keepers can read logs. dan
 * is bound to a missing role in `team`.
 */
function grants(): Grants {
  const given = new Grants()
  given.setRole('team', { metadata: { name: 'reads' }, rules: [CONFIG_MAPS] })
  given.setRole(undefined, { metadata: { name: 'one' }, rules: [{ ...CONFIG_MAPS, resourceNames: ['one'] }] })
  given.setRole(undefined, { metadata: { name: 'logs' }, rules: [{ verbs: ['get'], nonResourceURLs: ['/logs/*'] }] })
  const to = (name: string) => [{ kind: 'User', name }]
  given.setBinding('team', { metadata: { name: 'a' }, roleRef: { kind: 'Role', name: 'reads' }, subjects: to('ann') })
  given.setBinding('team', { metadata: { name: 'b' }, roleRef: { kind: 'Role', name: 'none' }, subjects: to('dan') })
  const keepers = { kind: 'Group', name: 'keepers' }
  for (const [name, subjects] of [['one', to('ann')] as const, ['logs', [...to('ann'), keepers]] as const])
    given.setBinding(undefined, { metadata: { name }, roleRef: { kind: 'ClusterRole', name }, subjects })
  return given
}

const authorizer = createAuthorizer(grants(), { allows: () => false, isUsedByUnit: () => false })

interface TestResponse {
  readonly kind: string
  readonly metadata: object
  readonly spec?: object
  readonly status: Record<string, unknown>
}

async function authenticateToken(token: string): Promise<TokenCredential> {
  const identity = { user: 'system:bootstrap:abcdef', groups: ['system:bootstrappers'] }
  if (token === 'good') return { identity, expiresAtMs: Number.POSITIVE_INFINITY }
  throw unauthorized('Unauthorized: not known')
}

/** Returns the result of a review of `kind` that `user` requests. */
async function review(kind: string, spec: object, user = 'ann'): Promise<TestResponse> {
  const identity: Identity = { user, groups: ['system:authenticated'] }
  const access = { authorizer, authorizeVirtual: () => ({ identity }), authenticateToken } as unknown as Access
  const headers = { 'content-type': 'application/json' }
  const request = { method: 'POST', headers } as IncomingMessage
  const group = kind === 'TokenReview' ? 'authentication.k8s.io' : 'authorization.k8s.io'
  const respond = planReview(access, `/apis/${group}/v1/${kind.toLowerCase()}s`, request)
  const body = Buffer.from(JSON.stringify({ kind, apiVersion: `${group}/v1`, spec }))
  return JSON.parse(JSON.stringify(await respond?.(body))) as TestResponse
}

const configMaps = (rest: object) => ({ resourceAttributes: { resource: 'configmaps', verb: 'get', ...rest } })

const QUESTIONS: Readonly<Record<string, readonly [spec: object, allowed: boolean]>> = {
  'in the namespace of the binding': [configMaps({ namespace: 'team' }), true],
  'in another namespace': [configMaps({ namespace: 'other' }), false],
  'in all namespaces': [configMaps({}), false],
  'a verb that the role lacks': [configMaps({ namespace: 'team', verb: 'delete' }), false],
  'any verb': [configMaps({ namespace: 'team', verb: '*' }), false],
  'a subresource that the role lacks': [configMaps({ namespace: 'team', subresource: 'status' }), false],
  'another group': [configMaps({ namespace: 'team', group: 'apps' }), false],
  'the one object that a rule names': [configMaps({ namespace: 'other', name: 'one' }), true],
  'another object than the one named': [configMaps({ namespace: 'other', name: 'two' }), false],
  'a path below the one given': [{ nonResourceAttributes: { path: '/logs/today', verb: 'get' } }, true],
  'an unrelated path': [{ nonResourceAttributes: { path: '/metrics', verb: 'get' } }, false],
}

for (const [what, [spec, allowed]] of Object.entries(QUESTIONS))
  test(`${what}: ${allowed ? 'allowed' : 'denied'} for any reviewer`, async () => {
    const own = await review('SelfSubjectAccessReview', spec)
    assert.is(own.status.allowed, allowed)
    assert.equal([own.kind, own.spec], ['SelfSubjectAccessReview', spec])
    const { status } = await review('SubjectAccessReview', { ...spec, user: 'ann' }, 'admin')
    assert.equal(status, own.status)
  })

test('a denial has no reason unless a bound role is missing', async () => {
  const elsewhere = await review('SelfSubjectAccessReview', configMaps({ namespace: 'other' }), 'dan')
  assert.equal(elsewhere.status, { allowed: false })
  const { status } = await review('SelfSubjectAccessReview', configMaps({ namespace: 'team' }), 'dan')
  assert.equal(status, { allowed: false, reason: 'RBAC: role.rbac.authorization.k8s.io "none" not found' })
})

test('groups are used as given, without additions', async () => {
  const spec = configMaps({ namespace: 'team' })
  const masters = await review('SubjectAccessReview', { ...spec, groups: ['system:masters'] })
  assert.is(masters.status.allowed, true)
  const logs = { nonResourceAttributes: { path: '/logs/today', verb: 'get' } }
  const allowed = async (groups: string[]) =>
    (await review('SubjectAccessReview', { ...logs, user: 'eve', groups })).status.allowed
  assert.equal([await allowed([]), await allowed(['keepers'])], [false, true])
})

test('a rules review includes namespaced and cluster-wide rules', async () => {
  const { status } = await review('SelfSubjectRulesReview', { namespace: 'team' })
  const rules = status.resourceRules as { resources: string[] }[]
  const aboutConfigMaps = rules.filter(({ resources }) => resources.includes('configmaps'))
  assert.equal(aboutConfigMaps, [{ ...CONFIG_MAPS, resourceNames: ['one'] }, CONFIG_MAPS])
  const paths = status.nonResourceRules as { nonResourceURLs: string[] }[]
  assert.ok(paths.some(({ nonResourceURLs }) => nonResourceURLs.includes('/logs/*')))
  assert.equal([status.incomplete, status.evaluationError], [false, undefined])
})

test('a rules review reports when it is incomplete', async () => {
  const { status } = await review('SelfSubjectRulesReview', { namespace: 'team' }, 'dan')
  assert.equal([status.incomplete, status.evaluationError], [false, 'role.rbac.authorization.k8s.io "none" not found'])
})

test('a token review returns the user or the reason for the rejection', async () => {
  const { status } = await review('TokenReview', { token: 'good' })
  const user = { username: 'system:bootstrap:abcdef', groups: ['system:bootstrappers'] }
  assert.equal(status, { authenticated: true, user })
  const refused = await review('TokenReview', { token: 'bad' })
  assert.equal([refused.status.authenticated, refused.status.user], [false, {}])
  assert.match(String(refused.status.error), 'not known')
  assert.match(String(await failure(review('TokenReview', {}))), 'token is required')
})

test.run()
