import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { findTestFiles, GROUPS, parseDirectives } from '../../runner/groups.ts'
import { runGroup } from '../../runner/run-group.ts'
import { SMOKE_PATHS } from '../../runner/smoke.ts'
import { WORKER_MAIN } from '../../runner/worker.ts'
import { bundle } from '../../support/builds/bundle.ts'
import { runProcess } from '../../support/processes/process.ts'
import { REPOSITORY, repositoryOf } from './repository.ts'

const [SMOKE = ''] = SMOKE_PATHS
const GOOD = `import { test } from 'uvu'\ntest('good', () => {})\ntest.run()\n`
const BAD = `import { test } from 'uvu'\ntest('bad', () => { throw new Error('as planned') })\ntest.run()\n`
const SKIPPED = `import { test } from 'uvu'\nconsole.log('skip: x: root: needs root')\ntest.skip('x', () => {})\ntest.run()\n`

async function runIn(root: string, args: readonly string[], CI?: string) {
  const argv = [process.execPath, '--import', 'tsx/esm', join(REPOSITORY, 'test/run.ts'), ...args]
  const env = { FLOTILLA_TEST_ROOT: root, FLOTILLA_TEST_LAB: undefined, CI }
  const run = await runProcess(argv, { cwd: REPOSITORY, env, timeoutMs: 30_000 })
  return { ...run, lastLine: run.stdout.trimEnd().split('\n').at(-1) }
}

const test = suite('the test runner')

test('the last line has only the counts', async () => {
  const root = repositoryOf({ 'test/unit/a/good.test.ts': GOOD, 'test/unit/skipped.test.ts': SKIPPED })
  const run = await runIn(root, ['unit'])
  assert.is(run.lastLine, '1 passed, 0 failed, 1 skipped')
  assert.match(run.stdout, 'test/unit/skipped.test.ts: 1 tests: x: root: needs root')
  assert.is(run.code, 0, run.stdout)
})

test('the time of each file is recorded, and the slowest ten are printed', async () => {
  const paths = Array.from({ length: 12 }, (_, index) => `test/unit/${index}.test.ts`)
  const root = repositoryOf(Object.fromEntries(paths.map((path) => [path, GOOD])))
  const { stdout } = await runIn(root, ['unit'])
  const [, ...lines] = readFileSync(join(root, 'test-times/unit.tsv'), 'utf8').trimEnd().split('\n')
  const recordedPaths = lines.map((line) => line.split('\t')[0])
  const seconds = lines.map((line) => Number(line.split('\t')[1]))
  assert.equal(recordedPaths.toSorted(), paths.toSorted())
  assert.equal(
    seconds,
    seconds.toSorted((one, other) => other - one),
  )
  assert.equal(stdout.split('slowest files')[1]?.match(/test\/unit\/\S+/g), recordedPaths.slice(0, 10))
})

test('a failure anywhere fails the run and shows its output', async () => {
  const root = repositoryOf({ 'test/unit/good.test.ts': GOOD, [SMOKE]: BAD })
  const run = await runIn(root, ['all'])
  assert.is(run.lastLine, '1 passed, 1 failed')
  assert.match(run.stdout, 'as planned')
  assert.match(run.stdout, `${SMOKE}:2:`, 'the stack trace names the source')
  assert.is(run.code, 1)
})

test('the errors of hooks are shown, with that of the test before them', async () => {
  const source = `import { suite } from 'uvu'
const [one, two] = [suite('one'), suite('two')]
one.before(() => { throw new Error('setup failed') })
one('never runs', () => {})
two.after.each(() => { throw new Error('cleanup failed') })
two('bad', () => { throw new Error('as planned') })
one.run()
two.run()`
  const run = await runIn(repositoryOf({ 'test/unit/hooks.test.ts': source }), ['unit'])
  for (const message of ['setup failed', 'cleanup failed', 'as planned']) assert.match(run.stdout, `Error: ${message}`)
  assert.equal([run.lastLine, run.code], ['0 passed, 2 failed', 1])
})

test('the error of a test is shown even if the file does not finish', async () => {
  const source = BAD.replace('test.run()', "test('exits', () => process.exit(1))\ntest.run()")
  const run = await runIn(repositoryOf({ 'test/unit/unfinished.test.ts': source }), ['unit'])
  assert.match(run.stdout, 'the test "bad" failed: Error: as planned')
  assert.is(run.code, 1)
})

test('stdout and stderr are shown in the order in which they were written', async () => {
  const source = `for (let line = 0; line < 40; line++) console[line % 2 ? 'error' : 'log']('line', line)\n${BAD}`
  const run = await runIn(repositoryOf({ 'test/unit/order.test.ts': source }), ['unit'])
  const expected = Array.from({ length: 40 }, (_, line) => `line ${line}`)
  assert.equal(run.stdout.match(/line \d+/g), expected)
})

test('a test that is declared but never runs fails the run', async () => {
  const source = `${GOOD}test('too late', () => {})\nimport { suite } from 'uvu'\nsuite('second')('forgotten', () => {})`
  const run = await runIn(repositoryOf({ 'test/unit/unrun.test.ts': source, 'test/unit/good.test.ts': GOOD }), ['unit'])
  for (const title of ['too late', 'forgotten']) assert.match(run.stdout, `"${title}" never ran`)
  assert.is(run.code, 1)
})

test('a filter selects files by path substring, and one that matches nothing fails', async () => {
  const root = repositoryOf({ 'test/unit/good.test.ts': GOOD, 'test/unit/bad.test.ts': BAD })
  assert.is((await runIn(root, ['unit', 'unit/good'])).lastLine, '1 passed, 0 failed')
  const nothing = await runIn(root, ['unit', 'unit/good', 'absent'])
  assert.equal([nothing.lastLine, nothing.code], ['0 passed, 1 failed', 1])
})

test('outside CI only the smoke selection runs, and the rest is named with its command', async () => {
  const root = repositoryOf({
    [SMOKE]: GOOD,
    'test/integration/api/new.test.ts': GOOD,
    'test/integration/api/slow.test.ts': `// extended\n${BAD}`,
    'test/lab/machine.test.ts': GOOD,
  })
  const run = await runIn(root, ['all'])
  assert.is(run.lastLine, '1 passed, 0 failed')
  for (const script of ['test:integration', 'test:lab', 'test:extended'])
    assert.match(run.stdout, `1 files: npm run ${script}\n`)
  assert.is((await runIn(root, ['integration'])).lastLine, '2 passed, 0 failed')
  assert.is((await runIn(root, ['all'], 'true')).lastLine, '3 passed, 0 failed')
})

test('the first line of a file sets its deadline and whether it is extended', () => {
  const group = GROUPS.integration
  assert.equal(parseDirectives('// deadline: 90 s', group), { deadlineMs: 90_000 })
  assert.equal(parseDirectives('// extended, deadline: 90 s', group), { deadlineMs: 90_000, isExtended: true })
  assert.equal(parseDirectives("import { suite } from 'uvu' // extended", group), { deadlineMs: group.deadlineMs })
})

const quiet = { ci: true, allowedToLack: [], signal: new AbortController().signal, onVerdict: () => undefined }

/** Runs the sources in one lane, named 0.test.ts, 1.test.ts and so on. Returns [file, passed, failed] of each verdict. */
async function runInOrder(...sources: string[]) {
  const root = repositoryOf(Object.fromEntries(sources.map((source, index) => [`test/unit/${index}.test.ts`, source])))
  const files = findTestFiles(root, GROUPS.unit)
  using bundled = await bundle(root, [WORKER_MAIN, ...files.map(({ path }) => path)])
  const { verdicts } = await runGroup({ ...GROUPS.unit, lanes: 1 }, files, { ...quiet, root, bundled })
  return verdicts.map(({ path, passed, failed }) => [path.replaceAll('test/unit/', ''), passed, failed])
}

/** A test file that executes the statement on its first run, and passes on every later one. */
const onFirstRun = (statement: string) => `import { existsSync, writeFileSync } from 'node:fs'
import { test } from 'uvu'
test('flaky', () => {
  if (existsSync('has-run')) return
  writeFileSync('has-run', '')
  ${statement}
})
test.run()`

test('a test that fails only on its first run fails the run', async () => {
  const root = repositoryOf({
    'test/unit/flaky.test.ts': onFirstRun("throw new Error('only the first time')"),
    'test/unit/good.test.ts': GOOD,
  })
  const run = await runIn(root, ['unit'], 'true')
  assert.equal([run.lastLine, run.code], ['1 passed, 1 failed', 1])
  assert.match(run.stdout, 'FAIL test/unit/flaky.test.ts  0 passed, 1 failed')
  assert.match(run.stdout, 'only the first time')
})

test('files share a process, but not their changes to the environment', async () => {
  const first = `globalThis.isShared = true\nprocess.env.CHANGED = 'yes'\n${GOOD}`
  const second = `if (!globalThis.isShared || process.env.CHANGED) process.exit(1)\n${GOOD}`
  assert.equal(await runInOrder(first, second), [
    ['0.test.ts', 1, 0],
    ['1.test.ts', 1, 0],
  ])
})

const LEAK = "process.getBuiltinModule('child_process').spawn('sleep', ['986'], { stdio: 'ignore' }).unref()"

for (const [fault, source, passed] of [
  ['never calls run()', 'export {}', 0],
  ['exits the shared process', onFirstRun('process.exit(0)'), 0],
  ['throws after its last test', onFirstRun("process.once('beforeExit', () => { throw new Error('late') })"), 1],
  ['leaks a process', onFirstRun(LEAK), 1],
] as const) {
  test(`a file that ${fault} fails alone, and the files after it still run`, async () => {
    assert.equal(await runInOrder(GOOD, source, GOOD), [
      ['0.test.ts', 1, 0],
      ['1.test.ts', passed, 1],
      ['2.test.ts', 1, 0],
    ])
  })
}

test.run()
