/** Crashed hosts, silent machines, workloads in their grace period, and a lost store. */
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { createDiagnoser } from '../../../../api-server/diagnosis/index.ts'
import { MACHINE_LEASES } from '../../../../crds/group.ts'
import { KINDS } from '../../../../crds/index.ts'
import { deployment, manifest, podSpec, workload } from '../../../support/objects/workload-objects.ts'
import {
  ago,
  assessFirst,
  condition,
  crashes,
  createTestDiagnoser,
  M1,
  machine,
  NOW,
  ownedBy,
  pod,
  READY,
  running,
  stored,
} from './fixtures.ts'
import { createMemorySource } from './memory-source.ts'

const test = suite('outages')

test('exits that crashes of the host have caused are not a crash loop', async () => {
  const assessExit = async (reason: string) => {
    const lastState = { terminated: { exitCode: 255, reason, startedAt: ago(40), finishedAt: ago(10) } }
    const { assessment } = await assessFirst([pod({ ...running(5), restartCount: 3, lastState }, { isReady: true })])
    return assessment.cause?.reason
  }
  assert.equal([await assessExit('Error'), await assessExit('HostCrashed')], ['CrashLoopBackOff', undefined])
})

for (const kind of ['Pod', 'StatefulSet', 'DaemonSet'])
  test(`a ${kind} that crashes at each start is down even while it is Ready`, async () => {
    const machines = { desiredNumberScheduled: 1, currentNumberScheduled: 1, numberAvailable: 1 }
    const status = kind === 'DaemonSet' ? machines : { replicas: 1, availableReplicas: 1 }
    const owners = kind === 'Pod' ? [] : [stored(workload(kind, 'web', podSpec()), status)]
    const isDown = async (lastRunSeconds: number, runSeconds: number) => {
      const lastState = { terminated: { exitCode: 1, startedAt: ago(30 + lastRunSeconds), finishedAt: ago(30) } }
      const metadata = owners[0] ? ownedBy(owners[0]) : {}
      const restarted = pod({ ...running(runSeconds), restartCount: 3, lastState }, { isReady: true, metadata })
      const { assessment } = await assessFirst([...owners, restarted])
      assert.is(assessment.cause?.reason, 'CrashLoopBackOff')
      return assessment.isDown === true
    }
    assert.equal([await isDown(5, 1), await isDown(5, 12), await isDown(60, 1)], [true, false, false])
  })

test('a pod that crashes at each start does not hide the healthy pods of its DaemonSet', async () => {
  const assess = async (machines: number, maxSurge: number) => {
    const status = {
      desiredNumberScheduled: machines,
      currentNumberScheduled: machines,
      updatedNumberScheduled: machines,
      numberAvailable: machines,
    }
    const updateStrategy = { rollingUpdate: { maxSurge } }
    const set = stored(workload('DaemonSet', 'web', podSpec(), { updateStrategy }), status)
    const crashing = pod({ ...running(1), ...crashes(3) }, { isReady: true, metadata: ownedBy(set) })
    const { assessment } = await assessFirst([set, crashing])
    return [assessment.verdict, assessment.isDown]
  }
  assert.equal(await assess(3, 0), ['has 2 of 3 pods available', undefined])
  assert.equal(await assess(1, 1), ['has 1 of 1 pods available', undefined])
})

test('one crash of a host is a notice, and repeated ones are a problem', async () => {
  const countEntries = async (reason: string) => {
    const { report } = await assessFirst([
      machine({ conditions: [READY, condition('HostCrashed', 'True', 5, reason)] }),
    ])
    return [report.notices, report.problems].map((all) => all.filter(({ object }) => object.name === 'm1').length)
  }
  assert.equal(await countEntries('UncleanShutdown'), [1, 0])
  assert.equal(await countEntries('RepeatedCrashes'), [0, 1])
})

test('a workload is down during its grace period if no replica is available', async () => {
  const isDown = async (availableReplicas: number) => {
    const web = stored(deployment('web', podSpec(), { replicas: 2 }), { replicas: 2, availableReplicas })
    return (await assessFirst([web])).report.progressing.map((notice) => notice.isDown)
  }
  assert.equal([await isDown(0), await isDown(1)], [[true], [undefined]])
})

test('a workload is down as soon as its only pod is, although its own status is outdated', async () => {
  const status = { replicas: 1, readyReplicas: 1, availableReplicas: 1, updatedReplicas: 1 }
  const database = stored(workload('StatefulSet', 'db', podSpec()), status)
  const { report } = await assessFirst([database, pod({}, { seconds: 5, metadata: ownedBy(database) })])
  assert.equal(
    report.progressing.map(({ isDown }) => isDown),
    [true],
  )
})

test('a machine is silent by the arrival of its heartbeat, whatever its own clock says', async () => {
  const countSilent = async (arrivedSeconds: number, claimedSeconds: number) => {
    const spec = { leaseDurationSeconds: 40, renewTime: ago(claimedSeconds) }
    const lease = stored(manifest('coordination.k8s.io/v1', 'Lease', 'm1', { spec }), {}, { namespace: MACHINE_LEASES })
    const findHeartbeatArrival = () => ({ atMs: Date.parse(ago(arrivedSeconds)), isObserved: true })
    const diagnoser = createDiagnoser({ ...createMemorySource(KINDS, [M1, lease]), findHeartbeatArrival }, () => NOW)
    const { progressing } = await diagnoser.fleet({ canRead: () => true, controlPlane: undefined })
    return progressing.filter(({ isDown }) => isDown).length
  }
  assert.equal([await countSilent(21, 0), await countSilent(10, 600)], [1, 0])
})

test('a caller who may not see the servers is told that the store is down', async () => {
  const [diagnoser] = createTestDiagnoser([])
  const storeOutage = { reason: 'StoreUnavailable', message: 'no quorum' }
  const { problems } = await diagnoser.fleet({ canRead: () => false, controlPlane: undefined, storeOutage })
  assert.equal(
    problems.map(({ cause }) => cause.reason),
    ['StoreUnavailable'],
  )
})

test.run()
