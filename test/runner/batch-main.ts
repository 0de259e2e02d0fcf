/**
 * Runs several test files in one process, because process startup takes longer than most unit files. Each file gets its
 * own section of the output and its own summary.
 */
import { resolve } from 'node:path'
import { BATCH_END, sectionHeading } from './batch-output.ts'

const uvuState = globalThis as typeof globalThis & { UVU_DEFER?: 1; UVU_INDEX?: number; UVU_QUEUE: unknown[][] }
uvuState.UVU_DEFER = 1 // must be set before uvu loads, or each suite runs immediately
uvuState.UVU_INDEX = 0
const { exec } = await import('uvu')

let hasFailed = false
for (const [index, file] of process.argv.slice(2).entries()) {
  console.log(sectionHeading(index))
  const titleAndSuites = [undefined]
  uvuState.UVU_QUEUE[0] = titleAndSuites
  await import(resolve(file))
  if (titleAndSuites.length > 1) await exec()
  // uvu overwrites the exit code after each file.
  hasFailed ||= Boolean(process.exitCode)
}
console.log(BATCH_END)
process.exitCode = hasFailed ? 1 : 0
