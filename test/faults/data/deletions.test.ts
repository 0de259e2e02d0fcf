// deadline: 900 s
/** Deleted claims on real machines. `test/simulation/scenarios/deletions.ts` covers the passing of the seven days. */

import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import * as assert from 'uvu/assert'
import { DataCopy, Namespace, PersistentVolume, PersistentVolumeClaim, Pod } from '../../../crds/index.ts'
import { SCRATCH } from '../../../crds/keys/volumes.ts'
import type { FleetReport } from '../../../lib/domain/diagnosis/report.ts'
import { buildClaimPod, claimWorkloads, IDLE } from '../../support/lab/claim-workloads.ts'
import { suiteOf } from '../../support/requirements.ts'
import { tempDir } from '../../support/temp-dir.ts'
import { until } from '../../support/until.ts'
import { type BackupLab, commandsAs, DATA_REQUIREMENTS, SLOW, startBackupLab } from './lab.ts'

const test = suiteOf('deleted claims', { needs: DATA_REQUIREMENTS })
const VOLUMES = '/var/lib/flotilla/agent/volumes'
let fleet: BackupLab

test.before(async () => {
  fleet = await startBackupLab()
  await fleet.on('m1', `mkdir -p ${VOLUMES}; mount -t tmpfs -o size=300m,mode=700 tmpfs ${VOLUMES}`)
  await fleet.run('cordon m2')
})
test.after(() => fleet?.[Symbol.asyncDispose]())

const exists = async (path: string | undefined) =>
  (await fleet.on('m1', `if test -e ${path}; then echo yes; fi`)) === 'yes'
const readStatus = async (): Promise<FleetReport> => JSON.parse((await fleet.attempt('status --all -o json')).stdout)

async function createTenant(namespace: string) {
  const { stdout } = await fleet.attempt(`user create ${namespace} --role edit -n ${namespace}`)
  const kubeconfig = join(tempDir(), 'kubeconfig')
  writeFileSync(kubeconfig, stdout)
  return commandsAs({ kubeconfig })
}

async function stop(namespace: string) {
  await fleet.kubectl('scale', 'statefulset/app', '--replicas=0', '-n', namespace)
  await until(async () => (await fleet.admin.list(Pod, { namespace })).items.length === 0, { what: 'no pods', ...SLOW })
}

test('a tenant reverts the deletion of two unused claims, whose volumes are gone', async () => {
  const app = await fleet.startApplication('shop', ['data', 'wal'])
  const tenant = await createTenant('shop')
  await app.exec('echo rows >/data/orders; echo log >/wal/1')
  for (const round of ['first', 'second']) {
    const { volumeName } = await app.locate('data')
    await stop('shop')
    await fleet.kubectl('delete', 'pvc', '--all', '-n', 'shop')
    await until(async () => (await fleet.admin.list(PersistentVolume)).items.length === 0, {
      what: 'no volumes',
      ...SLOW,
    })
    const isListed = async () =>
      (await tenant.run('volume list')).match(/its claim was deleted; kept until 2/g)?.length === 2
    await until(isListed, { what: `the ${round} listing`, ...SLOW })
    assert.match(await tenant.run('volume discard pvc/data'), `--copy ${volumeName}`)
    assert.equal((await readStatus()).problems, [])

    await tenant.run('volume revert pvc/data')
    await fleet.kubectl('scale', 'statefulset/app', '--replicas=1', '-n', 'shop')
    assert.is(await app.exec('cat /data/orders /wal/1'), 'rows\nlog')
  }
  await stop('shop')
})

test('the data of a stopped application survives its namespace', async () => {
  const first = await fleet.startApplication('pruned')
  await first.exec('echo rows >/data/orders')
  await stop('pruned')
  await fleet.kubectl('delete', 'namespace', 'pruned')
  const second = await fleet.startApplication('pruned')
  await until(async () => (await fleet.run('volume list -n pruned')).includes('was deleted'), {
    what: 'the copy',
    ...SLOW,
  })
  await fleet.run('volume revert pvc/pruned/data')
  assert.is(await second.exec('cat /data/orders'), 'rows')
  await stop('pruned')
})

test('the claims of a scratch namespace are erased with it', async () => {
  const app = await fleet.startApplication('preview')
  await app.exec('echo rows >/data/orders')
  const { path } = await app.locate('data')
  await fleet.kubectl('annotate', 'namespace', 'preview', `${SCRATCH}=true`)
  await fleet.kubectl('delete', 'namespace', 'preview')
  await until(async () => !(await exists(path)), { what: 'the erasure', ...SLOW })
})

/** Each run writes 512 KiB to each of its claims. Odd runs delete them while the pod uses them. */
async function runBuild(number: number, claimCount: number) {
  const usedPercent = async () => Number.parseInt(await fleet.on('m1', `df --output=pcent ${VOLUMES} | tail -n 1`), 10)
  // The agent erases until 83.5% are used, and stops a writer at 90%. A run of 25 claims adds 4.2%.
  await until(async () => (await usedPercent()) <= 85, { what: 'room for the next run', ...SLOW })
  const inside = { namespace: 'ci' }
  const workloads = claimWorkloads(fleet.admin, 'ci')
  const claims = Array.from({ length: claimCount }, (_, index) => `run-${number}-${index}`)
  await Promise.all(claims.map((claim) => workloads.createClaim(claim)))
  const script = `for dir in /run-*; do /usr/bin/head -c 512K /dev/zero >$dir/file || exit; done; : >/dev/shm/done; ${IDLE}`
  const spec = buildClaimPod(script, claims)
  for (const container of spec.containers)
    container.readinessProbe = { exec: { command: ['/usr/bin/test', '-e', '/dev/shm/done'] }, periodSeconds: 1 }
  await fleet.admin.create(Pod, { metadata: { name: `build-${number}` }, spec }, inside)
  const { status } = await workloads.readyPod(`build-${number}`)
  assert.is(status?.containerStatuses?.[0]?.restartCount, 0, 'no write has failed')
  const { path } = await workloads.locate(`run-${number}-0`)
  const deleteClaims = () =>
    Promise.all(claims.map((claim) => fleet.admin.delete(PersistentVolumeClaim, claim, inside)))
  if (number % 2 === 1) await deleteClaims()
  await fleet.kubectl('delete', 'pod', `build-${number}`, '-n', 'ci')
  if (number % 2 === 0) await deleteClaims()
  return path
}

test('1,000 deleted claims neither fill the disk nor flood the status, and a reported copy stays', async () => {
  const lost = await fleet.startApplication('lost')
  await lost.exec('echo rows >/data/orders')
  const { path: reported } = await lost.locate('data')
  await fleet.kubectl('delete', 'namespace', 'lost')
  await fleet.startApplication('lost')
  await until(async () => (await readStatus()).problems.length === 1, { what: 'the problem', ...SLOW })

  await fleet.admin.create(Namespace, { metadata: { name: 'ci' } })
  const paths = []
  for (let number = 0; number < 40; number++) paths.push(await runBuild(number, 25))

  const hasSettled = async () => {
    const { problems, notices } = await readStatus()
    const ofMachine = notices.filter(({ object }) => object.kind === 'Machine').map(({ message }) => message)
    assert.equal(
      problems.map(({ cause }) => cause.reason),
      ['StateLost'],
    )
    assert.match(ofMachine.join(), /deleted data was erased before its seven days had passed.* pvc\/ci\/run-/)
    return notices.length < 10
  }
  await until(hasSettled, { what: 'one problem and the notice', ...SLOW })
  assert.equal([await exists(reported), await exists(paths[0]), await exists(paths.at(-1))], [true, false, true])
  const { items } = await fleet.admin.list(DataCopy, { namespace: 'ci' })
  assert.ok(items.length > 400, `${items.length} copies remain, although the disk has room for 500`)
})

test.run()
