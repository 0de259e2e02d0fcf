/**
 * The process of a `Worker`. It runs each test file that the runner names as Node.js would run it alone. When the file
 * would exit successfully, the process resets its global state instead, and waits for the next file.
 */
import { configureTimeouts, DEFAULT_LEASE_DURATION_MS } from '../../lib/time/timeouts.ts'
import { killAllGroups } from '../support/processes/process.ts'
import { RerunPassed } from '../support/processes/rerun.ts'
import { removeTempDirs } from '../support/temp-dir.ts'
import { takeUnscheduled } from './strict-uvu.ts'
import { FILE_END, FILE_IDLE } from './worker-output.ts'

const initialEnvironment = { ...process.env }

function resetGlobalState(): void {
  killAllGroups()
  removeTempDirs()
  configureTimeouts(DEFAULT_LEASE_DURATION_MS)
  for (const name of Object.keys(process.env)) delete process.env[name]
  Object.assign(process.env, initialEnvironment)
  // uvu keeps the suites that it has run. The first element of a queue entry is its optional title.
  const { UVU_QUEUE } = globalThis as { UVU_QUEUE?: unknown[][] }
  if (UVU_QUEUE) UVU_QUEUE[0] = [null]
}

function finishFile(): void {
  process.stdout.write(FILE_IDLE)
  resetGlobalState()
  if (process.exitCode) return
  process.once('message', runFile)
  process.stdout.write(FILE_END)
}

/** While no listener waits for a message, only the file keeps the event loop alive. */
async function runFile(program: string): Promise<void> {
  // `rerunUnder` starts this program again.
  process.argv[1] = program
  // The other listeners of the event may still fail the file.
  process.once('beforeExit', () => setImmediate(finishFile))
  try {
    await import(program)
  } catch (error) {
    if (!(error instanceof RerunPassed)) throw error
    // The other process has run the tests that the file's imports declared.
    takeUnscheduled()
  }
}

process.once('message', runFile)
