import { spawnSync } from 'node:child_process'
import { FILE_IDLE } from '../../runner/worker-output.ts'

/** The path of the test file that a worker reruns. Other programs that inherit the variable have another path. */
const WORKER_RERUN = 'FLOTILLA_TEST_WORKER_RERUN'

// The runner must not take the removal of temporary directories at exit for a leaked handle.
if (WORKER_RERUN in process.env && process.env[WORKER_RERUN] === process.argv[1])
  process.prependOnceListener('exit', () => process.stdout.write(FILE_IDLE))

/** Ends the evaluation of a test file whose tests have passed in another process. */
export class RerunPassed extends Error {}

/** Runs the current test file under `wrapper` instead of in this process, with the variable `marker` set. */
export function rerunUnder([command, ...args]: readonly [string, ...string[]], marker: string): never {
  const argv = [process.execPath, ...process.execArgv, ...process.argv.slice(1)]
  const isWorker = process.connected
  const env = { ...process.env, [marker]: '1' }
  if (isWorker) env[WORKER_RERUN] = process.argv[1]
  const { status } = spawnSync(command, [...args, ...argv], { stdio: 'inherit', env })
  if (status === 0 && isWorker) throw new RerunPassed()
  process.exit(status ?? 1)
}
