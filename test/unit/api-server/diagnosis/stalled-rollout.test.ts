/** The cause of a Deployment that has missed its progress deadline while its pod has no failure of its own. */
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import type { Kind } from '../../../../crds/kind/kind.ts'
import { deployment, manifest, podSpec } from '../../../support/objects/workload-objects.ts'
import { condition, crashes, createTestDiagnoser, ownedBy, pod, stored, waiting } from './fixtures.ts'

const test = suite('stalled rollout')
const LOG = '/api/v1/namespaces/default/pods/p/log?container=app'

/** As a user who may read only the namespace. */
async function findCause(container: object, { isOutdated = false } = {}) {
  const conditions = [condition('Progressing', 'False', 10, 'ProgressDeadlineExceeded')]
  const owner = stored(deployment('web', podSpec()), { replicas: 1, updatedReplicas: 1, conditions })
  const spec = isOutdated ? { template: { spec: { containers: [] } } } : owner.spec
  const set = stored(manifest('apps/v1', 'ReplicaSet', 'web-1', { spec }), {}, ownedBy(owner))
  const [diagnoser] = createTestDiagnoser([owner, set, pod(container, { seconds: 70, metadata: ownedBy(set) })])
  const viewer = { canRead: (_kind: Kind, namespace?: string) => namespace === 'default', controlPlane: undefined }
  const query = { objects: [{ kind: 'Deployment', namespace: 'default', name: 'web' }] }
  const cause = (await diagnoser.objects(viewer, query)).assessments[0]?.cause
  assert.is(cause?.reason, 'ProgressDeadlineExceeded')
  return cause
}

const RESTARTING = { ...crashes(3), ...waiting('ContainerCreating') }

test('a container that is being restarted contributes its last exit and log', async () => {
  const cause = await findCause(RESTARTING)
  assert.match(cause?.message ?? '', 'container app of pod/p exited with code 1')
  assert.equal([cause?.exitCode, cause?.logPath], [1, `${LOG}&previous=true`])
})

test('a container that has exited once, with 0, contributes its current log', async () => {
  const cause = await findCause({ state: { terminated: { exitCode: 0 } } })
  assert.equal([cause?.exitCode, cause?.logPath], [0, LOG])
})

test('a pod of the previous template is not blamed', async () => {
  assert.is((await findCause(RESTARTING, { isOutdated: true }))?.logPath, undefined)
})

test.run()
