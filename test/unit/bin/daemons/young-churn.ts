/** Stays busy with objects that survive, and prints the capacity in MiB that a semi-space reaches under a limit of 8. */
import { setImmediate } from 'node:timers/promises'
import { limitHeapGrowth, measureHeap } from '../../../../bin/daemons/heap.ts'

const LIMIT_MIB = 8
/** Enough for V8 to double the young generation again. */
const ROUNDS_AT_LIMIT = 200

limitHeapGrowth({ maxSemiSpaceMiB: LIMIT_MIB, startupMs: 0 })
const live: number[][] = []
let peakMiB = 0
let roundsAtLimit = 0
while (roundsAtLimit < ROUNDS_AT_LIMIT) {
  for (let n = 0; n < 200; n++) live.push(new Array(200).fill(0))
  live.splice(0, live.length - 5_000)
  await setImmediate()
  peakMiB = Math.max(peakMiB, Math.round(measureHeap().semiSpaceBytes / 1024 ** 2))
  if (peakMiB >= LIMIT_MIB) roundsAtLimit++
}
console.log(peakMiB)
