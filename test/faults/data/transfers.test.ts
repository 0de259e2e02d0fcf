// deadline: 600 s
/** Groups of claims, moves of Units, and reverts. */

import * as assert from 'uvu/assert'
import { DataCopy, PersistentVolume, PersistentVolumeClaim, VolumeTransfer } from '../../../crds/index.ts'
import { isFinished } from '../../../crds/machine/volume-transfer.ts'
import { buildClaimPod, claimWorkloads, IDLE } from '../../support/lab/claim-workloads.ts'
import { expireCopy } from '../../support/lab/undo-periods.ts'
import { suiteOf } from '../../support/requirements.ts'
import { until } from '../../support/until.ts'
import { type BackupLab, DATA_REQUIREMENTS, otherMachine, SLOW, startBackupLab } from './lab.ts'

const test = suiteOf('volume transfers', { needs: DATA_REQUIREMENTS })
const VOLUMES = '/var/lib/flotilla/agent/volumes'
const CLAIMS = ['data', 'wal']
let fleet: BackupLab

test.before(async () => {
  fleet = await startBackupLab()
})
test.after(() => fleet?.[Symbol.asyncDispose]())

function untilTrue(machine: string, condition: string): Promise<unknown> {
  const isTrue = async () => (await fleet.on(machine, `if ${condition}; then echo yes; fi`)) === 'yes'
  return until(isTrue, { what: `${machine}: ${condition}`, timeoutMs: 45_000 })
}

/** Creates the object without the checks of the CLI, and returns its outcome. */
async function transfer(namespace: string, name: string, spec: VolumeTransfer['spec']): Promise<string> {
  await fleet.admin.create(VolumeTransfer, { metadata: { name }, spec }, { namespace })
  const read = () => fleet.admin.get(VolumeTransfer, name, { namespace })
  await until(async () => isFinished(await read()), { what: name, ...SLOW })
  const { status } = await read()
  return `${status?.phase}: ${status?.message}`
}

test('no claim moves if one does not fit in the final pass, and no copy is left behind', async () => {
  const growOnExit = 'trap "/usr/bin/head -c 4M /dev/urandom >/wal/log; exit" TERM; /usr/bin/sleep 10000 & wait'
  const app = await fleet.startApplication('full', CLAIMS, growOnExit)
  const target = otherMachine(app.machine)
  const before = await Promise.all(CLAIMS.map(app.locate))
  await fleet.on(target, `mkdir -p ${VOLUMES}; mount -t tmpfs -o size=2m tmpfs ${VOLUMES}`)
  try {
    const { stderr } = await fleet.attempt(`volume move pvc/data pvc/wal -n full --to ${target}`)
    assert.match(stderr, /data was not moved: pvc\/wal: .*disk is full/)
    await untilTrue(target, `test -z "$(find ${VOLUMES} -name 'pvc-*')"`)
  } finally {
    await fleet.on(target, `umount -l ${VOLUMES}`)
  }
  assert.equal(await Promise.all(CLAIMS.map(app.locate)), before)
  await app.readyPod('app-0', app.machine)
})

test('separate transfers move the claims of a pod with one restart, and the sources expire without them', async () => {
  const app = await fleet.startApplication('apart', CLAIMS, `echo start >>/data/starts; ${IDLE}`)
  const source = await app.locate('data')
  const outcomes = await Promise.all(CLAIMS.map((claimName) => transfer('apart', claimName, { claimName })))
  for (const outcome of outcomes) assert.match(outcome, /^Succeeded: .* kept for seven days/)
  await app.readyPod('app-0', otherMachine(app.machine))
  assert.is(await app.exec('cat /data/starts'), 'start\nstart')

  await fleet.kubectl('delete', 'volumetransfers', '--all', '-n', 'apart')
  assert.is(await fleet.on(source.machine, `cat ${source.path}/starts`), 'start')
  await expireCopy(await fleet.admin.get(DataCopy, source.volumeName, { namespace: 'apart' }), fleet.admin, fleet.on)
  await untilTrue(source.machine, `test ! -e ${source.path}`)
})

test('a claim stays with the local volume of its pod, also when the workload is scaled to zero', async () => {
  const app = claimWorkloads(fleet.admin)
  const common = { storageClassName: 'disk', accessModes: ['ReadWriteOnce'] }
  const size = { storage: '1Gi' }
  const matchExpressions = [{ key: 'kubernetes.io/hostname', operator: 'In' as const, values: ['m1'] }]
  const nodeAffinity = { required: { nodeSelectorTerms: [{ matchExpressions }] } }
  const volume = { ...common, capacity: size, local: { path: '/var/media' }, nodeAffinity }
  const claim = { ...common, resources: { requests: size } }
  await fleet.on('m1', 'mkdir /var/media')
  await fleet.admin.create(PersistentVolume, { metadata: { name: 'media' }, spec: volume })
  await fleet.admin.create(
    PersistentVolumeClaim,
    { metadata: { name: 'media' }, spec: claim },
    { namespace: 'default' },
  )
  await app.createClaim('data')
  await app.createSet('app', buildClaimPod(IDLE, ['data', 'media']))
  await app.readyPod('app-0')
  assert.match(await transfer('default', 'running', { claimName: 'data' }), /^Failed: .*pvc\/media/)
  await fleet.kubectl('scale', 'statefulset/app', '--replicas=0')
  await fleet.kubectl('delete', 'pod/app-0', '--ignore-not-found')
  assert.match(await transfer('default', 'stopped', { claimName: 'data' }), /^Failed: .*pvc\/media/)
})

test('a move of two claims is reverted, and so is the revert', async () => {
  const app = await fleet.startApplication('revert', CLAIMS)
  await app.exec('echo before | tee /data/f /wal/f')
  await fleet.run(`volume move pvc/data pvc/wal -n revert --to ${otherMachine(app.machine)}`)
  await app.exec('echo after | tee /data/f /wal/f')
  await fleet.run('volume revert pvc/wal -n revert')
  assert.is(await app.exec('cat /data/f /wal/f'), 'before\nbefore')
  await fleet.run('volume revert pvc/data -n revert')
  assert.is(await app.exec('cat /data/f /wal/f'), 'after\nafter')
})

test('a replica with DynamicUser= leaves a cordoned machine with its last write, and can be switched back', async () => {
  const log = '/var/lib/orders-1/log'
  const service = [
    'DynamicUser=yes',
    'StateDirectory=orders-%i',
    `ExecStartPre=/bin/sh -c "echo start >>${log}"`,
    'ExecStart=/bin/sleep infinity',
    `ExecStopPost=/bin/sh -c "echo stop >>${log}"`,
  ]
  const unit = 'orders@1.service'
  await fleet.apply({ 'orders@.service': { service, spec: { replicas: 1 } } })
  const [source = ''] = await fleet.activeOn(unit)
  const target = otherMachine(source)
  await fleet.on(target, `mkdir /var/lib/orders-1; echo stale >${log}`)
  await fleet.kubectl('cordon', source)
  await fleet.run(`volume move unit/${unit} --to ${target}`).finally(() => fleet.kubectl('uncordon', source))
  assert.equal(await fleet.activeOn(unit), [target])
  assert.is(await fleet.on(target, `cat ${log}`), 'start\nstop\nstart')
  assert.is(await fleet.on(source, `test ! -e ${log} && cat /var/lib/private/orders-1.replaced-*/log`), 'start\nstop')

  await fleet.run(`volume revert unit/${unit}`)
  assert.equal(await fleet.activeOn(unit), [source])
  assert.is(await fleet.on(source, `cat ${log}`), 'start\nstop\nstart')
  const discard = await fleet.attempt(`volume discard unit/${unit}`)
  assert.match(discard.stderr, 'was not deleted: no other copy has its data')
  await untilTrue(target, '! ls /var/lib/private | grep -q orders-1')
  assert.is(await fleet.on(target, 'cat /var/lib/orders-1.replaced-*/log'), 'stale')
})

test('state that a Unit has left behind stays a problem after a move onto it, until it is brought back', async () => {
  await fleet.apply({ 'left.service': { service: ['StateDirectory=left', 'ExecStart=/bin/sleep infinity'] } })
  const [home = ''] = await fleet.activeOn('left.service')
  await fleet.on(home, 'echo rows >/var/lib/left/orders')
  const rebind = (patch: string) => fleet.kubectl('patch', 'unit', 'left.service', '--type=merge', '-p', patch)
  await rebind(JSON.stringify({ spec: { machineName: otherMachine(home) } }))
  assert.equal(await fleet.activeOn('left.service'), [otherMachine(home)])

  await fleet.on(otherMachine(home), 'echo >/var/lib/left/orders')
  const repeated = await fleet.attempt(`volume move unit/left.service --to ${otherMachine(home)}`)
  assert.match(repeated.stdout, 'unit/left.service unchanged: the unit is already on')

  await fleet.run(`volume move unit/left.service --to ${home}`)
  const { stdout } = await fleet.attempt('why unit/left.service')
  await fleet.run(/flotilla (volume revert unit\/left.service --copy \S+)/.exec(stdout)?.[1] ?? stdout)
  assert.equal(await fleet.activeOn('left.service'), [home])
  assert.is(await fleet.on(home, 'cat /var/lib/left/orders'), 'rows')
})

test('a service moves with its timer, and its source expires without the transfer', async () => {
  const service = ['Type=oneshot', 'StateDirectory=report', 'ExecStart=/bin/sh -c "echo %H >>/var/lib/report/runs"']
  const content = '[Timer]\nOnActiveSec=0\nOnUnitInactiveSec=3\nAccuracySec=10ms\n'
  await fleet.apply({
    'report.service': { service, spec: { desiredState: 'loaded' } },
    'report.timer': { placement: { machineOf: ['report.service'] }, spec: { content } },
  })
  const [source = ''] = await fleet.activeOn('report.timer')
  const target = otherMachine(source)
  await untilTrue(source, 'test -s /var/lib/report/runs')
  assert.match(await transfer('kube-system', 'report', { unitName: 'report.service' }), 'Succeeded')
  assert.equal(await fleet.activeOn('report.timer'), [target])
  await untilTrue(target, `grep -q ${target} /var/lib/report/runs`)
  const earlierRuns = await fleet.on(source, 'cat /var/lib/report.replaced-*/runs')
  assert.is(await fleet.on(target, `grep ${source} /var/lib/report/runs`), earlierRuns)

  await fleet.kubectl('delete', 'volumetransfer/report', '-n', 'kube-system')
  const fieldSelector = `spec.owner.name=report.service,spec.machineName=${source}`
  const [kept] = (await fleet.admin.list(DataCopy, { fieldSelector })).items
  assert.ok(kept)
  await expireCopy(kept, fleet.admin, fleet.on)
  await untilTrue(source, '! ls /var/lib | grep -q ^report')
})

test('a Unit runs again where it was if the final pass fails', async () => {
  const grow = 'ExecStopPost=/bin/sh -c "head -c 4M /dev/urandom >/var/lib/large/f"'
  await fleet.apply({ 'large.service': { service: ['StateDirectory=large', 'ExecStart=/bin/sleep infinity', grow] } })
  const [source = ''] = await fleet.activeOn('large.service')
  const target = otherMachine(source)
  const staging = `/var/lib/.flotilla-restores-${target}`
  await fleet.on(target, `mkdir -p ${staging}; mount -t tmpfs -o size=2m tmpfs ${staging}`)
  const outcome = await transfer('kube-system', 'large', { unitName: 'large.service' })
  await fleet.on(target, `umount -l ${staging}`)
  assert.match(outcome, /^Failed: .*disk is full/)
  assert.equal(await fleet.activeOn('large.service'), [source])
  assert.is(await fleet.on(source, 'stat -c %s /var/lib/large/f'), '4194304')
})

test("a mistaken restore of a Unit's state is reverted, and so is the revert", async () => {
  await fleet.apply({ 'notes.service': { service: ['StateDirectory=notes', 'ExecStart=/bin/sleep infinity'] } })
  const [machine = ''] = await fleet.activeOn('notes.service')
  await fleet.on(machine, 'echo old >/var/lib/notes/f')
  await fleet.backUp('unit/notes.service')
  await fleet.on(machine, 'echo new >/var/lib/notes/f')
  await fleet.run('volume restore unit/notes.service')
  for (const expected of ['new', 'old']) {
    await fleet.run('volume revert unit/notes.service')
    assert.is(await fleet.on(machine, 'cat /var/lib/notes/f'), expected)
  }
  await untilTrue(machine, 'systemctl -q is-active notes.service')
})

test.run()
