import { join } from 'node:path'
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { planHeapGrowth } from '../../../../bin/daemons/heap.ts'
import { buildTestProgram } from '../../../support/builds/built-program.ts'
import { runProcess } from '../../../support/processes/process.ts'
import { WORK_LIMIT_MS } from '../../../support/timeouts.ts'

const MIB = 1024 ** 2
const BUSY = { isBusy: true, usedBytes: 40 * MIB, semiSpaceBytes: MIB }

const test = suite('the heap of a daemon')

test('garbage is collected long before it reaches four times the live size', async () => {
  const program = await buildTestProgram(join(import.meta.dirname, 'heap-churn.ts'))
  // Without concurrent marking, the peak does not depend on the host's load.
  const flags = ['--expose-gc', '--single-threaded-gc', '--max-semi-space-size=2']
  const { stdout, stderr } = await runProcess([process.execPath, ...flags, program], { timeoutMs: WORK_LIMIT_MS })
  assert.ok(Number.parseFloat(stdout) < 2.5, stdout + stderr)
})

async function measureSemiSpace(...flags: readonly string[]): Promise<number> {
  const program = await buildTestProgram(join(import.meta.dirname, 'young-churn.ts'))
  // During incremental marking, V8 13 temporarily enlarges the young generation, and more so on a loaded host.
  const argv = [process.execPath, '--no-incremental-marking', ...flags, program]
  const { stdout } = await runProcess(argv, { timeoutMs: WORK_LIMIT_MS })
  return Number(stdout)
}

test('V8 stops growing the young generation at the limit', async () => {
  assert.is(await measureSemiSpace(), 8)
})

test("the user's size of the young generation replaces the limit", async () => {
  assert.is(await measureSemiSpace('--max_semi_space_size=16'), 16)
})

test('the heap growth factor is raised only for a busy process with a small heap', () => {
  const busy = (mebibytes: number) => planHeapGrowth({ ...BUSY, usedBytes: mebibytes * MIB }, 8).oldPercent
  assert.equal([40, 100, 400].map(busy), [60, 48, 30])
  assert.is(planHeapGrowth({ ...BUSY, isBusy: false }, 8).oldPercent, 30)
})

test('the young generation grows only in a busy process, and up to its limit', () => {
  const busy = (mebibytes: number) => planHeapGrowth({ ...BUSY, semiSpaceBytes: mebibytes * MIB }, 8).youngFactor
  assert.equal([1, 4, 7.9, 16].map(busy), [2, 2, 1, 1])
  assert.is(planHeapGrowth({ ...BUSY, isBusy: false }, 8).youngFactor, 1)
})

test.run()
