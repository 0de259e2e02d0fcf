// deadline: 90 s
import { execFileSync } from 'node:child_process'
import { appendFileSync } from 'node:fs'
import { join } from 'node:path'
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { runProcess } from '../../support/processes/process.ts'
import { tempDir } from '../../support/temp-dir.ts'
import { REPOSITORY, repositoryOf } from './repository.ts'

const testFile = (body: string) => `import fs from 'node:fs'
import { test } from 'uvu'
test('it', () => { ${body} })
test.run()
`
const SKIPPED = `import { test } from 'uvu'\nconsole.log('skip: x: root: needs root')\ntest.skip('x', () => {})\ntest.run()\n`

function createCheckout(files: Record<string, string>) {
  const root = repositoryOf({ '.ci/install': 'exit 0', '.gitignore': 'node_modules\nhas-run', ...files })
  const git = (...args: string[]): string => execFileSync('git', args, { cwd: root, stdio: 'pipe', encoding: 'utf8' })
  git('init')
  const run = (...args: string[]) =>
    runProcess([process.execPath, '--import', 'tsx/esm', 'test/release/main.ts', ...args], {
      cwd: REPOSITORY,
      env: { FLOTILLA_TEST_ROOT: root, FLOTILLA_RELEASE_RESULTS: undefined, CI: undefined },
      timeoutMs: 60_000,
    })
  return {
    git,
    change: (path: string) => appendFileSync(join(root, path), '\n// changed'),
    gate: (...args: string[]) => run('release', ...args),
    nightly: (...args: string[]) => run('nightly', ...args),
  }
}

const test = suite('the release tests')

test('results apply to another checkout, until the page, test or product of a step changes', async () => {
  const files = {
    'lib/product.ts': '',
    'docs/page.md': '',
    'test/faults/reader.test.ts': testFile("fs.readFileSync('docs/page.md')"),
    'test/faults/edited.test.ts': testFile(''),
    'test/faults/other.test.ts': testFile(''),
  }
  const results = ['--results', tempDir()]
  assert.is((await createCheckout(files).nightly(...results)).code, 0)

  const { nightly, change } = createCheckout(files)
  const listPending = async () => (await nightly('--status', ...results)).stdout.match(/(?<=todo ).*/g)?.sort()
  const repeated = await nightly(...results)
  assert.match(repeated.stdout, /^build \w+\nfaults: 3 of 3 steps passed; tests: 3 passed, 0 failed; \d+ s\n$/)
  assert.is(repeated.code, 0)

  change('docs/page.md')
  change('test/faults/edited.test.ts')
  assert.equal(await listPending(), [
    'test/faults/edited.test.ts  test/faults/edited.test.ts changed',
    'test/faults/reader.test.ts  docs/page.md changed',
  ])

  change('lib/product.ts')
  assert.is((await listPending())?.length, 3)
})

test('the shards of the gate add up to a pass, which names its commit and is valid for one build', async () => {
  const { gate, change, git } = createCheckout({
    'lib/product.ts': '',
    'test/lab/one.test.ts': `// extended\n${testFile('')}`,
    'test/lab/two.test.ts': `// extended\n${testFile('')}`,
    'test/faults/long-form.test.ts': testFile(''),
  })
  const author = ['-c', 'user.name=Test', '-c', 'user.email=test@example.com']
  git(...author, 'commit', '--allow-empty', '--no-gpg-sign', '-m', 'first')
  assert.is((await gate('--shard', '1/2')).code, 0)
  assert.is((await gate('--status')).code, 1)
  assert.is((await gate('--status', '--except', 'two')).code, 0)
  assert.is((await gate('--shard', '2/2')).code, 0)
  const whole = await gate('--status')
  assert.match(whole.stdout, `, commit ${git('rev-parse', '--short', 'HEAD')}extended: 2 of 2 steps passed`)
  assert.is(whole.code, 0)

  change('lib/product.ts')
  assert.match((await gate('--status')).stdout, 'extended: 0 of 2 steps passed')
})

test('a selection that would run nothing is an error', async () => {
  const { gate, nightly } = createCheckout({ 'test/faults/long-form.test.ts': testFile('') })
  assert.match((await gate('long-form')).stderr, 'use "npm run test:nightly"')
  assert.match((await nightly('--shard', '0/1')).stderr, 'Use I/N')
  assert.match((await nightly('--shard', '2/2')).stderr, 'more shards than steps')
})

test('a skip is no pass, and neither is a run during which the content changed', async () => {
  const { nightly } = createCheckout({
    'docs/page.md': '',
    'test/faults/skipped.test.ts': SKIPPED,
    'test/faults/writer.test.ts': testFile("fs.writeFileSync('docs/page.md', 'new')"),
  })
  const { code, stdout } = await nightly()
  assert.match(stdout, 'no result for test/faults/writer.test.ts: docs/page.md changed during the run')
  assert.match(stdout, 'faults: 0 of 2 steps passed; tests: 0 passed, 0 failed, 1 skipped')
  assert.is(code, 1)
})

test('a failure still fails the run after the step passes on the same content', async () => {
  const failsOnce = "if (fs.existsSync('has-run')) return; fs.writeFileSync('has-run', ''); throw new Error('once')"
  const { nightly } = createCheckout({ 'test/faults/flaky.test.ts': testFile(failsOnce) })
  assert.is((await nightly()).code, 1)
  const second = await nightly()
  assert.is(second.code, 1)
  assert.match(second.stdout, /^flaky: .*\n {2}FAIL test\/faults\/flaky\.test\.ts/m)
})

test('a full run does not start on a host that lacks a program', async () => {
  const { nightly } = createCheckout({ '.ci/install': 'exit 1', 'test/faults/good.test.ts': testFile('') })
  const { code, stdout, stderr } = await nightly()
  assert.match(stderr, 'run "bash .ci/install --release"')
  assert.equal([code, stdout], [1, ''])
})

test.run()
