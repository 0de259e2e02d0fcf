// deadline: 1200 s
/** Everything that is backed up can be restored. */
import { execSync } from 'node:child_process'
import { mkdirSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import * as assert from 'uvu/assert'
import { BackupPolicy, Namespace, PersistentVolume, Pod, VolumeTransfer } from '../../../crds/index.ts'
import { isFinished } from '../../../crds/machine/volume-transfer.ts'
import { isSettled } from '../../../lib/domain/workloads/unit-state.ts'
import { formatTime } from '../../../lib/time/format.ts'
import { buildClaimPod, claimWorkloads, IDLE } from '../../support/lab/claim-workloads.ts'
import { labFaults } from '../../support/lab/lab-faults.ts'
import { runProcess } from '../../support/processes/process.ts'
import { suiteOf } from '../../support/requirements.ts'
import { tempDir } from '../../support/temp-dir.ts'
import { until } from '../../support/until.ts'
import { type BackupLab, DATA_REQUIREMENTS, SLOW, startBackupLab } from './lab.ts'

const test = suiteOf('restores', { needs: [...DATA_REQUIREMENTS, 'helm'] })
let fleet: BackupLab

test.before(async () => {
  fleet = await startBackupLab()
})
test.after(() => fleet?.[Symbol.asyncDispose]())

const serviceWithState = (directory: string) => ['ExecStart=/bin/sleep infinity', `StateDirectory=${directory}`]

/** A StatefulSet in a new namespace, with a backup of its claim in which the file `f` contains `first`. */
async function startBackedUp(namespace: string) {
  await fleet.product.admin.create(Namespace, { metadata: { name: namespace } })
  const workloads = claimWorkloads(fleet.product.admin, namespace)
  const inVolume = async (script: string, claim = 'data') => {
    const { machine, path } = await workloads.locate(claim)
    return labFaults(fleet.product).inside(machine, `cd ${path}; ${script}`)
  }
  await workloads.createClaim('data', '2Gi')
  await workloads.createSet('app', buildClaimPod(IDLE, ['data']))
  const pod = await workloads.readyPod('app-0')
  await inVolume('echo first >f; chown 70:71 .; chmod 750 .')
  await fleet.run(`volume backup pvc/data -n ${namespace}`)
  await inVolume('echo second >f; touch later')
  return { ...workloads, inVolume, pod }
}

test('a deleted namespace stays in the list, and a snapshot ID restores all claims from that instant', async () => {
  const app = await fleet.startApplication('gone', ['data', 'wal'])
  await app.exec('echo first | tee /data/f /wal/f')
  const id = await fleet.backUp('pvc/gone/data')
  await app.exec('echo second | tee /data/f /wal/f')
  await fleet.backUp('pvc/gone/wal')
  await fleet.kubectl('delete', 'namespace', 'gone', '--wait=false')
  const isListed = async () =>
    !(await fleet.kubectl('get', 'namespaces')).includes('gone') &&
    /pvc\/gone\/data +Deleted .* 2 /.test(await fleet.run('volume list'))
  await until(isListed, { what: 'the backups of the deleted namespace', ...SLOW })
  assert.match(await fleet.run('volume list pvc/gone/data'), id)

  await fleet.run(`volume restore pvc/gone/data --snapshot ${id}`)
  await app.createSet('app', buildClaimPod(IDLE, ['data', 'wal']))
  assert.is(await app.exec('cat /data/f /wal/f'), 'first\nfirst')
})

test('Helm adopts a restored claim', async () => {
  const chart = tempDir()
  const claimSpec = { accessModes: ['ReadWriteOnce'], resources: { requests: { storage: '1Gi' } } }
  const files = {
    'Chart.yaml': { apiVersion: 'v2', name: 'shop', version: '1.0.0' },
    'templates/claim.yaml': {
      apiVersion: 'v1',
      kind: 'PersistentVolumeClaim',
      metadata: { name: 'data' },
      spec: claimSpec,
    },
    'templates/pod.yaml': {
      apiVersion: 'v1',
      kind: 'Pod',
      metadata: { name: 'shop' },
      spec: buildClaimPod(IDLE, ['data']),
    },
  }
  mkdirSync(join(chart, 'templates'))
  for (const [name, content] of Object.entries(files))
    writeFileSync(join(chart, name), JSON.stringify(content, null, 2))
  const helm = async (...args: string[]) => {
    const { code, stderr } = await runProcess(
      ['helm', ...args, '--wait', '--kubeconfig', fleet.product.kubeconfig],
      SLOW,
    )
    assert.is(code, 0, stderr)
  }
  const exec = (script: string) => fleet.kubectl('exec', 'shop', '--', '/usr/bin/bash', '-c', script)

  await helm('install', 'shop', chart)
  await exec('echo rows >/data/orders')
  await fleet.backUp('pvc/data')
  await helm('uninstall', 'shop')
  await fleet.run('volume restore pvc/data')
  await helm('install', 'shop', chart)
  assert.match(await exec('/usr/bin/cat /data/orders'), 'rows')
})

test("a Unit's dump is restored into a claim, or printed by the command that the error names", async () => {
  const labels = { backup: 'dump' }
  const spec = { units: { selector: { matchLabels: labels } }, suspend: true, dump: { command: ['echo', 'rows'] } }
  await fleet.admin.create(BackupPolicy, { metadata: { name: 'dumps' }, spec })
  await fleet.apply({ 'dumped.service': { service: serviceWithState('dumped'), labels } })
  await fleet.activeOn('dumped.service')
  await fleet.backUp('unit/dumped.service')

  const { stderr } = await fleet.attempt('volume restore unit/dumped.service')
  const printed = await fleet.attempt(/run: flotilla (.+)/.exec(stderr)?.[1] ?? stderr)
  assert.is(printed.stdout, 'rows\n', printed.stderr)
  const restored = await fleet.run('volume restore unit/dumped.service --as dump')
  const [, exportCommand = restored, extractCommand = ''] =
    /run: flotilla (volume export .+) \| (.+)/.exec(restored) ?? []
  const archive = await fleet.attempt(exportCommand)
  assert.is(execSync(extractCommand, { input: archive.stdout, encoding: 'utf8' }), 'rows\n')
  const { machine, path } = await claimWorkloads(fleet.admin, 'kube-system').locate('dump')
  assert.is(await fleet.on(machine, `cat ${path}/dump`), 'rows')
})

test('a completed Unit gets its first backup at once, and a restore names the directory that it lacks', async () => {
  const labels = { backup: 'yearly' }
  const applyJob = async (directories: string) => {
    const service = ['Type=oneshot', 'ExecStart=/bin/true', `StateDirectory=${directories}`]
    await fleet.apply({ 'job.service': { service, labels } })
    await fleet.waitForUnit('job.service', isSettled)
  }
  await applyJob('job')
  const spec = { units: { selector: { matchLabels: labels } }, schedule: '0 0 1 1 *' }
  await fleet.admin.create(BackupPolicy, { metadata: { name: 'yearly' }, spec })
  const isBackedUp = async () => (await fleet.run('volume list unit/job.service')).includes('Completed')
  await until(isBackedUp, { what: 'the first backup', ...SLOW })
  await applyJob('job added')
  assert.match(await fleet.run('volume restore unit/job.service'), '/var/lib/added is not in the backup')
})

test('--all restores a Unit whose directory was recreated on its machine, and only once', async () => {
  await fleet.apply({ 'wiped.service': { service: serviceWithState('wiped') } })
  const [machine = ''] = await fleet.activeOn('wiped.service')
  await fleet.on(machine, 'echo rows >/var/lib/wiped/orders')
  await fleet.backUp('unit/wiped.service')
  // Other tests delete claims that are in use, and the command would report their kept copies.
  const restoreUnits = () => fleet.run('volume restore --all -n kube-system')
  assert.match(await restoreUnits(), 'unit/wiped.service is left unchanged')
  await fleet.on(machine, 'rm -r /var/lib/wiped; systemctl restart wiped.service')
  await restoreUnits()
  await fleet.on(machine, 'echo newer >>/var/lib/wiped/orders')
  await restoreUnits()
  assert.is(await fleet.on(machine, 'cat /var/lib/wiped/orders'), 'rows\nnewer')
})

test('a reset keeps the data, and the commands that it and a restore print work', async () => {
  await fleet.apply({ 'hints.service': { service: serviceWithState('hints') } })
  const [machine = ''] = await fleet.activeOn('hints.service')
  await fleet.on(machine, 'echo rows >/var/lib/hints/orders')
  await fleet.backUp('unit/hints.service')
  const runHint = (output: string, hint: RegExp) => fleet.run(hint.exec(output)?.[0] ?? `no hint in ${output}`)
  const reset = await fleet.run('volume reset unit/hints.service')
  assert.is(await fleet.on(machine, 'ls /var/lib/hints'), '')
  await runHint(await runHint(reset, /volume revert .*/), /volume discard .*/)
  assert.is(await fleet.on(machine, 'cat /var/lib/hints/orders'), 'rows')
  await runHint(await fleet.run('volume restore unit/hints.service'), /volume discard \S+ --copy .*/)
  assert.is(await fleet.on(machine, 'ls -d /var/lib/hints*'), '/var/lib/hints')
})

test('the state of a Global unit is restored on the machine that takes its place', async () => {
  await fleet.label('m1', 'role=edge')
  await fleet.apply({
    'edge.service': { service: serviceWithState('edge'), xFleet: ['Global=true', 'MachineMetadata=role=edge'] },
  })
  await fleet.activeOn('edge.m1.service')
  await fleet.on('m1', 'echo rows >/var/lib/edge/orders')
  await fleet.backUp('unit/edge.m1.service')
  await fleet.label('m1', 'role-')
  await fleet.label('m2', 'role=edge')
  await fleet.activeOn('edge.m2.service')

  await fleet.run('volume restore unit/edge.m1.service --to m2')
  assert.is(await fleet.on('m2', 'cat /var/lib/edge/orders'), 'rows')
})

test('a restore replaces the data and restarts the pod, and the replaced data stays until it is discarded', async () => {
  const app = await startBackedUp('replace')
  const old = await app.locate('data')
  const between = formatTime(new Date())
  // A backup's time has whole seconds.
  await until(() => formatTime(new Date()) > between, { what: 'the next second' })
  await fleet.run('volume backup pvc/data -n replace')
  await fleet.run('volume restore pvc/data -n replace --as newest')
  assert.is(await app.inVolume('cat f', 'newest'), 'second')
  assert.is((await app.readyPod('app-0')).metadata.uid, app.pod.metadata.uid)
  assert.match((await fleet.attempt('volume restore pvc/data -n replace --as newest')).stderr, 'already exists')
  assert.match((await fleet.attempt('volume restore pvc/data -n replace --at 2d')).stderr, 'no backup that old')
  const output = await fleet.run(`volume restore pvc/data -n replace --at ${between}`)
  const [discard = ''] = /volume discard \S+ --copy \S+/.exec(output) ?? []
  assert.ok(discard, output)
  assert.is.not((await app.readyPod('app-0', old.machine)).metadata.uid, app.pod.metadata.uid)
  assert.is(await app.inVolume('ls; cat f; stat -c "%u %g %a" .'), 'f\nfirst\n70 71 750')
  assert.is(await fleet.on(old.machine, `cat ${old.path}/f`), 'second')
  assert.match((await fleet.attempt('volume discard pvc/data -n replace')).stderr, 'newer than the restored backup')
  await fleet.run(discard)
  await until(async () => (await fleet.on(old.machine, `test -e ${old.path} || echo gone`)) === 'gone', {
    what: 'discarded',
  })
})

test("a restore recreates a deleted namespace and claim, and refuses another namespace's backup", async () => {
  const { admin } = fleet.product
  const app = await startBackedUp('deleted')
  const backupName = await fleet.kubectl(
    'get',
    'volumebackups',
    '-n',
    'deleted',
    '-o',
    'jsonpath={.items[0].metadata.name}',
  )
  await admin.create(Namespace, { metadata: { name: 'foreign' } })
  const draft = { metadata: { name: 'foreign' }, spec: { claimName: 'data', backupName } }
  await admin.create(VolumeTransfer, draft, { namespace: 'foreign' })
  const read = () => admin.get(VolumeTransfer, 'foreign', { namespace: 'foreign' })
  await until(async () => isFinished(await read()), { what: 'the refusal' })
  assert.match((await read()).status?.message ?? '', 'no completed backup')
  await admin.delete(Namespace, 'deleted')
  await until(() => admin.get(Namespace, 'deleted').then(() => false, Boolean), { what: 'no namespace', ...SLOW })
  await fleet.run('volume restore pvc/data -n deleted')
  await app.createSet('app', buildClaimPod(IDLE, ['data']))
  await app.readyPod('app-0')
  assert.is(await app.inVolume('cat f'), 'first')
  assert.match(await fleet.kubectl('get', 'pvc', '-n', 'deleted'), /Bound .* 2Gi .* local-path/)
})

test('a full disk fails a restore and changes nothing, and a retry works', async () => {
  const app = await startBackedUp('full')
  await app.inVolume('head -c 5M /dev/urandom >large')
  await fleet.run('volume backup pvc/data -n full')
  const before = await app.locate('data')
  const staging = '/var/lib/flotilla/agent/volumes/.transfers'
  await fleet.on(before.machine, `mkdir -p ${staging}; mount -t tmpfs -o size=1m tmpfs ${staging}`)
  const { code, stderr } = await fleet.attempt('volume restore pvc/data -n full')
  await fleet.on(before.machine, `umount -l ${staging}`)
  assert.equal([code, /no space left|disk is full/i.test(stderr)], [1, true], stderr)
  assert.equal([await app.locate('data'), (await app.readyPod('app-0')).metadata.uid], [before, app.pod.metadata.uid])
  await fleet.run('volume restore pvc/data -n full')
})

test("a Unit's state directories are restored, which requires the permission to edit it", async () => {
  const service = ['ExecStart=/bin/sleep infinity', 'DynamicUser=yes', 'StateDirectory=notes other/nested']
  await fleet.apply({ 'notes.service': { service } })
  const [machine = ''] = await fleet.activeOn('notes.service')
  const write = (text: string) => fleet.on(machine, `echo ${text} | tee /var/lib/notes/f /var/lib/other/nested/f`)
  await write('first')
  await fleet.run('volume backup unit/notes.service')
  await write('second')
  const pid = await fleet.mainPid('notes.service', machine)
  await fleet.run('volume restore unit/notes.service')
  const files = '/var/lib/notes/f /var/lib/other/nested/f /var/lib/private/notes.replaced-*/f'
  assert.is(await fleet.on(machine, `cat ${files}`), 'first\nfirst\nsecond')
  await until(async () => ![pid, '0'].includes(await fleet.mainPid('notes.service', machine)), { what: 'a restart' })
  await fleet.kubectl('create', 'rolebinding', 'ann', '-n', 'kube-system', '--clusterrole=edit', '--user=ann')
  const spec = { unitName: 'notes.service', backupName: 'any' }
  const manifest = JSON.stringify({
    apiVersion: VolumeTransfer.apiVersion,
    kind: VolumeTransfer.kind,
    metadata: { name: 'r' },
    spec,
  })
  const refusal = await fleet.kubectl
    .given(manifest, 'create', '--as=ann', '-n', 'kube-system', '-f', '-')
    .catch(String)
  assert.match(refusal, 'cannot update resource "units"')
})

test('a claim is restored on another machine while its own is lost', async () => {
  const { admin } = fleet.product
  const app = await startBackedUp('lost')
  const old = await app.locate('data')
  await using faults = labFaults(fleet.product)
  await faults.freeze(old.machine)
  const isLost = async () => (await admin.get(Pod, 'app-0', { namespace: 'lost' })).status?.phase === 'Unknown'
  await until(isLost, { what: 'the machine is lost', ...SLOW })
  await fleet.run('volume restore pvc/data -n lost')
  await app.readyPod('app-0', old.machine === 'm1' ? 'm2' : 'm1')
  assert.is(await app.inVolume('cat f'), 'first')
  await faults.thaw(old.machine)
  assert.is((await admin.get(PersistentVolume, old.volumeName)).status?.phase, 'Released')
  assert.is(await faults.inside(old.machine, `cat ${old.path}/f`), 'second')
})

test.run()
