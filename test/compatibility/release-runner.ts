/** Runs test files with the release's own runner, which knows how to clean up after its fixtures. */
import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'

/** Prints the runner's report as it arrives, and resolves with it. After an abort, it waits for the runner's cleanup. */
export async function runReleaseTests(tree: string, paths: readonly string[], signal: AbortSignal): Promise<string> {
  signal.throwIfAborted()
  disableTruncation(tree)
  const runner = spawn(process.execPath, ['--import', 'tsx/esm', 'test/run.ts', 'integration', ...paths], {
    cwd: tree,
    env: { ...process.env, FLOTILLA_TEST_ROOT: tree },
    stdio: ['ignore', 'pipe', 'inherit'],
    // Ctrl-C must reach the runner only once, because a second signal skips its cleanup.
    detached: true,
  })
  signal.addEventListener('abort', () => runner.kill('SIGINT'))
  let report = ''
  runner.stdout.setEncoding('utf8').on('data', (chunk: string) => {
    report += chunk
    process.stdout.write(chunk)
  })
  await once(runner, 'close')
  signal.throwIfAborted()
  return report
}

/** The report must name every failed test, however long the output of its file is. */
function disableTruncation(tree: string): void {
  const path = join(tree, 'test/runner/report.ts')
  writeFileSync(path, readFileSync(path, 'utf8').replace(/SHOWN_CHARACTERS = [\d_]+/, 'SHOWN_CHARACTERS = Infinity'))
}
