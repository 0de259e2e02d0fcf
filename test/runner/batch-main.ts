/**
 * Runs several test files in one process, like uvu's own runner, and detects a missing `.run()`. Process startup takes
 * longer than most unit files. If a batch fails, the runner reruns each file in its own process.
 */
import { resolve } from 'node:path'

const shared = globalThis as typeof globalThis & { UVU_DEFER?: 1; UVU_INDEX?: number; UVU_QUEUE: unknown[][] }
shared.UVU_DEFER = 1 // must be set before uvu loads, or each suite runs immediately
const { exec } = await import('uvu')

for (const [index, file] of process.argv.slice(2).entries()) {
  shared.UVU_INDEX = index
  shared.UVU_QUEUE[index] = [file]
  await import(resolve(file))
  if (shared.UVU_QUEUE[index]?.length === 1) throw new Error(`${file} never called .run()`)
}
await exec()
