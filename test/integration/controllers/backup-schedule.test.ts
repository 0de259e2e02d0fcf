/** The schedule of volume backups continues beside a backup that cannot be written. */
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import {
  BackupPolicy,
  BackupRepository,
  Machine,
  PersistentVolume,
  PersistentVolumeClaim,
  VolumeBackup,
} from '../../../crds/index.ts'
import { ValidatingAdmissionPolicy, ValidatingAdmissionPolicyBinding } from '../../../crds/kubernetes/admission.ts'
import { startControlPlane } from '../../support/api/control-plane.ts'
import { tempDir } from '../../support/temp-dir.ts'
import { until } from '../../support/until.ts'

const test = suite('the schedule of volume backups')
const DEFAULT = { namespace: 'default' }

test('a backup whose status cannot be written does not stop the schedule', async () => {
  await using fleet = await startControlPlane({ controllers: false })
  const { admin } = fleet
  const metadata = { name: 'default' }
  const rule = { apiGroups: ['*'], apiVersions: ['*'], operations: ['UPDATE'], resources: ['volumebackups/status'] }
  const validations = [{ expression: "object.metadata.name != 'stuck'" }]
  const policy = { matchConstraints: { resourceRules: [rule] }, validations }
  await admin.create(ValidatingAdmissionPolicy, { metadata, spec: policy } as never)
  const binding = { policyName: 'default', validationActions: ['Deny'] }
  await admin.create(ValidatingAdmissionPolicyBinding, { metadata, spec: binding } as never)
  const source = { kind: 'PersistentVolumeClaim', name: 'absent' } as const
  await admin.create(VolumeBackup, { metadata: { name: 'stuck' }, spec: { source } }, DEFAULT)

  await admin.create(Machine, { metadata: { name: 'm1' } })
  const common = { accessModes: ['ReadWriteOnce' as const], storageClassName: '' }
  const size = { storage: '1Gi' }
  await admin.create(PersistentVolume, { metadata, spec: { ...common, capacity: size, hostPath: { path: tempDir() } } })
  await admin.create(PersistentVolumeClaim, { metadata, spec: { ...common, resources: { requests: size } } }, DEFAULT)
  await admin.create(BackupRepository, { metadata, spec: { url: `rest:${fleet.url}/` } })
  fleet.startControllers()
  const isBound = async () => (await admin.get(PersistentVolumeClaim, 'default', DEFAULT)).status?.phase === 'Bound'
  await until(isBound, { what: 'the binding' })
  await admin.create(BackupPolicy, { metadata, spec: { claims: {} } })

  await until(async () => (await admin.list(VolumeBackup, DEFAULT)).items.length > 1, { what: 'a scheduled backup' })
  assert.is((await admin.get(VolumeBackup, 'stuck', DEFAULT)).status?.phase, undefined)
})

test.run()
