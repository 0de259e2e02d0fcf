// extended, deadline: 400 s
/** `drain --move-volumes` and `machine remove` with real data, while their command and the controllers are killed. */
import * as assert from 'uvu/assert'
import { MACHINE_LEASES } from '../../crds/group.ts'
import { Lease, Machine, Pod, VolumeTransfer } from '../../crds/index.ts'
import { REMOVED_MACHINE } from '../../crds/keys/machines.ts'
import { withDrain } from '../../crds/machine/drain.ts'
import { hasActiveRequest, requestStatus } from '../../lib/domain/machines/drain-request.ts'
import { type CommandResult, runCommand } from '../support/clients/cli.ts'
import { buildClaimPod, claimWorkloads, IDLE } from '../support/lab/claim-workloads.ts'
import { isActive, type LabFleet, startLabFleet } from '../support/lab/lab-fleet.ts'
import { killCommandWhen, startKillableControllers } from '../support/processes/kills.ts'
import { suiteOf } from '../support/requirements.ts'
import { until } from '../support/until.ts'

const test = suiteOf('drain requests', { needs: ['lab', 'nftables', 'docker', 'kubectl', 'rsync'] })
const LEASE = ['--lease-duration', '30s']
const SLOW = { timeoutMs: 240_000 }
const CLAIMS = ['data', 'wal']
const SHELL = ['exec', 'app-0', '--', '/usr/bin/bash', '-ec']
const READ_CLAIMS = '/usr/bin/md5sum /data/file /wal/file'
const READ_STATE = 'md5sum /var/lib/db/file'
/** Only the file `stall` keeps a new pod from becoming ready, and only `linger` delays its stop. */
const SCRIPT = `export PATH=/usr/bin; while [ -e /data/stall ]; do sleep 0.2; done; touch /ready
trap 'while [ -e /data/linger ]; do sleep 0.2; done' EXIT; ${IDLE}`

function run({ product }: LabFleet, command: string): Promise<CommandResult> {
  return runCommand(command.split(' '), product)
}

/** Starts a pod with two claims and a Unit with state on m1. Returns a check that they run with their data. */
async function startApplications(fleet: LabFleet): Promise<(machine: string) => Promise<void>> {
  const workloads = claimWorkloads(fleet.product.admin)
  await run(fleet, 'cordon m2')
  for (const claim of CLAIMS) await workloads.createClaim(claim)
  const pod = buildClaimPod(SCRIPT, CLAIMS)
  const readinessProbe = { exec: { command: ['/usr/bin/test', '-e', '/ready'] }, periodSeconds: 1, timeoutSeconds: 10 }
  await workloads.createSet('app', { ...pod, containers: pod.containers.map((one) => ({ ...one, readinessProbe })) })
  await fleet.apply({
    'db.service': { service: ['ExecStart=/bin/sleep infinity', 'StateDirectory=db'] },
    'web.service': {},
  })
  await workloads.readyPod('app-0', 'm1')
  await fleet.activeOn('db.service', 'web.service')
  const fill = (directory: string): string => `/usr/bin/head -c 2M /dev/urandom >${directory}/file`
  const claims = await fleet.kubectl(...SHELL, `${fill('/data')}; ${fill('/wal')}; ${READ_CLAIMS}`)
  const state = await fleet.on('m1', `${fill('/var/lib/db')}; ${READ_STATE}`)
  await run(fleet, 'uncordon m2')
  return async (machine) => {
    await workloads.readyPod('app-0', machine)
    assert.is(await fleet.kubectl(...SHELL, READ_CLAIMS), claims)
    for (const name of ['db.service', 'web.service'])
      await fleet.waitForUnit(name, (unit) => isActive(unit) && unit.spec.machineName === machine, SLOW.timeoutMs)
    assert.is(await fleet.on(machine, READ_STATE), state)
  }
}

function describeStep(machine: Readonly<Machine>): string | undefined {
  const { phase = 'Requested', move } = requestStatus(machine) ?? {}
  const words = [machine.metadata.name, phase, move?.volumes[0], move?.state]
  return hasActiveRequest(machine) ? words.filter(Boolean).join(' ') : undefined
}

test('a drain and a removal complete after SIGKILL of their command, and of the leader at each step', async () => {
  await using fleet = await startLabFleet(2, ['--controllers', 'separate', ...LEASE])
  const { admin } = fleet.product
  const assertRunningOn = await startApplications(fleet)
  await using controllers = await startKillableControllers(fleet.product, LEASE)
  await using kills = await controllers.killAtEachStep(Machine, describeStep)
  await using transferKills = await controllers.killAtEachStep(
    VolumeTransfer,
    ({ status }) => status?.phase ?? 'Created',
  )
  await using deletionKills = await controllers.killAtEachStep(
    Lease,
    ({ metadata }) => metadata.annotations?.[REMOVED_MACHINE],
  )
  const runKilled = async (command: string, name: string): Promise<Machine | undefined> => {
    const find = async () => (await admin.list(Machine)).items.find(({ metadata }) => metadata.name === name)
    const isRunning = async (): Promise<boolean> => hasActiveRequest((await find()) ?? {})
    await killCommandWhen([...command.split(' '), name, '--move-volumes'], fleet.product, isRunning)
    await until(async () => !(await isRunning()), { what: `${command} finishes`, ...SLOW })
    return await find()
  }

  const drained = await runKilled('drain', 'm1')
  assert.is(drained?.status?.drain?.phase, 'Succeeded', drained?.status?.drain?.message)
  await assertRunningOn('m2')
  await run(fleet, 'uncordon m1')
  const removed = await runKilled('machine remove', 'm2')
  assert.not.ok(removed, removed?.status?.drain?.message)
  await assertRunningOn('m1')
  const countLeases = async () => (await admin.list(Lease, { namespace: MACHINE_LEASES })).items.length
  await until(async () => (await countLeases()) === 1, { what: 'the Lease of m2 is deleted', ...SLOW })
  assert.is((await admin.list(VolumeTransfer)).items.length, 6, 'each volume has moved once per request')
  assert.ok(transferKills.steps.includes('Switching'))
  assert.is(deletionKills.steps.length, 1)
  for (const step of ['m1 Requested', 'm2 Requested', 'm2 Removing']) assert.ok(kills.steps.includes(step), step)
})

test('a canceled move returns to its data, and an unready application holds back the rest of a removal', async () => {
  await using fleet = await startLabFleet(2, ['--controllers', 'separate', ...LEASE])
  const { admin } = fleet.product
  const assertRunningOn = await startApplications(fleet)
  const inVolume = async (command: string): Promise<void> => {
    const { machine, path } = await claimWorkloads(admin).locate('data')
    await fleet.on(machine, `(cd ${path} && ${command})`)
  }
  const listPhases = async () => (await admin.list(VolumeTransfer)).items.map(({ status }) => status?.phase)

  await inVolume('touch linger')
  const follower = run(fleet, 'drain m1 --move-volumes')
  const readPod = () => admin.get(Pod, 'app-0', { namespace: 'default' })
  await until(async () => (await readPod()).metadata.deletionTimestamp, { what: 'the pod stops', ...SLOW })
  const { stdout } = await run(fleet, 'status')
  assert.match(stdout, 'machine/m1: is being drained: moving pvc/default/data')
  assert.match(stdout, 'is moving pvc/data: Stopping')
  assert.match((await run(fleet, 'drain m1 --move-volumes --timeout 1s')).stderr, 'm1 is not drained after 1s')
  await run(fleet, 'drain m1 --cancel')
  assert.is((await follower).code, 1)
  await until(async () => (await listPhases()).length === 0, { what: 'the transfers are canceled', ...SLOW })
  await inVolume('rm linger')
  await assertRunningOn('m1')

  await using controllers = await startKillableControllers(fleet.product, LEASE)
  await inVolume('touch stall')
  const late = await run(fleet, 'machine remove m1 --move-volumes --timeout 5s')
  assert.is(late.code, 1)
  assert.match(late.stderr, 'to become available after its move')
  await controllers.killLeader()
  // A drain by another tool must not take the Unit away from its state.
  await admin.patch(Machine, 'm1', { type: 'merge', body: { spec: { taints: withDrain({}) } } })
  assert.is((await run(fleet, 'drain m1 --timeout 2s')).code, 1)
  assert.equal(await fleet.activeOn('db.service', 'web.service'), ['m1', 'm1'])
  const removal = run(fleet, 'machine remove m1')
  await inVolume('rm stall')
  assert.match((await removal).stdout, 'machine/m1 removed')
  assert.not.match((await removal).stderr, 'stays behind')
  await assertRunningOn('m2')
})

test.run()
