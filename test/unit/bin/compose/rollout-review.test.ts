import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import type { ProjectPlan } from '../../../../bin/compose/deploy/plan.ts'
import { reviewPlan } from '../../../../bin/compose/deploy/rollout-review.ts'
import { DEPLOYMENTS } from '../../../../lib/client/resources.ts'
import { serviceLabels } from '../../../../lib/domain/compose/names.ts'
import type { Transaction } from '../../../../lib/domain/operations/rollout/transaction.ts'
import { FLEET_INFO_PATH } from '../../../../lib/domain/server-api/fleet-info.ts'

const test = suite('the review of a Compose rollout')

test('a server without reviews gets no query, and only a deployed project gets a warning', async () => {
  const request = async (_method: string, path: string): Promise<object> => {
    assert.is(path, FLEET_INFO_PATH)
    return { value: { features: [] } }
  }
  const metadata = { name: 'web', labels: serviceLabels('shop', 'web') }
  const object = { apiVersion: 'apps/v1', kind: 'Deployment', metadata, spec: { template: { spec: {} } } }
  const service = { name: 'web', workload: { object }, resources: [], dependsOn: [], replaced: [] }
  const planned = new Map([[service.workload, { after: object }]])
  const transaction = { session: { api: { request } }, planned } as unknown as Transaction
  const listWarnings = async (own: readonly object[]): Promise<readonly string[]> => {
    const plan = { state: { namespace: 'shop', own }, services: [service], shared: [], obsolete: [] }
    return (await reviewPlan(transaction, plan as unknown as ProjectPlan)).warnings
  }
  assert.equal(await listWarnings([]), [])
  assert.match((await listWarnings([{ type: DEPLOYMENTS, name: 'web', object }])).join(), 'the server is too old')
})

test.run()
