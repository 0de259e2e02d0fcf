/** What `flotilla why` adds to a health result: a probe's last failure, and the repair for a missing program. */
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import type { ApiObject } from '../../../../crds/kind/kind.ts'
import { manifest } from '../../../support/objects/workload-objects.ts'
import { ago, assessFirst, condition, ownedBy, pod, running, stored } from './fixtures.ts'

const test = suite('details and next steps')
const PROBE = 'Readiness probe failed: HTTP probe failed with statuscode: 404'

function probeFailure(secondsAgo: number): ApiObject {
  const event = { type: 'Warning', reason: 'Unhealthy', message: PROBE, lastTimestamp: ago(secondsAgo) }
  return { ...stored(manifest('v1', 'Event', 'e', {}), {}), ...event, involvedObject: { uid: 'Pod/p' } } as ApiObject
}

test("a workload shows its pod's failing probe during the grace period, and is not a problem yet", async () => {
  const set = stored(manifest('apps/v1', 'ReplicaSet', 'web', { spec: { replicas: 1 } }), { replicas: 1 })
  const starting = pod(running(10), { seconds: 10, metadata: ownedBy(set) })
  const terminating = pod(running(600), {
    metadata: { ...ownedBy(set), name: 'a', uid: 'a', deletionTimestamp: ago(1) },
  })
  const { assessment, text, report } = await assessFirst([set, terminating, starting, probeFailure(2)])
  assert.match(text, `last probe failure: ${PROBE}`)
  assert.is(assessment.health, 'progressing')
  assert.not(report.problems.some(({ object }) => object.kind !== 'ControlPlane'))
})

test('a probe failure is omitted for a ready container and for an earlier run, and is never shown twice', async () => {
  const count = async (...objects: ApiObject[]) => (await assessFirst(objects)).text.split(PROBE).length - 1
  assert.is(await count(pod(running(10), { isReady: true }), probeFailure(2)), 0)
  assert.is(await count(pod(running(10), { seconds: 10 }), probeFailure(20)), 0)
  assert.is(await count(pod(running(600)), probeFailure(2)), 1)
})

const unit = (name: string, spec: object) =>
  manifest('flotilla.dev/v1', 'Unit', name, { spec: { desiredState: 'launched', content: '[Service]', ...spec } })

/** A set of three, and its one failed instance. */
function failedSet(updatedReplicas: number, commands = 'ExecStart=/opt/hello-2 8080', exitStatus = 203) {
  const set = stored(unit('hello@.service', { replicas: 3 }), {
    desiredReplicas: 3,
    readyReplicas: 2,
    updatedReplicas,
    rollout: { isUpdate: true },
    conditions: [condition('Progressing', 'False', 60, 'ProgressDeadlineExceeded')],
  })
  const status = {
    machineName: 'm1',
    systemd: { activeState: 'failed', result: 'exit-code', exitStatus },
    conditions: [condition('Active', 'False', 60, 'Failed')],
  }
  const spec = { machineName: 'm1', content: `[Service]\n${commands}` }
  return [set, stored(unit('hello@1.service', spec), status, ownedBy(set))]
}

test('203/EXEC names the program and the restart, for the set and for the instance', async () => {
  for (const objects of [failedSet(3), failedSet(3).toReversed()]) {
    const { assessment, text } = await assessFirst(objects)
    assert.match(text, /m1 cannot execute \/opt\/hello-2 \(203\/EXEC\).*\n.*flotilla restart hello@1\.service/)
    assert.not.match(text, 'flotilla undo')
    assert.is(assessment.cause?.worksElsewhere, true)
  }
})

test('healthy instances of the previous version do not clear the new one', async () => {
  const { assessment } = await assessFirst(failedSet(1))
  assert.equal([assessment.health, assessment.cause?.worksElsewhere], ['failed', undefined])
})

test('programs are named without prefixes and quotes, and only for 203/EXEC', async () => {
  const { text } = await assessFirst(failedSet(3, 'ExecStartPre=+/opt/prepare\nExecStart="/opt/my app" 1'))
  assert.match(text, 'cannot execute /opt/prepare or /opt/my app (')
  assert.not.match((await assessFirst(failedSet(3, undefined, 1))).text, 'cannot execute')
})

test.run()
