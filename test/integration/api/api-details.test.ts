import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import type { Kind } from '../../../crds/kind/kind.ts'
import { Pod } from '../../../crds/kubernetes/index.ts'
import { addApiDetailTests, LABEL_KEYS } from '../../suites/api-details.ts'
import { startTestServer, type TestServer } from '../../support/api/api-server.ts'
import { editStored } from '../admission/support.ts'

const test = suite('details of the Kubernetes API')

let api: TestServer
test.before(async () => {
  api = await startTestServer()
})
test.after(async () => api[Symbol.asyncDispose]())

addApiDetailTests(test, () => api)

test('a pod with matchLabelKeys can be applied again, also if an earlier release stored it', async () => {
  const path = '/api/v1/namespaces/default/pods/again'
  const spec = { ...LABEL_KEYS.spec, serviceAccountName: 'default' }
  const apply = async (version: string) => {
    const body = { apiVersion: 'v1', kind: 'Pod', metadata: { name: 'again', labels: { version } }, spec }
    const applied = await api.request('PATCH', `${path}?fieldManager=test`, {
      body,
      type: 'application/apply-patch+yaml',
    })
    assert.ok(applied.code < 300, applied.text)
    return applied.body.spec.topologySpreadConstraints[0].labelSelector.matchExpressions?.[0].values
  }
  assert.equal([await apply('1'), await apply('1'), await apply('2')], [['1'], ['1'], ['1']])
  await editStored(api, Pod as Kind, path.replace('/pods', ''), ({ spec: stored }) => {
    stored.affinity = spec.affinity
    stored.topologySpreadConstraints = spec.topologySpreadConstraints
  })
  assert.is(await apply('2'), undefined)
})

test.run()
