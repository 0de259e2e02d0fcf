import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import type { ApiObject } from '../../../../../crds/kind/kind.ts'
import {
  type Autoscaling,
  planRestore,
  reasonToKeep,
} from '../../../../../lib/domain/operations/rollout/revert-plan.ts'

const test = suite('reverting a write')

type Spec = Record<string, unknown>

function object(type: string, spec: Spec, version: number, metadata: Spec = {}): ApiObject {
  const [apiVersion = '', kind = ''] = type.split(' ')
  return { apiVersion, kind, metadata: { name: 'a', uid: 'u', resourceVersion: String(version), ...metadata }, spec }
}

/** Returns the restored spec, or why nothing is written. */
function revert(type: string, [before, after, current]: [Spec, Spec, Spec], autoscaling: Autoscaling = 'none') {
  const versions = { before: object(type, before, 1), after: object(type, after, 2), current: object(type, current, 3) }
  const plan = planRestore(versions, autoscaling)
  if (plan.do !== 'update') return plan.do === 'keep' ? plan.reason : plan.do
  assert.is(plan.object.metadata.resourceVersion, '3')
  return plan.object.spec
}

const DEPLOYMENT = 'apps/v1 Deployment'
const UNIT = 'flotilla.dev/v1 Unit'

test('changed, added and removed fields are restored, and later changes to other fields are kept', () => {
  const [before, after] = [
    { a: 1, gone: { x: 1 } },
    { a: 2, added: { x: 1 } },
  ]
  assert.equal(revert(DEPLOYMENT, [before, after, after]), before)
  assert.equal(revert(DEPLOYMENT, [before, after, { a: 2, added: { x: 1, y: 2 } }]), { ...before, added: { y: 2 } })
  assert.is(revert(DEPLOYMENT, [before, after, before]), 'nothing')
})

test('list items are matched by name, or by key and effect', () => {
  const [a, b, c] = ['a', 'b', 'c'].map((name) => ({ name, value: '1' }))
  const list = (before: unknown[], after: unknown[], current: unknown[]) =>
    revert(DEPLOYMENT, [{ env: before }, { env: after }, { env: current }])
  assert.equal(list([a, b], [b], [b, c]), { env: [a, b, c] })
  assert.equal(list([a], [a, b], [a, b, c]), { env: [a, c] })
  assert.equal(list([], [{ key: 'x' }], [{ key: 'x' }, { key: 'y' }]), { env: [{ key: 'y' }] })
  assert.is(list([a], [a, b], [a, { ...b, value: '2' }]), 'another client has since changed spec.env.b')
  assert.is(list([a, b], [a, { ...b, value: '2' }], [a]), 'another client has since changed spec.env.b')
  assert.is(list([a, b], [a], [a, { name: 'b', other: '2' }]), 'another client has since changed spec.env.b')
  assert.is(list(['x'], ['y'], ['y', 'z']), 'another client has since changed spec.env')
})

test("a later change to the same field prevents the object's revert, and no value is disclosed", () => {
  const reason = revert(DEPLOYMENT, [
    { a: 'one', b: 1 },
    { a: 'two', b: 2 },
    { a: 'three', b: 2 },
  ])
  assert.is(reason, 'another client has since changed spec.a')
})

test("an autoscaler's replicas do not conflict, and are kept unless the autoscaler is reverted too", () => {
  const specs: [Spec, Spec, Spec] = [
    { replicas: 2, a: 1 },
    { replicas: 3, a: 2 },
    { replicas: 7, a: 2 },
  ]
  assert.equal(revert(DEPLOYMENT, specs, 'kept'), { replicas: 7, a: 1 })
  assert.equal(revert(DEPLOYMENT, specs, 'removed'), { replicas: 2, a: 1 })
  assert.is(revert(DEPLOYMENT, specs), 'another client has since changed spec.replicas')
})

test("a machine that the apply chose is restored, and the scheduler's choice is kept", () => {
  const on = (machineName: string, content: string) => ({ machineName, content })
  assert.equal(revert(UNIT, [on('m1', 'a'), on('m2', 'b'), on('m2', 'b')]), on('m1', 'a'))
  assert.equal(revert(UNIT, [on('m1', 'a'), on('m2', 'b'), on('m3', 'b')]), on('m3', 'a'))
})

test('scaling a StatefulSet back down retains the claims of the removed pods', () => {
  const set = (replicas: number, whenScaled: string) => ({
    replicas,
    persistentVolumeClaimRetentionPolicy: { whenScaled },
  })
  assert.equal(revert('apps/v1 StatefulSet', [set(1, 'Delete'), set(3, 'Delete'), set(3, 'Delete')]), set(1, 'Retain'))
})

test('a released volume does not get its Delete policy back', () => {
  const volume = (policy: string, version: number) =>
    object('v1 PersistentVolume', { persistentVolumeReclaimPolicy: policy }, version)
  const current = { ...volume('Retain', 3), status: { phase: 'Released' } }
  assert.is(planRestore({ before: volume('Delete', 1), after: volume('Retain', 2), current }, 'none').do, 'keep')
})

test('a recreated object is left alone', () => {
  const [before, after] = [object(UNIT, { a: 1 }, 1), object(UNIT, { a: 2 }, 2)]
  assert.is(planRestore({ before, after, current: object(UNIT, { a: 2 }, 3, { uid: 'v' }) }, 'none').do, 'keep')
})

test('a created object is kept if it may hold data or was edited', () => {
  const reason = (type: string, after: Spec, current: Spec) =>
    reasonToKeep(object(type, after, 1), object(type, current, 2), 'none')
  assert.is(reason('v1 PersistentVolumeClaim', {}, {}), undefined)
  assert.is(reason('v1 PersistentVolumeClaim', {}, { volumeName: 'v' }), 'its volume may hold data')
  assert.is(reason(UNIT, { content: 'a' }, { content: 'a', machineName: 'm1' }), undefined)
  assert.is(reason(UNIT, { content: 'a' }, { content: 'b' }), 'another client has since changed it')
})

test.run()
