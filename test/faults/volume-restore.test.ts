// deadline: 900 s
/** `flotilla volume restore` and `discard`, with restic and a REST server. */
import * as assert from 'uvu/assert'
import { Namespace, PersistentVolume, Pod, VolumeTransfer } from '../../crds/index.ts'
import { isFinished } from '../../crds/machine/volume-transfer.ts'
import { formatTime } from '../../lib/time/format.ts'
import { type Storage, startRestServer } from '../support/backups/backup-repository.ts'
import { buildClaimPod, claimWorkloads, IDLE } from '../support/lab/claim-workloads.ts'
import { labFaults } from '../support/lab/lab-faults.ts'
import { type LabFleet, startLabFleet } from '../support/lab/lab-fleet.ts'
import { flotilla } from '../support/processes/product.ts'
import { suiteOf } from '../support/requirements.ts'
import { until } from '../support/until.ts'

const test = suiteOf('restoring volumes', { needs: ['lab', 'nftables', 'docker', 'kubectl', 'restic', 'rclone'] })
const SLOW = { timeoutMs: 120_000 }
let fleet: LabFleet
let storage: Storage

const attempt = (command: string) => flotilla(command.split(' '), { ...fleet.product, ...SLOW })
async function run(command: string): Promise<string> {
  const { code, stdout, stderr } = await attempt(command)
  assert.is(code, 0, `${command}: ${stdout}${stderr}`)
  return stdout + stderr
}

test.before(async () => {
  fleet = await startLabFleet(2)
  storage = await startRestServer(
    await fleet
      .on('m1', "ip -4 -o address show eth0 | grep -oP 'inet \\K\\d+\\.\\d+\\.\\d+\\.'")
      .then((net) => `${net}1`),
  )
  await run(`volume enable-backups ${storage.flags.join(' ')}`)
})
test.after(async () => {
  await fleet?.[Symbol.asyncDispose]()
  await storage?.[Symbol.asyncDispose]()
})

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
  await run(`volume backup pvc/data -n ${namespace}`)
  await inVolume('echo second >f; touch later')
  return { ...workloads, inVolume, pod }
}

test('a restore replaces the data and restarts the pod, and the replaced data stays until it is discarded', async () => {
  const app = await startBackedUp('replace')
  const old = await app.locate('data')
  const between = formatTime(new Date())
  // A backup's time has whole seconds.
  await until(() => formatTime(new Date()) > between, { what: 'the next second' })
  await run('volume backup pvc/data -n replace')
  await run('volume restore pvc/data -n replace --as newest')
  assert.is(await app.inVolume('cat f', 'newest'), 'second')
  assert.is((await app.readyPod('app-0')).metadata.uid, app.pod.metadata.uid)
  assert.match((await attempt('volume restore pvc/data -n replace --as newest')).stderr, 'already exists')
  assert.match((await attempt('volume restore pvc/data -n replace --at 2d')).stderr, 'no backup that old')
  const output = await run(`volume restore pvc/data -n replace --at ${between}`)
  const [discard = ''] = /volume discard \S+ --copy \S+/.exec(output) ?? []
  assert.ok(discard, output)
  assert.is.not((await app.readyPod('app-0', old.machine)).metadata.uid, app.pod.metadata.uid)
  assert.is(await app.inVolume('ls; cat f; stat -c "%u %g %a" .'), 'f\nfirst\n70 71 750')
  assert.is(await fleet.on(old.machine, `cat ${old.path}/f`), 'second')
  assert.match((await attempt('volume discard pvc/data -n replace')).stderr, 'newer than the restored backup')
  await run(discard)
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
  const draft = { metadata: { name: 'foreign' }, spec: { claimName: 'data', backupName } }
  await admin.create(VolumeTransfer, draft, { namespace: 'default' })
  const read = () => admin.get(VolumeTransfer, 'foreign', { namespace: 'default' })
  await until(async () => isFinished(await read()), { what: 'the refusal' })
  assert.match((await read()).status?.message ?? '', 'no completed backup')
  await admin.delete(Namespace, 'deleted')
  await until(() => admin.get(Namespace, 'deleted').then(() => false, Boolean), { what: 'no namespace', ...SLOW })
  await run('volume restore pvc/data -n deleted')
  await app.createSet('app', buildClaimPod(IDLE, ['data']))
  await app.readyPod('app-0')
  assert.is(await app.inVolume('cat f'), 'first')
  assert.match(await fleet.kubectl('get', 'pvc', '-n', 'deleted'), /Bound .* 2Gi .* local-path/)
})

test('a full disk fails a restore and changes nothing, and a retry works', async () => {
  const app = await startBackedUp('full')
  await app.inVolume('head -c 5M /dev/urandom >large')
  await run('volume backup pvc/data -n full')
  const before = await app.locate('data')
  const staging = '/var/lib/flotilla/agent/volumes/.transfers'
  await fleet.on(before.machine, `mkdir -p ${staging}; mount -t tmpfs -o size=1m tmpfs ${staging}`)
  const { code, stderr } = await attempt('volume restore pvc/data -n full')
  await fleet.on(before.machine, `umount -l ${staging}`)
  assert.equal([code, /no space left|disk is full/i.test(stderr)], [1, true], stderr)
  assert.equal([await app.locate('data'), (await app.readyPod('app-0')).metadata.uid], [before, app.pod.metadata.uid])
  await run('volume restore pvc/data -n full')
})

test("a Unit's state directories are restored, which requires the permission to edit it", async () => {
  const service = ['ExecStart=/bin/sleep infinity', 'DynamicUser=yes', 'StateDirectory=notes other/nested']
  await fleet.apply({ 'notes.service': { service } })
  const [machine = ''] = await fleet.activeOn('notes.service')
  const write = (text: string) => fleet.on(machine, `echo ${text} | tee /var/lib/notes/f /var/lib/other/nested/f`)
  await write('first')
  await run('volume backup unit/notes.service')
  await write('second')
  const pid = await fleet.mainPid('notes.service', machine)
  await run('volume restore unit/notes.service')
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
  await run('volume restore pvc/data -n lost')
  await app.readyPod('app-0', old.machine === 'm1' ? 'm2' : 'm1')
  assert.is(await app.inVolume('cat f'), 'first')
  await faults.thaw(old.machine)
  assert.is((await admin.get(PersistentVolume, old.volumeName)).status?.phase, 'Released')
  assert.is(await faults.inside(old.machine, `cat ${old.path}/f`), 'second')
})

test.run()
