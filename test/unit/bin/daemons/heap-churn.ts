/** Keeps replacing long-lived objects, and prints the peak size of the old generation as a multiple of its live size. */
import { getHeapSpaceStatistics } from 'node:v8'
import { limitHeapGrowth } from '../../../../bin/daemons/heap.ts'

const OBJECTS = 20_000
const oldBytes = () =>
  getHeapSpaceStatistics().find(({ space_name }) => space_name === 'old_space')?.space_used_size ?? 0
const create = () => new Array(200).fill(0)

limitHeapGrowth({ maxSemiSpaceMiB: 2, startupMs: 0 })
// Timers run in order, so this one follows the end of startup.
await new Promise((resolve) => setTimeout(resolve, 0))
const live = Array.from({ length: OBJECTS }, create)
gc?.()
const liveBytes = oldBytes()
let peakBytes = 0
for (let n = 0; n < 5 * OBJECTS; n++) {
  live[n % OBJECTS] = create()
  if (n % 500 === 0) peakBytes = Math.max(peakBytes, oldBytes())
}
console.log(peakBytes / liveBytes)
