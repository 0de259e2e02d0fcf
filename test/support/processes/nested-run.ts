import { resolve } from 'node:path'
import * as assert from 'uvu/assert'
import { runProcess } from './process.ts'

const ROOT = resolve(import.meta.dirname, '../../..')
const TIMEOUT_MS = 900_000

/**
 * Runs other test files in this file's environment, and expects none to fail or skip. The prefix starts at the root, so
 * that `npm run test:release` recognizes those files as inputs. `wrapper` is a command to run them under.
 */
export async function expectTestsToPass(prefix: `test/${string}`, wrapper: readonly string[] = []): Promise<void> {
  const [, group = ''] = prefix.split('/')
  const argv = [...wrapper, process.execPath, '--import', 'tsx/esm', 'test/run.ts', group, prefix]
  const { code, stdout, stderr } = await runProcess(argv, { cwd: ROOT, timeoutMs: TIMEOUT_MS })
  assert.is(code, 0, `${stdout}${stderr}`)
  assert.match(stdout, /\n\d+ passed, 0 failed\n$/)
}
