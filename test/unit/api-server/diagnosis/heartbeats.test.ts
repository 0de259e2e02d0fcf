/** What the diagnosis says about a machine whose heartbeats do not confirm its Ready condition. */
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { createDiagnoser } from '../../../../api-server/diagnosis/index.ts'
import type { Viewer } from '../../../../api-server/diagnosis/source.ts'
import { CONTROLLERS_LEASE, MACHINE_LEASES } from '../../../../crds/group.ts'
import { KINDS } from '../../../../crds/index.ts'
import type { ApiObject } from '../../../../crds/kind/kind.ts'
import { manifest } from '../../../support/objects/workload-objects.ts'
import { ago, condition, LOST, machine, NOW, stored } from './fixtures.ts'
import { createMemorySource } from './memory-source.ts'

const test = suite('heartbeats')
const DAY_SECONDS = 86_400
const READY_FOR_A_DAY = condition('Ready', 'True', DAY_SECONDS)
const LEADERSHIP = { holderIdentity: 'leader', leaseDurationSeconds: 40, renewTime: ago(0) }
const LEADER = stored(manifest('coordination.k8s.io/v1', 'Lease', CONTROLLERS_LEASE, { spec: LEADERSHIP }), {})

interface Situation {
  /** Since the last heartbeat arrived, or since the server started if none has. */
  readonly silentSeconds: number
  readonly isObserved?: boolean
  readonly claimedSeconds?: number
  readonly status?: object
  readonly storeOutage?: Viewer['storeOutage']
}

async function diagnose(situation: Situation) {
  const { silentSeconds, isObserved = true, claimedSeconds = silentSeconds, storeOutage } = situation
  const subject = machine(situation.status ?? { conditions: [READY_FOR_A_DAY] })
  // Unchanged for longer than the progress deadline of a machine.
  const history = { creationTimestamp: ago(DAY_SECONDS), managedFields: [{ time: ago(DAY_SECONDS) }] }
  const unchanged = { ...subject, metadata: { ...subject.metadata, ...history } } as ApiObject
  const spec = { leaseDurationSeconds: 40, renewTime: ago(claimedSeconds) }
  const lease = stored(manifest('coordination.k8s.io/v1', 'Lease', 'm1', { spec }), {}, { namespace: MACHINE_LEASES })
  const findHeartbeatArrival = () => ({ atMs: Date.parse(ago(silentSeconds)), isObserved })
  const source = { ...createMemorySource(KINDS, [unchanged, lease, LEADER]), findHeartbeatArrival }
  const diagnoser = createDiagnoser(source, () => NOW)
  const viewer = { canRead: () => true, controlPlane: undefined, storeOutage }
  const [assessment] = (await diagnoser.objects(viewer, { objects: [{ kind: 'Machine', name: 'm1' }] })).assessments
  assert.ok(assessment)
  const { problems, progressing, notices } = await diagnoser.fleet(viewer)
  const listed = [...progressing, ...notices].filter(({ object }) => object.name === 'm1')
  return { ...assessment, problems, progressing, messages: listed.map(({ message }) => message) }
}

for (const isObserved of [true, false])
  test(`why and status agree that heartbeats are overdue, ${isObserved ? 'after one' : 'if none'} was seen`, async () => {
    const { verdict, health, tone, next, messages, problems } = await diagnose({ silentSeconds: 21, isObserved })
    assert.is(verdict, 'has sent no heartbeat for 21s, and is considered lost after 40s')
    assert.equal([health, tone, messages, problems], ['progressing', 'warn', [verdict], []])
    assert.match(next[0] ?? '', 'check that m1 is up')
  })

test('a server that has just started neither confirms a machine nor reports an outage', async () => {
  const situation = { silentSeconds: 1, isObserved: false, claimedSeconds: 600 }
  const { verdict, health, tone, messages, problems, progressing } = await diagnose(situation)
  assert.match(verdict, 'has not seen a heartbeat from it yet')
  assert.equal([health, tone, messages, problems, progressing], ['healthy', 'warn', [verdict], [], []])
})

test('a machine with a wrong clock is ready while its heartbeats arrive', async () => {
  for (const claimedSeconds of [600, -600]) {
    const { verdict, tone, messages } = await diagnose({ silentSeconds: 10, claimedSeconds })
    assert.equal([verdict, tone, messages], ['is ready', 'good', []])
  }
})

test('an outage of the store is not blamed on the machine', async () => {
  const storeOutage = { reason: 'StoreUnavailable', message: 'no quorum' }
  for (const silentSeconds of [1, 30]) {
    const { verdict, messages } = await diagnose({ silentSeconds, isObserved: false, storeOutage })
    assert.equal([verdict, messages], ['is ready', []])
  }
})

test('silence hides no failure', async () => {
  const conditions = [READY_FOR_A_DAY, condition('DiskPressure', 'True', 600)]
  const { health, tone, cause } = await diagnose({ silentSeconds: 30, status: { conditions } })
  assert.equal([health, tone, cause?.reason], ['failed', 'bad', 'DiskPressure'])
  assert.is((await diagnose({ silentSeconds: 60, status: LOST })).verdict, 'has stopped sending heartbeats')
})

test.run()
