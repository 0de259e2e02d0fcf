import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { planRebinding } from '../../../../controllers/persistent-volumes/superseded.ts'
import { REPLACED_BY } from '../../../../crds/keys/volumes.ts'
import type { PersistentVolume, PersistentVolumeClaim } from '../../../../crds/kubernetes/index.ts'

const test = suite('rebinding of superseded volumes')
const CLAIM = { namespace: 'shop', name: 'data', uid: 'claim' }

function buildVolume(name: string, claimRef: object, phase: string, annotations = {}) {
  const spec = { claimRef, persistentVolumeReclaimPolicy: 'Delete' }
  return { metadata: { name, annotations }, spec, status: { phase } } as unknown as PersistentVolume
}

function plan(next: PersistentVolume | undefined) {
  return planRebinding({
    volume: buildVolume('pvc-a', CLAIM, 'Bound'),
    successor: { name: 'pvc-b', machine: 'm2' },
    claim: { metadata: CLAIM, spec: { volumeName: 'pvc-a' } } as unknown as PersistentVolumeClaim,
    findVolume: (name) => (name === 'pvc-b' ? next : undefined),
  })
}

test('the claim is rebound once its successor exists and is bound', () => {
  assert.is(plan(undefined)?.do, 'create volume')
  assert.is(plan(buildVolume('pvc-b', CLAIM, 'Released')), undefined)
  assert.is(plan(buildVolume('pvc-b', CLAIM, 'Bound'))?.do, 'rebind claim')
})

test('an expired volume is retained in the write that binds it again', () => {
  const step = plan(buildVolume('pvc-b', { ...CLAIM, uid: 'transfer' }, 'Released', { [REPLACED_BY]: 'pvc-a' }))
  assert.ok(step?.do === 'change volume')
  assert.equal(step.change.spec, { claimRef: { uid: 'claim' }, persistentVolumeReclaimPolicy: 'Retain' })
})

test("a claim never gets another claim's volume", () => {
  const other = { namespace: 'bank', name: 'data', uid: 'transfer' }
  assert.is(plan(buildVolume('pvc-b', other, 'Released', { [REPLACED_BY]: 'pvc-c' })), undefined)
})

test.run()
