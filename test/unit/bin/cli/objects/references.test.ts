import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { PODS } from '../../../../../lib/client/resources.ts'
import { refersTo } from '../../../../../lib/domain/operations/rollout/references.ts'
import { untestedReason } from '../../../../../lib/domain/operations/rollout/targets.ts'

const test = suite('references between objects')

const holder = (body: object, metadata: object = { namespace: 'shop' }, kind = 'Any') => ({
  apiVersion: 'v1',
  kind,
  metadata: { name: 'holder', ...metadata },
  ...body,
})
const target = (kind: string, namespace?: string) => ({
  type: { ...PODS, kind, namespaced: namespace !== undefined },
  namespace,
  name: 'a',
})

test('the usual forms of a reference are found', () => {
  const forms: [string, object][] = [
    ['Secret', { env: [{ valueFrom: { secretKeyRef: { name: 'a', key: 'k' } } }] }],
    ['Secret', { imagePullSecrets: [{ name: 'a' }] }],
    ['Secret', { tls: [{ secretName: 'a' }] }],
    ['Secret', { annotations: { 'nginx.ingress.kubernetes.io/auth-secret': 'a' } }],
    ['ConfigMap', { projected: { sources: [{ configMap: { name: 'a' } }] } }],
    ['PersistentVolumeClaim', { persistentVolumeClaim: { claimName: 'a' } }],
    ['Service', { backend: { service: { name: 'a' } } }],
    ['Service', { serviceName: 'a' }],
    ['Issuer', { issuerRef: { kind: 'Issuer', name: 'a' } }],
    ['ConfigMap', { ownerReferences: [{ kind: 'ConfigMap', name: 'a' }] }],
  ]
  for (const [kind, spec] of forms) {
    assert.ok(refersTo(holder({ spec }), target(kind, 'shop')), JSON.stringify(spec))
    assert.not(refersTo(holder({ spec }), target(kind, 'other')))
    assert.not(refersTo(holder({ spec }), target('Role', 'shop')))
  }
  assert.ok(refersTo(holder({ spec: { storageClassName: 'a' } }), target('StorageClass')))
  assert.ok(refersTo(holder({ service: { namespace: 'shop', name: 'a' } }, {}), target('Service', 'shop')))
  assert.ok(refersTo(holder({ secretKeyRef: { name: 'a' } }, {}, 'Unit'), target('Secret', 'default')))
})

test('data, labels and a coincidentally equal name are not treated as references', () => {
  const object = holder({ data: { secret: 'a' } }, { name: 'a', namespace: 'shop', labels: { secret: 'a' } }, 'Secret')
  assert.not(refersTo(object, target('Secret', 'shop')))
})

test('a new template is untested if the workload does not replace its pods', () => {
  const why = (spec: object, template = 'new') =>
    untestedReason({
      type: { ...PODS, group: 'apps', kind: 'StatefulSet' },
      namespace: 'shop',
      name: 'a',
      before: holder({ spec: { template: 'old' } }),
      after: holder({ spec: { replicas: 2, template, ...spec } }),
    })
  assert.is(why({ updateStrategy: { type: 'OnDelete' } }), 'its update strategy is OnDelete')
  assert.is(why({ updateStrategy: { type: 'OnDelete' } }, 'old'), undefined)
  assert.is(why({ updateStrategy: { rollingUpdate: { partition: 2 } } }), 'its partition excludes every pod')
  assert.is(why({ updateStrategy: { rollingUpdate: { partition: 1 } } }), undefined)
})

test.run()
