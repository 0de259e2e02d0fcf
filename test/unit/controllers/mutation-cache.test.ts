import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { createMutationCache, MUTATION_TTL_MS } from '../../../controllers/mutation-cache.ts'
import type { Unit } from '../../../crds/unit/unit.ts'
import { parentUid } from '../../../crds/unit/unit-set.ts'
import { createFakeClock } from '../../support/fakes/fake-clock.ts'
import { unit } from '../../support/objects/objects.ts'

const test = suite('mutation cache')

const child = (name: string, resourceVersion: string, uid = 'p') => {
  const owner = { apiVersion: 'flotilla.dev/v1', kind: 'Unit', name: 'parent', uid, controller: true }
  return unit(name, { metadata: { resourceVersion, ownerReferences: [owner] } })
}

function begin(...units: readonly Unit[]) {
  const cache = new Map(units.map((each) => [each.metadata.name, each]))
  const clock = createFakeClock()
  const mutations = createMutationCache(
    { get: (name) => cache.get(name), list: () => [...cache.values()] },
    parentUid,
    clock,
  )
  mutations.reset()
  return {
    mutations,
    clock,
    show: (each: Unit) => {
      cache.set(each.metadata.name, each)
      mutations.changed(each.metadata.name)
    },
    hide: (name: string) => {
      cache.delete(name)
      mutations.changed(name)
    },
    seen: () => mutations.childrenOf('p').map(({ metadata }) => `${metadata.name} ${metadata.resourceVersion}`),
  }
}

test('a write is visible before the informer reports it', () => {
  const { mutations, seen } = begin(child('a', '9'))
  mutations.recordWrite(child('a', '10'))
  mutations.recordWrite(child('b', '11'))
  assert.equal([seen(), mutations.hasPendingWrites('p')], [['a 10', 'b 11'], true])
})

test('a later version from the informer replaces a write', () => {
  const { mutations, seen, show, hide } = begin(child('a', '9'))
  mutations.recordWrite(child('a', '10'))
  show(child('a', '12'))
  assert.equal(seen(), ['a 12'])
  hide('a')
  assert.equal([seen(), mutations.hasPendingWrites('p')], [[], false])
})

test('a response older than the informer is ignored', () => {
  const { mutations, seen } = begin(child('a', '12'))
  mutations.recordWrite(child('a', '10'))
  assert.equal(seen(), ['a 12'])
})

test('a write that the informer never reports expires', async () => {
  const { mutations, seen, clock } = begin()
  mutations.recordWrite(child('a', '10'))
  assert.equal(seen(), ['a 10'])
  await clock.advance(MUTATION_TTL_MS)
  assert.equal(seen(), [])
})

test('an object moves to its new parent', () => {
  const { seen, show, mutations } = begin(child('a', '9'))
  show(child('a', '10', 'q'))
  assert.equal([seen(), mutations.childrenOf('q').length], [[], 1])
})

test('an object that was created and deleted before the response arrived is not resurrected', () => {
  const { mutations, seen, show, hide } = begin()
  show(child('a', '10'))
  hide('a')
  mutations.recordWrite(child('a', '10'))
  assert.equal(seen(), [])
})

test('a deleted object stays terminating across older updates, but its successor does not', () => {
  const { mutations, show } = begin(child('a', '9'))
  mutations.markDeleted(child('a', '9'))
  show(child('a', '10'))
  assert.ok(mutations.get('a')?.metadata.deletionTimestamp)
  const successor = child('a', '12')
  show({ ...successor, metadata: { ...successor.metadata, uid: 'another' } })
  assert.not(mutations.get('a')?.metadata.deletionTimestamp)
})

test.run()
