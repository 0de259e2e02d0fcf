import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { PersistentVolumeClaim, StatefulSet, VolumeBackup, VolumeTransfer } from '../../../crds/index.ts'
import { CLAIMS_ANNOTATION, PRIMARY_ANNOTATION } from '../../../crds/kubernetes/replicated-claims.ts'
import { errorMessage } from '../../../lib/util/errors.ts'
import { startTestServer } from '../../support/api-server.ts'
import { completedBackup, ofReplicas } from '../../support/backup-records.ts'

const test = suite('admission for replicas')
const namespace = 'default'
const labels = { app: 'pg' }
const CLAIM = { accessModes: ['ReadWriteOnce'], resources: { requests: { storage: '1Gi' } } }

const outcome = (request: Promise<unknown>): Promise<string> => request.then(() => 'accepted', errorMessage)

test('the server checks the annotations, chooses the member to back up, and restores only a stopped set', async () => {
  await using server = await startTestServer()
  const { admin } = server
  await admin.create(StatefulSet, {
    metadata: { namespace, name: 'pg' },
    spec: {
      replicas: 3,
      serviceName: 'pg',
      selector: { matchLabels: labels },
      persistentVolumeClaimRetentionPolicy: { whenScaled: 'Delete' },
      template: { metadata: { labels }, spec: { containers: [{ name: 'pg', image: 'pg:1' }] } },
      volumeClaimTemplates: [{ metadata: { name: 'data' }, spec: CLAIM }],
    },
  })
  for (const name of ['data-pg-0', 'data-pg-1', 'data-pg-2'])
    await admin.create(PersistentVolumeClaim, { metadata: { namespace, name }, spec: { ...CLAIM, volumeName: name } })
  const { spec, status } = completedBackup('09T12', ofReplicas(), 'data-pg-2')
  await admin.create(VolumeBackup, { metadata: { namespace, name: 'saved' }, spec })
  await admin.patch(VolumeBackup, 'saved', { namespace, type: 'merge', subresource: 'status', body: { status } })
  const change = (body: object) => outcome(admin.patch(StatefulSet, 'pg', { namespace, type: 'merge', body }))
  const annotate = (annotations: object) => change({ metadata: { annotations } })
  const transfer = (request: VolumeTransfer['spec']) =>
    outcome(admin.create(VolumeTransfer, { metadata: { namespace, generateName: 't-' }, spec: request }))
  const restore = { claimName: 'data-pg-0', backupName: 'saved' }

  assert.is(await transfer(restore), 'accepted')
  assert.match(await annotate({ [CLAIMS_ANNOTATION]: 'shards' }), 'supported values: "replicas"')
  assert.match(await annotate({ [PRIMARY_ANNOTATION]: 'role=master' }), 'requires the annotation')
  assert.is(await annotate({ [CLAIMS_ANNOTATION]: 'replicas' }), 'accepted')
  assert.match(await annotate({ [PRIMARY_ANNOTATION]: 'role!=replica' }), 'KEY=VALUE')

  const steps = (await transfer(restore)).split(' && ')
  assert.match(steps[0] ?? '', '"whenScaled":"Retain"')
  assert.equal(steps.slice(1), [
    'kubectl scale statefulset/pg -n default --replicas=0',
    'flotilla volume restore pvc/default/data-pg-0 --snapshot 09T12',
    'kubectl scale statefulset/pg -n default --replicas=3',
  ])
  assert.match(await transfer({ claimName: 'data-pg-1', import: {} }), 'import into pvc/data-pg-0 instead')
  assert.is(await transfer({ ...restore, claimName: 'copy' }), 'accepted')

  await change({ spec: { replicas: 0 } })
  assert.is(await transfer(restore), 'accepted')
  const requested = await admin.create(VolumeBackup, { metadata: { namespace, name: 'manual' }, spec })
  assert.is(requested.spec.source.name, 'data-pg-0')
})

test.run()
