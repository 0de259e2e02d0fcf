/** Removals and drains with volume moves: their commands, permissions and status. No data moves here. */
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { UNIT_BACKUP_NAMESPACE } from '../../../crds/backup/volume-backup.ts'
import { MACHINE_LEASES } from '../../../crds/group.ts'
import { ClusterRole, ClusterRoleBinding, Lease, Machine, Node, Role, RoleBinding, Unit } from '../../../crds/index.ts'
import { type ControlPlane, startControlPlane } from '../../support/api/control-plane.ts'
import { connectAsMachine } from '../../support/api/machine-client.ts'
import { type CommandResult, type RunningCommand, runCommand, startCommand } from '../../support/clients/cli.ts'
import { tempDir } from '../../support/temp-dir.ts'
import { until } from '../../support/until.ts'

const test = suite('drain requests')
const RBAC = 'rbac.authorization.k8s.io'
const IN_LEASES = { namespace: MACHINE_LEASES }

function run(command: string, { kubeconfig }: { kubeconfig: string }): Promise<CommandResult> {
  return runCommand(command.split(' '), { kubeconfig })
}

/** Has the Machine m1, without an agent. The controllers are not running. */
async function startFleet(): Promise<ControlPlane> {
  const fleet = await startControlPlane({ controllers: false })
  await fleet.admin.create(Machine, { metadata: { name: 'm1' } })
  return fleet
}

async function startRemoval(fleet: ControlPlane): Promise<RunningCommand> {
  const command = startCommand(['machine', 'remove', 'm1'], fleet)
  await command.waitForOutput(/cordoned/)
  return command
}

async function readRequest(fleet: ControlPlane): Promise<NonNullable<Machine['spec']>['drain']> {
  return (await fleet.admin.get(Machine, 'm1')).spec?.drain
}

async function createStatefulUnit({ admin }: ControlPlane): Promise<void> {
  const content = '[Service]\nExecStart=/bin/sleep 100\nStateDirectory=db\n'
  await admin.create(Unit, { metadata: { name: 'db.service' }, spec: { content, machineName: 'm1', failover: 'none' } })
}

test('a removal outlives its command, shows in the status, and spares a later machine of that name', async () => {
  await using fleet = await startFleet()
  await fleet.admin.create(Lease, { metadata: { name: 'm1' }, spec: {} }, IN_LEASES)
  const interrupted = await (await startRemoval(fleet)).interrupt()
  assert.match(interrupted.stderr, 'continues; to cancel it: flotilla machine remove m1 --cancel')
  const request = await readRequest(fleet)
  assert.is((await run('machine remove m1 --timeout 10ms', fleet)).code, 1)
  assert.equal(await readRequest(fleet), request, 'the repeated command has joined the request')
  assert.match((await run('status', fleet)).stdout, 'to follow it: flotilla machine remove m1')
  const isRecorded = async () => (await run('why machine/m1', fleet)).stdout.includes('requested the removal of')
  await until(isRecorded, { what: 'an Event names the user' })

  fleet.startControllers()
  await until(async () => (await fleet.admin.list(Lease, IN_LEASES)).items.length === 0, { what: 'no Lease' })
  assert.equal((await fleet.admin.list(Machine)).items, [])
  const undone = await run('undo machine/m1', fleet)
  assert.is(undone.code, 0, undone.stderr)
  assert.is(await readRequest(fleet), undefined)
})

test('--cancel and an uncordon with any tool end a removal, and its follower fails', async () => {
  await using fleet = await startFleet()
  const cancellations = [
    () => run('machine remove m1 --cancel', fleet),
    () => run('drain m1 --cancel', fleet),
    () => run('uncordon m1', fleet),
    () => run('undo machine/m1', fleet),
    () => fleet.admin.patch(Node, 'm1', { type: 'merge', body: { spec: { unschedulable: null } } }),
  ]
  for (const cancel of cancellations) {
    const follower = await startRemoval(fleet)
    await cancel()
    assert.is(await readRequest(fleet), undefined, String(cancel))
    const { code, stderr } = await follower.ended
    assert.equal([code, stderr], [1, 'error: the removal of m1 was canceled\n'])
  }
  await run('cordon m1', fleet)
  assert.match((await run('machine remove m1 --cancel', fleet)).stdout, 'has no removal to cancel')
})

test('a removal keeps a lost machine whose data cannot move, until it is repeated without the moves', async () => {
  await using fleet = await startFleet()
  await createStatefulUnit(fleet)
  fleet.startControllers()
  const { code, stderr } = await run('machine remove m1 --move-volumes', fleet)
  assert.is(code, 1)
  assert.match(stderr, 'error: unit/db.service was not moved')
  assert.match((await run('why machine/m1', fleet)).stdout, 'retry: flotilla machine remove m1 --move-volumes')
  const removal = await run('machine remove m1', fleet)
  assert.is(removal.code, 0, removal.stderr)
  assert.match(removal.stderr, 'stays behind on m1')
})

test('a request needs the permissions for its steps, but only for the data on the machine', async () => {
  await using fleet = await startFleet()
  await createStatefulUnit(fleet)
  const anna = { kubeconfig: join(tempDir(), 'kubeconfig') }
  writeFileSync(anna.kubeconfig, (await run('user create anna --role view', fleet)).stdout)
  const metadata = { name: 'drainer' }
  const subjects = [{ apiGroup: RBAC, kind: 'User', name: 'anna' }]
  const rules = [
    { apiGroups: ['*'], resources: ['*'], verbs: ['get', 'list'] },
    { apiGroups: ['*'], resources: ['machines'], verbs: ['patch'] },
    { apiGroups: ['*'], resources: ['units'], resourceNames: ['db.service'], verbs: ['update'] },
  ]
  await fleet.admin.create(ClusterRole, { metadata, rules })
  const roleRef = { apiGroup: RBAC, kind: 'ClusterRole', ...metadata }
  await fleet.admin.create(ClusterRoleBinding, { metadata, subjects, roleRef })
  assert.match((await run('machine remove m1', anna)).stderr, 'cannot delete resource "machines"')
  assert.match((await run('drain m1 --move-volumes', anna)).stderr, 'cannot create resource "volumetransfers"')
  assert.is(await readRequest(fleet), undefined)

  const inNamespace = { namespace: UNIT_BACKUP_NAMESPACE }
  const createTransfers = { apiGroups: ['*'], resources: ['volumetransfers'], verbs: ['create'] }
  await fleet.admin.create(Role, { metadata, rules: [createTransfers] }, inNamespace)
  await fleet.admin.create(RoleBinding, { metadata, subjects, roleRef: { ...roleRef, kind: 'Role' } }, inNamespace)
  await run('drain m1 --move-volumes --timeout 10ms', anna)
  assert.equal((await readRequest(fleet))?.allowedVolumes, ['unit/db.service'])
})

test('a machine can neither request its removal or moves, nor report their progress', async () => {
  await using fleet = await startControlPlane({ controllers: false })
  const { client } = await connectAsMachine(fleet, 'm1')
  const writes = [
    { body: { spec: { unschedulable: true, drain: { id: 'a', remove: true } } } },
    { body: { spec: { unschedulable: true, drain: { id: 'a', moveVolumes: true } } } },
    { body: { status: { drain: { id: 'a', phase: 'Draining', phaseTime: '', message: '' } } }, subresource: 'status' },
  ] as const
  const results = await Promise.all(
    writes.map((write) => client.patch(Machine, 'm1', { type: 'merge', ...write }).catch(String)),
  )
  await client.close()
  for (const result of results) assert.match(String(result), 'requires a further permission')
})

test('a dry run of a drain names the data that --move-volumes would move', async () => {
  await using fleet = await startFleet()
  assert.is((await run('drain m1 --dry-run', fleet)).stderr, '')
  await createStatefulUnit(fleet)
  const { stderr } = await run('drain m1 --dry-run', fleet)
  assert.match(stderr, /the data of unit\/db.service on m1\n.*flotilla drain m1 --move-volumes/)
})

test.run()
