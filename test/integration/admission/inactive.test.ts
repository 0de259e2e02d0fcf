import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { startTestServer } from '../../support/api/api-server.ts'
import { type Json, MERGE, NAMESPACES } from '../../support/api/raw-api.ts'
import { flotilla } from '../../support/processes/product.ts'
import { tempDir } from '../../support/temp-dir.ts'
import { podBody, warningsOf } from './support.ts'
import { REGISTRATION, ruleFor, webhookOf } from './webhook-server.ts'

const test = suite('policies that an earlier release only stored')
const INACTIVE = 'flotilla.dev/inactive'
const DEFAULT = `${NAMESPACES}/default`
const webhooks = [webhookOf('down', { service: { namespace: 'default', name: 'missing' } }, ruleFor('pods'))]

/** Each of these rejects every pod. */
const BLOCKERS: Readonly<Record<string, Json>> = {
  [`${REGISTRATION}/mutatingwebhookconfigurations`]: { webhooks },
  [`${REGISTRATION}/validatingwebhookconfigurations`]: { webhooks },
  [`${REGISTRATION}/validatingadmissionpolicies`]: {
    spec: { matchConstraints: { resourceRules: [ruleFor('pods')] }, validations: [{ expression: 'false' }] },
  },
  [`${DEFAULT}/resourcequotas`]: { spec: { hard: { pods: '0' } } },
  [`${DEFAULT}/limitranges`]: { spec: { limits: [{ type: 'Pod', min: { cpu: '1' } }] } },
}
const OTHERS: Readonly<Record<string, Json>> = {
  [`${REGISTRATION}/validatingadmissionpolicybindings`]: { spec: { policyName: 'old', validationActions: ['Deny'] } },
  '/apis/autoscaling/v2/namespaces/default/horizontalpodautoscalers': {
    spec: { maxReplicas: 2, scaleTargetRef: { apiVersion: 'apps/v1', kind: 'Deployment', name: 'web' } },
  },
  '/apis/apiregistration.k8s.io/v1/apiservices': {
    metadata: { name: 'v1.example.com' },
    spec: {
      group: 'example.com',
      version: 'v1',
      groupPriorityMinimum: 1,
      versionPriority: 1,
      service: { namespace: 'default', name: 'missing' },
    },
  },
}

test('inactive admission objects are marked once, listed by status, and enforced once unmarked', async () => {
  const dataDir = tempDir()
  {
    await using earlier = await startTestServer({ store: 'embedded', dataDir })
    for (const [path, body] of Object.entries({ ...BLOCKERS, ...OTHERS })) {
      const { code, text } = await earlier.request('POST', path, { body: { metadata: { name: 'old' }, ...body } })
      assert.is(code, 201, text)
    }
    // Neither the store nor a backup of an earlier release has this key.
    await earlier.registry.store.txn({
      compare: [],
      operations: [{ do: 'delete', key: '/once/stored-only-kinds-inactive' }],
    })
  }
  {
    await using api = await startTestServer({ store: 'embedded', dataDir })
    const tryPod = async () => (await api.request('POST', `${DEFAULT}/pods?dryRun=All`, { body: podBody('p') })).code
    const mark = (path: string, value: string | null) =>
      api.request('PATCH', `${path}/old`, { type: MERGE, body: { metadata: { annotations: { [INACTIVE]: value } } } })
    assert.is(await tryPod(), 201)
    const { stdout } = await flotilla(['status'], { kubeconfig: api.kubeconfigPath })
    assert.is(stdout.match(/kubectl annotate /g)?.length, 7, stdout)
    assert.match(stdout, `kubectl annotate -n default resourcequota/old ${INACTIVE}-`)
    for (const path of Object.keys(BLOCKERS)) {
      await mark(path, null)
      assert.is.not(await tryPod(), 201, path)
      assert.match(warningsOf(await mark(path, 'true')), 'has no effect')
    }
    await mark(`${DEFAULT}/resourcequotas`, null)
  }
  await using restarted = await startTestServer({ store: 'embedded', dataDir })
  assert.match(
    (await restarted.request('POST', `${DEFAULT}/pods`, { body: podBody('p') })).body.message,
    'exceeded quota',
  )
})

test.run()
