/** The disk guard on a small disk that holds only volumes. The test writes the files that the pods would. */
import { mkdirSync, rmSync, statSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import * as assert from 'uvu/assert'
import type { Pod } from '../../../crds/kubernetes/index.ts'
import { openPressureMonitor } from '../../../node-agent/pods/pressure/monitor.ts'
import { DiskGuard } from '../../../node-agent/pressure/disk/guard.ts'
import { openOffenders } from '../../../node-agent/pressure/offenders.ts'
import { Workloads } from '../../../node-agent/pressure/workloads.ts'
import { smallTmpfs } from '../../support/disks/small-disk.ts'
import { log } from '../../support/log.ts'
import { copyOn } from '../../support/objects/running-objects.ts'
import { suiteOf } from '../../support/requirements.ts'
import { tempDir } from '../../support/temp-dir.ts'
import { until } from '../../support/until.ts'

const test = suiteOf('disk writers', { needs: ['root'] })

function podWithClaim(name: string, claimName: string): Pod {
  const ownerReferences = [{ kind: 'ReplicaSet', name: claimName, uid: claimName, controller: true }]
  const containers = [{ name: 'c', volumeMounts: [{ name: 'v', mountPath: '/v' }] }]
  const spec = { containers, restartPolicy: 'Always', volumes: [{ name: 'v', persistentVolumeClaim: { claimName } }] }
  return { metadata: { name, namespace: 'default', uid: name, ownerReferences }, spec } as unknown as Pod
}

test('the growing claim is held and named on a disk of its own, also after a restart, until its directory is replaced', async () => {
  await using disk = await smallTmpfs(64)
  const write = (path: string, mebibytes: number) =>
    writeFileSync(join(disk.directory, path), Buffer.alloc(mebibytes * 2 ** 20))
  const copies = ['db', 'uploads'].map((name) => {
    const paths = [join(disk.directory, name)]
    mkdirSync(join(disk.directory, name))
    return copyOn('m1', `pvc/default/${name}`, { role: 'Current', report: { state: 'Present', paths } })
  })
  write('db/base', 30)
  const [db, uploads] = [podWithClaim('db-1', 'db'), podWithClaim('uploads-1', 'uploads')]
  const shared = { dataDir: tempDir(), listCopies: () => copies }
  const pressure = await openPressureMonitor({ ...shared, evictionHard: 'nodefs.available<24Mi' })
  const control = {
    list: () => [db, uploads],
    observed: () => new Map(),
    evict: () => assert.unreachable(),
    listKeptVolumes: () => [],
  }
  const workloads = new Workloads({ pods: () => control, units: () => [], slices: undefined })
  const startAgent = async () => {
    const offenders = await openOffenders({ ...shared, events: { record: () => undefined }, log })
    const guard = new DiskGuard({ ...shared, workloads, machineName: 'm1', pressure, offenders, log })
    const stopping = new AbortController()
    const running = guard.start(stopping.signal)
    const stop = async () => {
      stopping.abort()
      await running
      await offenders.flush()
    }
    return { offenders, guard, stop }
  }
  let { offenders, guard, stop } = await startAgent()
  try {
    let count = 0
    const grow = (): string | undefined => {
      write(`uploads/${count++}`, 0.25)
      return guard.findHold(uploads)?.message
    }
    assert.match(await until(grow, { what: 'the writer is held', timeoutMs: 30_000 }), 'the claim uploads')
    await stop()
    ;({ offenders, guard, stop } = await startAgent())
    const findSuccessorHold = () => guard.findHold(podWithClaim('uploads-2', 'uploads'))?.message
    assert.match(findSuccessorHold() ?? '', 'the claim uploads')
    assert.is(guard.findHold(db), undefined)
    const reports = offenders.list().map(({ workload, action }) => `${workload} ${action}`)
    assert.equal(reports, ['default/ReplicaSet/uploads Stopped'])
    const { dev } = statSync(disk.directory)
    await until(() => guard.hasHolds([dev]), { what: 'the level of the disk' })
    assert.not(guard.hasHolds([dev + 1]))
    rmSync(join(disk.directory, 'uploads'), { recursive: true })
    await until(() => offenders.list().length === 0, { what: 'the report ends' })
    assert.equal([guard.findHold(uploads), guard.hasHolds([dev])], [undefined, false])
  } finally {
    await stop()
  }
})

test.run()
