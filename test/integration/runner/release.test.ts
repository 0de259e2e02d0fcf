import { execFileSync } from 'node:child_process'
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { runProcess } from '../../support/process.ts'
import { REPOSITORY, repositoryOf } from './repository.ts'

const GOOD = `import { test } from 'uvu'\ntest('good', () => {})\ntest.run()\n`
const SKIPPED = `import { test } from 'uvu'\nconsole.log('skip: x: root: needs root')\ntest.skip('x', () => {})\ntest.run()\n`

const test = suite('the release tests')

test('results are kept by commit, a passed step is not repeated, and a skip is no pass', async () => {
  const root = repositoryOf({ 'test/faults/good.test.ts': GOOD, 'test/faults/skipped.test.ts': SKIPPED })
  const identity = ['-c', 'user.name=test', '-c', 'user.email=test@localhost', '-c', 'commit.gpgsign=false']
  const git = (...args: string[]) => execFileSync('git', [...identity, ...args], { cwd: root, stdio: 'pipe' })
  const release = (...args: string[]) =>
    runProcess([process.execPath, '--import', 'tsx/esm', 'test/release/main.ts', ...args], {
      cwd: REPOSITORY,
      env: { FLOTILLA_TEST_ROOT: root, CI: undefined },
      timeoutMs: 30_000,
    })
  git('init')
  git('add', '.')
  git('commit', '-m', 'first')
  assert.is((await release('good')).code, 0)

  const rest = await release('faults')
  assert.match(rest.stdout, /^\[1\/1\] test\/faults\/skipped\.test\.ts$/m)
  assert.match(rest.stdout, 'faults: 1 of 2 steps passed; tests: 1 passed, 0 failed, 1 skipped')
  assert.is(rest.code, 1)

  writeFileSync(join(root, 'test/faults/skipped.test.ts'), GOOD)
  assert.match((await release('faults')).stderr, 'commit your changes first')
  git('commit', '-am', 'second')
  assert.match((await release('--status', 'faults')).stdout, 'faults: 0 of 2 steps passed')
})

test.run()
