// deadline: 400 s
/** The methods of a backup on a real machine, with a Unit and a pod that write continuously, and an agent that fails. */
import * as assert from 'uvu/assert'
import { BackupPolicy, Event, Machine, PersistentVolumeClaim, Pod, Unit, VolumeBackup } from '../../../crds/index.ts'
import { isReady } from '../../../lib/domain/workloads/pod-state.ts'
import { type Storage, startRestServer } from '../../support/backups/backup-repository.ts'
import { FAULT_REQUIREMENTS, type LabFaults, labFaults } from '../../support/lab/lab-faults.ts'
import { importBusyboxScript } from '../../support/pods/import-busybox.ts'
import { flotilla, type Product, startProduct } from '../../support/processes/product.ts'
import { suiteOf } from '../../support/requirements.ts'
import { removeTree } from '../../support/temp-dir.ts'
import { until } from '../../support/until.ts'

const test = suiteOf('consistent backups', { needs: [...FAULT_REQUIREMENTS, 'docker', 'restic', 'rclone'] })
const IN_DEFAULT = { namespace: 'default' }
const SLOW = { timeoutMs: 90_000 }
const UNIT = 'unit/counter.service'
/** Appends each number to `a` and then to `z`, so that `a` is ahead by at most one line at any instant. */
const WRITER = 'i=0; while :; do i=$((i+1)); echo $i >>a; echo $i >>z; sleep 0.01; done'
const FREEZER = '$(find /sys/fs/cgroup -path "*/counter.service/cgroup.freeze")'
let product: Product
let faults: LabFaults
let storage: Storage

const cli = (line: string) => flotilla(line.split(' '), { ...product, ...SLOW })
const on = (script: string) => faults.inside('m1', script, SLOW)
const setPolicy = (spec: object) => product.admin.patch(BackupPolicy, 'test', { type: 'merge', body: { spec } })

async function backUp(source: string) {
  const { stdout, stderr, code } = await cli(`volume backup ${source} -o json`)
  assert.is(code, 0, stderr)
  return (JSON.parse(stdout) as VolumeBackup).status ?? {}
}

async function assertConsistent(source: string): Promise<void> {
  const { snapshotID, pauseSeconds = 0 } = await backUp(source)
  const listing = (await cli(`volume restic ls ${snapshotID} --no-lock`)).stdout
  const linesOf = async (name: string) => {
    const path = listing.split('\n').find((line) => line.endsWith(`/${name}`))
    return (await cli(`volume restic dump ${snapshotID} ${path} --no-lock`)).stdout.split('\n').length
  }
  const [a, z] = [await linesOf('a'), await linesOf('z')]
  assert.ok(pauseSeconds > 0 && z > 1 && (a === z || a === z + 1), `a has ${a} lines and z ${z}`)
}

/** Starts a backup of the Unit that cannot finish its pause, because tar hangs once. */
async function startStuckBackup() {
  await on(`printf '#!/bin/sh\\numount -l /usr/bin/tar; exec sleep 600\\n' >/var/hanging-tar
chmod +x /var/hanging-tar; mount --bind /var/hanging-tar /usr/bin/tar`)
  const result = cli(`volume backup ${UNIT}`)
  await on('while grep -q /usr/bin/tar /proc/self/mountinfo; do sleep 0.05; done')
  assert.is(await on(`cat ${FREEZER}`), '1')
  return { result }
}

const untilThawed = () =>
  until(async () => (await on(`cat ${FREEZER}`)) === '0', { what: 'the thaw', timeoutMs: 15_000 })

test.before(async () => {
  product = await startProduct(['up', '--machines', '1'])
  faults = labFaults(product)
  const { admin } = product
  const address = (await admin.get(Machine, 'm1')).status?.agent?.address ?? ''
  storage = await startRestServer(address.replace(/\d+$/, '1'))
  await on(importBusyboxScript('busybox:1'))
  const start = `ExecStart=/bin/sh -c '${WRITER.replaceAll('$', '$$$$')}'`
  const content = `[Service]\nDynamicUser=yes\nStateDirectory=%N\nWorkingDirectory=/var/lib/counter\n${start}\n`
  await admin.create(Unit, { metadata: { name: 'counter.service' }, spec: { content } })
  const claim = { accessModes: ['ReadWriteOnce'], resources: { requests: { storage: '1Gi' } } }
  await admin.create(PersistentVolumeClaim, { metadata: { name: 'data' }, spec: claim } as never, IN_DEFAULT)
  const container = {
    name: 'c',
    image: 'busybox:1',
    workingDir: '/data',
    command: ['sh', '-c', WRITER],
    livenessProbe: { exec: { command: ['true'] }, periodSeconds: 1, timeoutSeconds: 20, failureThreshold: 1 },
    volumeMounts: [{ name: 'data', mountPath: '/data' }],
  }
  const spec = { containers: [container], volumes: [{ name: 'data', persistentVolumeClaim: { claimName: 'data' } }] }
  await admin.create(Pod, { metadata: { name: 'counter' }, spec } as never, IN_DEFAULT)
  await until(async () => isReady(await admin.get(Pod, 'counter', IN_DEFAULT)), { what: 'the pod', ...SLOW })
  await admin.create(BackupPolicy, { metadata: { name: 'test' }, spec: { claims: {}, units: {}, suspend: true } })
  const { code, stderr } = await cli(`volume enable-backups ${storage.flags.join(' ')}`)
  assert.is(code, 0, stderr)
})
test.before.each(async () => void (await setPolicy({ dump: null, freeze: null, maxPauseSeconds: 30 })))
test.after(async () => {
  await storage?.[Symbol.asyncDispose]()
  await faults?.restore()
  await product?.stop()
  if (product) removeTree(product.dataDir)
})

test('the files of a Unit and of a pod are from one instant, and the liveness probe does not fail', async () => {
  // With this file, the volumes get a first pass.
  await on('for d in /var/lib/counter/ /var/lib/flotilla/agent/volumes/pvc-*/; do head -c 40M /dev/urandom >$d/m; done')
  for (const source of [UNIT, 'pvc/data', 'pvc/data']) await assertConsistent(source)
  const [container] = (await product.admin.get(Pod, 'counter', IN_DEFAULT)).status?.containerStatuses ?? []
  const events = (await product.admin.list(Event, IN_DEFAULT)).items.map((one) => `${one.lastTimestamp} ${one.message}`)
  assert.is(container?.restartCount, 0, [JSON.stringify(container), ...events].join('\n'))
})

test('a writer outside the workload fails the backup, unless the freeze is off', async () => {
  await on(`systemd-run --unit=outsider sh -c 'while :; do echo >>/var/lib/counter/x; sleep 0.01; done'`)
  const { stderr } = await cli(`volume backup ${UNIT}`)
  await setPolicy({ freeze: false })
  const { method, pauseSeconds } = await backUp(UNIT).finally(() => void on('systemctl stop outsider'))
  assert.match(stderr, /by a process outside the workload.* in backuppolicy\/test/)
  assert.equal([method, pauseSeconds], ['Live', undefined])
})

test('a dump saves the output of its command, and nothing if the command fails', async () => {
  for (const source of [UNIT, 'pvc/data']) {
    await setPolicy({ dump: { command: ['sh', '-c', 'echo "$0"; echo noise >&2', '$whole'] } })
    const { snapshotID } = await backUp(source)
    assert.is((await cli(`volume restic dump ${snapshotID} /dump --no-lock`)).stdout, '$whole\n')
    await setPolicy({ dump: { command: ['sh', '-c', 'echo half; echo broken >&2; exit 3'] } })
    assert.match((await cli(`volume backup ${source}`)).stderr, 'exited with code 3: broken')
    await setPolicy({ dump: { command: ['sh', '-c', 'echo half; kill $$'] } })
    assert.match((await cli(`volume backup ${source}`)).stderr, 'exited with code 143')
    await setPolicy({ dump: { command: ['sh', '-c', 'echo half; exec sleep 600'], timeoutSeconds: 1 } })
    assert.match((await cli(`volume backup ${source}`)).stderr, /did not finish within 1 s.* in backuppolicy\/test/)
    await setPolicy({ dump: null })
  }
  const { stdout } = await cli('volume restic snapshots --json --no-lock --tag flotilla.method=Dump')
  assert.is(JSON.parse(stdout).length, 2)
})

test('a backup that reaches the limit fails without a second pause', async () => {
  await setPolicy({ maxPauseSeconds: 5 })
  const { result } = await startStuckBackup()
  assert.match((await result).stderr, /within the pause limit of 5 s.* in backuppolicy\/test.* wait until /)
  const { items } = await product.admin.list(VolumeBackup)
  assert.ok(items.some(({ status }) => status?.exceededPauseSeconds === 5))
})

test('the limit ends the pause while the agent hangs', async () => {
  await setPolicy({ maxPauseSeconds: 5 })
  const { result } = await startStuckBackup()
  await faults.stopAgent('m1')
  await untilThawed()
  await faults.continueAgent('m1')
  await result
})

test('a killed agent leaves nothing frozen, and the next backup succeeds', async () => {
  await setPolicy({ maxPauseSeconds: 3_600 })
  await until(async () => (await cli('volume backup pvc/data')).code === 0, { what: 'a ready machine', ...SLOW })
  const { result } = await startStuckBackup()
  // Without its agent, only the watchdog can thaw.
  await on('systemctl kill -s KILL flotilla-agent; systemctl stop flotilla-agent')
  await untilThawed()
  await on('systemctl start flotilla-agent')
  assert.match((await result).stderr, 'restarted during the backup')
  assert.is(await on('ls -A /var/lib/flotilla/agent/backup-staging'), '')
  await assertConsistent(UNIT)
})

test.run()
