import { join } from 'node:path'
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { buildTestProgram } from '../../../support/built-program.ts'
import { runProcess } from '../../../support/process.ts'
import { WORK_LIMIT_MS } from '../../../support/timeouts.ts'

const test = suite('the heap of a daemon')

test('garbage is collected long before it reaches four times the live size', async () => {
  const program = await buildTestProgram(join(import.meta.dirname, 'heap-churn.ts'))
  // Without concurrent marking, the peak does not depend on the host's load.
  const flags = ['--expose-gc', '--single-threaded-gc', '--max-semi-space-size=2']
  const { stdout, stderr } = await runProcess([process.execPath, ...flags, program], { timeoutMs: WORK_LIMIT_MS })
  assert.ok(Number.parseFloat(stdout) < 2.5, stdout + stderr)
})

test.run()
