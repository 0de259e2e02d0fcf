import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { createEvictionLimiter } from '../../../../controllers/machine-lifecycle/eviction-limiter.ts'
import { machine } from '../../../support/objects/objects.ts'

const test = suite('limits on pod eviction')
const LEASE_MS = 8_000

/** The first `inZone` machines are in a zone of their own. */
function fleetOf(size: number, inZone = 0) {
  const names = Array.from({ length: size }, (_, index) => `m${index}`)
  const machines = names.map((name, index) => ({
    ...machine(name),
    metadata: { name, labels: index < inZone ? { 'topology.kubernetes.io/zone': 'a' } : {} },
  }))
  const events: string[] = []
  const limiter = createEvictionLimiter({ record: (_, { reason }) => void events.push(reason) })
  /** The first `silent` machines are silent, and the first `lost` are due. Returns how many are evicted. */
  const evicted = (lost: number, nowMs = 0, silent = lost): number => {
    const due = new Set(names.slice(0, lost))
    const hasMissedRenewals = (name: string) => names.indexOf(name) < silent
    return lost - limiter.throttle({ machines, due, hasMissedRenewals, leaseMsOf: () => LEASE_MS, nowMs }).size
  }
  return { evicted, events }
}

for (const [lost, size, expected] of [
  [1, 2, 1],
  [2, 3, 2],
  [3, 6, 3],
  [3, 5, 0],
  [5, 6, 0],
  [11, 20, 0],
  [49, 50, 0],
  [50, 51, 1],
] as const)
  test(`${lost} of ${size} machines lost: the pods of ${expected} are evicted`, () => {
    assert.is(fleetOf(size).evicted(lost), expected)
  })

test('eviction from the first expired machine is delayed when the others are about to expire', () => {
  assert.is(fleetOf(6).evicted(1, 0, 5), 0)
})

test('a large fleet evicts one machine every 100 s, and a lost zone one every 10 s', () => {
  const [large, zoned] = [fleetOf(100), fleetOf(6, 3)]
  assert.equal([large.evicted(60, 0), large.evicted(60, 7_000), large.evicted(60, 100_000)], [1, 1, 2])
  assert.equal([zoned.evicted(3, 0), zoned.evicted(3, 9_000), zoned.evicted(3, 10_000)], [1, 1, 2])
})

test('when most machines return, the rest get one more lease duration before eviction', () => {
  const { evicted, events } = fleetOf(6)
  assert.equal([evicted(5, 0), evicted(5, 1_000), evicted(2, 2_000), evicted(1, 1_000 + LEASE_MS)], [0, 0, 0, 1])
  assert.equal(events, Array(5).fill('PodEvictionSuspended'))
})

test.run()
