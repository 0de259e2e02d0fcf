import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import {
  PersistentVolumeClaim,
  Pod,
  RoleBinding,
  Secret,
  ServiceAccount,
  StatefulSet,
  VolumeBackup,
  VolumeTransfer,
} from '../../../crds/index.ts'
import { CLAIMS_ANNOTATION, PRIMARY_ANNOTATION } from '../../../crds/keys/backups.ts'
import type { ApiClient } from '../../../lib/client/client.ts'
import { renderKubeconfig } from '../../../lib/client/kubeconfig.ts'
import { errorMessage } from '../../../lib/util/errors.ts'
import { startTestServer } from '../../support/api/api-server.ts'
import { completedBackup, ofReplicas } from '../../support/backups/backup-records.ts'
import { runCommand } from '../../support/clients/cli.ts'

const test = suite('admission for replicas')
const namespace = 'default'
const labels = { app: 'pg' }
const CLAIM = { accessModes: ['ReadWriteOnce'], resources: { requests: { storage: '1Gi' } } }

const outcome = (request: Promise<unknown>): Promise<string> => request.then(() => 'accepted', errorMessage)

/** Creates the set, its claims and the backup `saved`. */
async function createSet(admin: ApiClient): Promise<void> {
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
}

test('the server checks the annotations, chooses the member to back up, and restores only a stopped set', async () => {
  await using server = await startTestServer()
  const { admin } = server
  await createSet(admin)
  const change = (body: object) => outcome(admin.patch(StatefulSet, 'pg', { namespace, type: 'merge', body }))
  const annotate = (annotations: object) => change({ metadata: { annotations } })
  const transfer = (request: VolumeTransfer['spec']) =>
    outcome(admin.create(VolumeTransfer, { metadata: { namespace, generateName: 't-' }, spec: request }))
  const restore = { claimName: 'data-pg-0', backupName: 'saved' }

  assert.is(await transfer(restore), 'accepted')
  assert.match(await annotate({ [CLAIMS_ANNOTATION]: 'shards' }), 'supported values: "replicas"')
  assert.match(await annotate({ [PRIMARY_ANNOTATION]: 'role=master' }), 'requires the annotation')
  assert.is(await annotate({ [CLAIMS_ANNOTATION]: 'replicas' }), 'accepted')
  assert.match(await annotate({ [PRIMARY_ANNOTATION]: 'role in master' }), 'must be a label selector')
  assert.match(await annotate({ [PRIMARY_ANNOTATION]: ' ' }), 'must be a label selector')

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
  const { spec } = await admin.get(VolumeBackup, 'saved', { namespace })
  const requested = await admin.create(VolumeBackup, { metadata: { namespace, name: 'manual' }, spec })
  assert.is(requested.spec.source.name, 'data-pg-0')
})

test('a tenant gets the steps to restore a set that has a primary but no annotation', async () => {
  await using server = await startTestServer()
  const { admin, url, pki } = server
  await createSet(admin)
  const metadata = { namespace, name: 'tenant' }
  await admin.create(ServiceAccount, { metadata })
  const roleRef = { apiGroup: 'rbac.authorization.k8s.io', kind: 'ClusterRole', name: 'edit' }
  await admin.create(RoleBinding, { metadata, roleRef, subjects: [{ kind: 'ServiceAccount', ...metadata }] })
  const secret = await admin.create(Secret, { metadata })
  const boundObjectRef = { apiVersion: 'v1', kind: 'Secret', name: 'tenant', uid: secret.metadata.uid ?? '' }
  const { token } = await admin.createToken('tenant', {
    namespace,
    audiences: [],
    expirationSeconds: 3_600,
    boundObjectRef,
  })
  const kubeconfig = join(server.dataDir, 'tenant')
  writeFileSync(kubeconfig, renderKubeconfig({ server: url, caCertificate: pki.caCertificate, user: 'tenant', token }))
  const restore = (word: string) => runCommand(['volume', 'restore', word, '--dry-run'], { kubeconfig })
  const startPod = async (name: string, role: string): Promise<void> => {
    const spec = { serviceAccountName: 'tenant', containers: [{ name: 'pg', image: 'pg:1' }] }
    await admin.create(Pod, { metadata: { namespace, name, labels: { role } }, spec })
    const status = { phase: 'Running', conditions: [{ type: 'Ready', status: 'True' }] }
    await admin.patch(Pod, name, { namespace, type: 'merge', subresource: 'status', body: { status } })
  }

  await startPod('pg-0', 'master')
  await startPod('pg-1', 'replica')
  const refused = await restore('pvc/data-pg-0')
  assert.match(refused.stderr, /run: kubectl annotate .*--replicas=0 && flotilla volume restore/, refused.stderr)
  assert.match(refused.stderr, 'if they are not replicas, change whenScaled to Retain')
  assert.is(refused.code, 1)

  await startPod('pg-2', 'master')
  const ofShard = await restore('pvc/data-pg-0')
  assert.is(ofShard.code, 0, ofShard.stderr)

  const body = { metadata: { annotations: { [CLAIMS_ANNOTATION]: 'replicas' } }, spec: { replicas: 0 } }
  await admin.patch(StatefulSet, 'pg', { namespace, type: 'merge', body })
  const ofAll = await restore('statefulset/pg')
  assert.match(ofAll.stderr, 'replaces the data of all members', ofAll.stderr)
})

test.run()
