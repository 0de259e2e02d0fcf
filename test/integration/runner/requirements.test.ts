import { join } from 'node:path'
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { runProcess } from '../../support/processes/process.ts'
import { type Requirement, requirement } from '../../support/requirements.ts'
import { REPOSITORY, repositoryOf } from './repository.ts'

const SUPPORT = join(REPOSITORY, 'test/support/requirements.ts')

/** A suite of two tests, one with hooks that would fail, run where no command is on the PATH. */
async function runSuiteNeeding(need: Requirement, ci: 'true' | undefined) {
  const root = repositoryOf({
    'a.test.ts': `import { suiteOf } from '${SUPPORT}'
const test = suiteOf('the suite', { needs: ['${need}'] })
test.before(() => { throw new Error('a hook ran') })
test('one', () => {})
test('two', () => {})
test.run()`,
  })
  const argv = [process.execPath, '--import', 'tsx/esm', 'a.test.ts']
  return await runProcess(argv, { cwd: root, env: { PATH: '/nowhere', CI: ci, NO_COLOR: '1' } })
}

const test = suite('suite requirements')

test('outside CI an unmet requirement skips the suite and its hooks, with the reason', async () => {
  const { code, stdout } = await runSuiteNeeding('etcd', undefined)
  assert.match(stdout, 'skip: the suite: etcd: etcd is not installed\n')
  assert.match(stdout, /Total: +0\s+Passed: +0\s+Skipped: +2/)
  assert.is(code, 0)
})

test('with CI=true an unmet requirement fails the tests, with the reason', async () => {
  const { code, stdout } = await runSuiteNeeding('etcd', 'true')
  assert.match(stdout, 'with CI=true nothing may be skipped, but: etcd: etcd is not installed')
  assert.match(stdout, /Total: +2\s+Passed: +0\s+Skipped: +0/)
  assert.is(code, 1)
})

test('with CI=true only a suite for the newer kubectl may still be skipped', async () => {
  const { code, stdout } = await runSuiteNeeding('kubectl 1.34', 'true')
  assert.match(stdout, /^skip: the suite: kubectl 1\.34: /m)
  assert.is(code, 0)
})

test('a met requirement gives no skip reason', () => {
  const isRoot = process.getuid?.() === 0
  assert.is(requirement('root'), isRoot ? undefined : 'needs root')
})

test.run()
