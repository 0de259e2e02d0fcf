// extended, deadline: 120 s
/** Rollouts of a replicated unit whose new version runs, but is never ready. */
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { gatherEvidence } from '../../../lib/domain/diagnosis/evidence.ts'
import { type ControlPlane, startControlPlane } from '../../support/api/control-plane.ts'
import { type CountingSet, createCountingSet } from '../../support/objects/counting-set.ts'
import { until } from '../../support/until.ts'
import { commandsFor, SLEEP, service, unit } from './atomic-manifests.ts'

const test = suite('unready rollouts of units')
let fleet: ControlPlane
const { apply, flotilla, read } = commandsFor(() => fleet)

test.before(async () => {
  fleet = await startControlPlane()
  await fleet.startMachine('m1')
})
test.after(() => fleet[Symbol.asyncDispose]())

const probe = (program: string) => ({ exec: { command: [program] }, periodSeconds: 1, timeoutSeconds: 2 })
const GOOD = { readinessProbe: probe('true') }
const BAD_PROBE = { readinessProbe: probe('false'), progressDeadlineSeconds: 5 }
const BAD_VERSION = { ...BAD_PROBE, environment: [{ name: 'VERSION', value: '2' }] }
const withSpec = ({ manifest }: CountingSet, spec: object) => ({ ...manifest, spec: { ...manifest.spec, ...spec } })

test('the deadline survives a leader change, is reported, and undo restarts only the unready instance', async () => {
  const set = await createCountingSet(fleet.admin, 'web', GOOD)
  await apply(0, '', withSpec(set, BAD_VERSION))
  await until(async () => (await set.read()).status?.updatedReplicas === 1, { what: 'one updated instance' })
  await fleet.stopControllers()
  const before = await set.read()
  fleet.startControllers()
  const { status } = await set.waitForReason('ProgressDeadlineExceeded')
  assert.equal(status?.rollout, before.status?.rollout)
  assert.is(status?.readyReplicas, 2)
  assert.match((await flotilla('status -o json')).stdout, 'ProgressDeadlineExceeded')
  assert.match((await flotilla(`why ${set.name}`)).stdout, /did not become available within 5 s[\s\S]*flotilla undo/)

  assert.is((await flotilla(`undo unit/${set.name}`)).code, 0)
  await set.waitForReason('Complete')
  assert.equal(set.countStarts(), [3, 1, 1])
})

test('apply --atomic reverts at the deadline, without touching the good instances', async () => {
  const set = await createCountingSet(fleet.admin, 'atomic', GOOD)
  const { stderr } = await apply(1, '--atomic --min-ready 0', withSpec(set, BAD_VERSION))
  assert.match(stderr, 'the previous versions are healthy again')
  assert.not.match(stderr, 'timed out')
  assert.equal(set.countStarts(), [3, 1, 1])

  // A later failure must not suggest the undo of this revert.
  const object = { kind: 'Unit', group: 'flotilla.dev', name: set.name }
  const readHistory = async () => (await flotilla(`history unit/${set.name} -o json`)).stdout
  const { change } = await gatherEvidence({ object, inputs: [object], reason: 'Failed', message: '' }, readHistory)
  assert.equal([change?.action, change?.canUndo], ['Edited', false])
})

test('a change of only the probe stops at the first instance, and restarts none', async () => {
  const set = await createCountingSet(fleet.admin, 'probe', GOOD)
  await apply(1, '--wait', withSpec(set, BAD_PROBE))
  const { status } = await set.read()
  assert.equal([status?.updatedReplicas, status?.readyReplicas], [1, 2])
  await apply(0, '--wait --min-ready 0', set.manifest)
  assert.equal(set.countStarts(), [1, 1, 1])
})

test("a rollout that removes a Service's targetPort waits until the Service changes too", async () => {
  const listeningOn = (port: number) => ({
    ...unit('moved', SLEEP, { replicas: 1, template: { labels: { app: 'moved' } }, ports: [{ port }] }),
    metadata: { name: 'moved@.service' },
  })
  const readPort = async (): Promise<number> => (await read('unit/moved@1.service')).spec.ports[0].port
  await apply(0, '--wait --min-ready 0', listeningOn(8000))
  await apply(0, '', service('moved', 'moved', 8000))
  await apply(0, '', listeningOn(8001))
  const isExplained = async () => (await flotilla('why moved@.service')).stdout.includes('8000/TCP')
  await until(isExplained, { what: 'the rollout to be blocked' })
  assert.is(await readPort(), 8000)
  await apply(0, '', service('moved', 'moved', 8001))
  await until(async () => (await readPort()) === 8001, { what: 'the rollout to continue' })
})

test.run()
