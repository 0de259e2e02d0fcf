import { spawnSync } from 'node:child_process'

/** Ends the evaluation of a test file whose tests have passed in another process. */
export class RerunPassed extends Error {}

/** Runs the current test file under `wrapper` instead of in this process, with the variable `marker` set. */
export function rerunUnder([command, ...args]: readonly [string, ...string[]], marker: string): never {
  const argv = [process.execPath, ...process.execArgv, ...process.argv.slice(1)]
  const env = { ...process.env, [marker]: '1' }
  const { status } = spawnSync(command, [...args, ...argv], { stdio: 'inherit', env })
  const isWorker = process.connected
  if (status === 0 && isWorker) throw new RerunPassed()
  process.exit(status ?? 1)
}
