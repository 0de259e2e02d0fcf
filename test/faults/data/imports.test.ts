// deadline: 400 s
/** Imports and exports on lab machines, with running pods and killed processes. */
import { readdirSync } from 'node:fs'
import { join } from 'node:path'
import * as assert from 'uvu/assert'
import { VolumeTransfer } from '../../../crds/index.ts'
import { isFinished } from '../../../crds/machine/volume-transfer.ts'
import { createOddFiles, describeFiles, shell } from '../../support/backups/odd-files.ts'
import { buildClaimPod, claimWorkloads, IDLE } from '../../support/lab/claim-workloads.ts'
import { labFaults } from '../../support/lab/lab-faults.ts'
import { startKillableControllers } from '../../support/processes/kills.ts'
import { startProcess } from '../../support/processes/process.ts'
import { startFlotilla } from '../../support/processes/product.ts'
import { suiteOf } from '../../support/requirements.ts'
import { tempDir } from '../../support/temp-dir.ts'
import { until } from '../../support/until.ts'
import { type BackupLab, DATA_REQUIREMENTS, SLOW, startBackupLab } from './lab.ts'

const test = suiteOf('imports and exports', { needs: [...DATA_REQUIREMENTS, 'attr'] })
const VOLUMES = '/var/lib/flotilla/agent/volumes'
/** At any instant, the last number in `first` is that in `second`, or the next. */
const COUNTER =
  'trap "exit 0" TERM; for ((n = 1; ; n++)); do echo $n >>/data/first; echo $n >>/data/second; /usr/bin/sleep 0.01; done'
let fleet: BackupLab
let original: string

test.before(async () => {
  fleet = await startBackupLab(2, ['--lease-duration', '30s', '--controllers', 'separate'])
  original = await createOddFiles(tempDir())
})
test.after(() => fleet?.[Symbol.asyncDispose]())

/** Unlike `fleet.on`, it does not depend on the agent. */
async function onMachine(machine: string, script: string): Promise<string> {
  return (await labFaults(fleet.product).inside(machine, script)).trim()
}

/** Starts an import whose input stalls after its first file, and waits until the agent has that file. */
async function startStalledImport(namespace: string, machine: string) {
  const directory = tempDir()
  await shell(directory, 'head -c 1M /dev/urandom >arrived; tar -cf whole.tar arrived; mkfifo pipe')
  const writer = await startProcess(['sh', '-c', 'exec >pipe; cat whole.tar; exec sleep 600'], { cwd: directory })
  const args = ['volume', 'import', `pvc/${namespace}/data`, '--from', join(directory, 'pipe')]
  const command = await startFlotilla(args, fleet.product.kubeconfig)
  await until(() => onMachine(machine, `ls ${VOLUMES}/.transfers/*/upload/arrived`), { what: 'the upload', ...SLOW })
  return { command, writer }
}

async function assertUntouched(app: Awaited<ReturnType<BackupLab['startApplication']>>): Promise<void> {
  const { namespace = '', uid } = app.pod.metadata
  const isOver = async () => (await fleet.admin.list(VolumeTransfer, { namespace })).items.every(isFinished)
  await until(isOver, { what: 'no transfer is stuck', ...SLOW })
  const isClean = async () => (await onMachine(app.machine, `ls -A ${VOLUMES}/.transfers`)) === ''
  await until(isClean, { what: 'the staged files are removed', ...SLOW })
  assert.is(await app.exec('ls /data; cat /data/f'), 'f\nold')
  assert.is((await app.readyPod('app-0')).metadata.uid, uid)
}

test('claims that are imported before their workload exists end up in one pod, and export unchanged', async () => {
  for (const claim of ['data', 'wal']) await fleet.run(`volume import pvc/${claim} -n early --from ${original}`)
  const app = claimWorkloads(fleet.admin, 'early')
  await app.createSet('app', buildClaimPod(IDLE, ['data', 'wal']))
  await app.readyPod('app-0')
  const copy = join(tempDir(), 'copy')
  assert.match(await fleet.run(`volume export pvc/early/wal --to ${copy}`), 'the application was paused for')
  assert.is(await describeFiles(copy), await describeFiles(original))
})

test('a killed client, a killed agent and a full disk leave the application running on its data', async () => {
  const app = await fleet.startApplication('killed')
  await app.exec('echo old >/data/f')

  const first = await startStalledImport('killed', app.machine)
  await first.command.crash()
  await first.writer.stop()
  await assertUntouched(app)

  const second = await startStalledImport('killed', app.machine)
  await labFaults(fleet.product).killAgent(app.machine)
  await second.command.waitForLine(/was not imported: .*the agent restarted during the upload/, SLOW)
  await second.writer.stop()
  assert.is((await second.command.exited).code, 1)
  await assertUntouched(app)

  const large = tempDir()
  await shell(large, 'mkdir source; head -c 20M /dev/zero >source/zeros; tar -C source -czf source.tgz .')
  await onMachine(app.machine, `mount -t tmpfs -o size=4m tmpfs ${VOLUMES}/.transfers`)
  try {
    for (const source of ['source', 'source.tgz']) {
      const { code, stderr } = await fleet.attempt(`volume import pvc/killed/data --from ${large}/${source}`)
      assert.match(stderr, /was not imported: .*(there is no room|the disk is full)/)
      assert.is(code, 1)
    }
    await assertUntouched(app)
  } finally {
    await onMachine(app.machine, `umount -l ${VOLUMES}/.transfers`)
  }
})

test('an import completes although the controllers are killed at each step, and can be reverted', async () => {
  const app = await fleet.startApplication('steps')
  await app.exec('echo old >/data/f')
  {
    await using controllers = await startKillableControllers(fleet.product, ['--lease-duration', '30s'])
    await using kills = await controllers.killAtEachStep(VolumeTransfer, ({ metadata, status }) =>
      metadata.namespace === 'steps' ? status?.phase : undefined,
    )
    await fleet.run(`volume import pvc/steps/data --from ${original}`)
    assert.ok(kills.steps.includes('Switching'), kills.steps.join())
  }
  assert.is(await app.exec('cat /data/hard-link; stat -c "%u %a" /data'), 'rows\n999 700')
  await fleet.run('volume revert pvc/steps/data')
  assert.is(await app.exec('cat /data/f'), 'old')
})

test('the export of a busy volume is from one instant, or says that it is not, and leaves nothing if it fails', async () => {
  const app = await fleet.startApplication('busy', ['data'], COUNTER)
  await app.exec('head -c 60M /dev/urandom >/data/large; echo postmaster >/data/postmaster.pid')
  const exports = tempDir()
  await fleet.run(`volume export pvc/busy/data --to ${exports}/copy`)
  const [first = 0, second = 0] = (await shell(exports, 'tail -qn 1 copy/first copy/second')).split('\n').map(Number)
  assert.ok(second > 0 && [0, 1].includes(first - second), `${first} and ${second}`)
  assert.match(await shell(exports, 'md5sum <copy/large'), await app.exec('md5sum </data/large'))

  assert.match(await fleet.run(`volume export pvc/busy/data --to ${exports}/live.tar --allow-live`), 'not consistent')
  const refused = await fleet.attempt(`volume import pvc/busy/copy --from ${exports}/live.tar`)
  assert.match(refused.stderr, 'PostgreSQL is running')
  await fleet.run(`volume export pvc/busy/data --to ${exports}/paused.tar`)
  await fleet.run(`volume import pvc/busy/copy --from ${exports}/paused.tar`)

  const failed = await fleet.attempt(`volume export pvc/busy/data --to ${exports}/short.tar --max-pause 1ms`)
  assert.match(failed.stderr, /was not exported: .*raise --max-pause/)
  assert.is(failed.code, 1)
  assert.equal(readdirSync(exports).sort(), ['copy', 'live.tar', 'paused.tar'])
  assert.is(await onMachine(app.machine, 'ls -A /var/lib/flotilla/agent/backup-staging'), '')
  const count = Number(await app.exec('tail -n 1 /data/second'))
  await until(async () => Number(await app.exec('tail -n 1 /data/second')) > count, { what: 'the thaw', ...SLOW })
})

test.run()
