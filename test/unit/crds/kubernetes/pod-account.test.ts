/** ServiceAccount admission of new Pods. */
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import type { ApiObject } from '../../../../crds/kind/kind.ts'
import { admitServiceAccount, preserveServiceAccount } from '../../../../crds/kubernetes/pod/account.ts'

const test = suite('Pod: ServiceAccount admission')

type Json = Record<string, unknown>

const DIRECTORY = '/var/run/secrets/kubernetes.io/serviceaccount'
const token = { name: 'kube-api-access-abcde', readOnly: true, mountPath: DIRECTORY }
const pod = (spec: Json = {}) =>
  ({
    metadata: { name: 'p', namespace: 'apps', uid: 'abcdefgh' },
    spec: { containers: [{ name: 'c' }], ...spec },
  }) as unknown as ApiObject
const accounts = (found: Json | undefined) => ({
  find: (_kind: unknown, name: string) =>
    (name === 'robot' || name === 'default' ? found : undefined) as ApiObject | undefined,
})

function joined(spec: Json, account: Json = {}): Json {
  const object = pod(spec)
  assert.is(admitServiceAccount(object, accounts(account)), undefined)
  return object.spec as Json
}

test('a pod gets the default ServiceAccount and a token in each container', () => {
  const spec = joined({ initContainers: [{ name: 'i' }] })
  assert.equal([spec.serviceAccountName, spec.serviceAccount], ['default', 'default'])
  assert.equal(spec.containers, [{ name: 'c', volumeMounts: [token] }])
  assert.equal(spec.initContainers, [{ name: 'i', volumeMounts: [token] }])
  const [volume] = spec.volumes as { name: string; projected: { sources: object[] } }[]
  assert.equal([volume?.name, volume?.projected.sources.length], [token.name, 3])
})

const WITHOUT: readonly [what: string, spec: Json, account: Json][] = [
  ['the pod disables it', { automountServiceAccountToken: false }, { automountServiceAccountToken: true }],
  ['the account disables it', {}, { automountServiceAccountToken: false }],
  [
    'another volume uses its mount path',
    { containers: [{ name: 'c', volumeMounts: [{ name: 'v', mountPath: DIRECTORY }] }] },
    {},
  ],
]
for (const [what, spec, account] of WITHOUT)
  test(`there is no token where ${what}`, () => assert.is(joined(spec, account).volumes, undefined))

test("the account's pull secrets apply if the pod has none", () => {
  const account = { imagePullSecrets: [{ name: 'corp' }] }
  assert.equal(joined({}, account).imagePullSecrets, [{ name: 'corp' }])
  assert.equal(joined({ imagePullSecrets: [{ name: 'own' }] }, account).imagePullSecrets, [{ name: 'own' }])
})

test('a missing account is rejected, except for the default account', () => {
  const why = 'error looking up service account apps/nobody: serviceaccount "nobody" not found'
  assert.is(admitServiceAccount(pod({ serviceAccountName: 'nobody' }), accounts(undefined)), why)
  assert.is(admitServiceAccount(pod(), accounts(undefined)), undefined)
})

test('replacing a pod with its original manifest keeps the admitted fields', () => {
  const before = joined({}, { imagePullSecrets: [{ name: 'corp' }] })
  const next: Json = { containers: [{ name: 'c' }] }
  preserveServiceAccount(next, before)
  assert.equal(next, before)
  preserveServiceAccount(next, before)
  assert.equal(next, before)
})

test.run()
