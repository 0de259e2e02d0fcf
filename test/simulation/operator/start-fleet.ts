/** Starts a fleet with a tenant and a backup repository. */
import { REPOSITORY_NAME, REPOSITORY_SECRET } from '../../../crds/backup/backup-repository.ts'
import { BackupRepository, Machine, Namespace, RoleBinding, Secret } from '../../../crds/index.ts'
import { isMachineReady } from '../../../lib/domain/machines/state.ts'
import { type Fleet, MACHINE_NAMES } from '../fleet/fleet.ts'
import { NAMESPACE } from './manifests.ts'
import { Operator } from './operator.ts'
import { eventually } from './waits.ts'

export async function startFleet(fleet: Fleet, machineCount: number): Promise<Operator> {
  const operator = new Operator(fleet)
  const { admin } = operator
  fleet.server.daemon.start()
  await admin.create(Namespace, { metadata: { name: NAMESPACE } })
  const apiGroup = RoleBinding.group
  await admin.create(RoleBinding, {
    metadata: { name: 'tenant', namespace: NAMESPACE },
    roleRef: { apiGroup, kind: 'ClusterRole', name: 'edit' },
    subjects: [{ apiGroup, kind: 'User', name: 'tenant' }],
  })
  await admin.create(Secret, { metadata: REPOSITORY_SECRET })
  const spec = { url: 'rest:https://backups.invalid/', suspend: true }
  await admin.create(BackupRepository, { metadata: { name: REPOSITORY_NAME }, spec })
  for (const name of MACHINE_NAMES.slice(0, machineCount)) await operator.join(name)
  fleet.controllers.start()
  await eventually('ready machines', async () => (await admin.list(Machine)).items.every(isMachineReady))
  return operator
}
