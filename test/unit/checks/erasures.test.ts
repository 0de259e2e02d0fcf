import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { erasureRules } from '../../checks/erasures.ts'

const test = suite('the check of erasures')

const check = (text: string, path = 'node-agent/pods/clean.ts', allowed = {}) =>
  erasureRules([{ path, text }], allowed).problems

for (const text of [
  'await rm(path, { recursive: true, force: true })',
  'await rm(join(root, basename(name)), {\n  force: true,\n  recursive: true,\n})',
  'rmSync(path, RECURSIVE)',
  'await removeDurable(path)',
  "await run('rm', ['-rf', path])",
  "await run('find', [path, '-delete'])",
  'await container.remove({ v: true })',
  'await container.remove({ v: !keepsVolumes })',
  'await discardTree(path)',
  'return removeTree(path)',
  'await docker.getVolume(name).remove()',
])
  test(`fails for ${text}`, () => assert.match(check(text).join(), 'use eraseDirectory'))

test('accepts the removal of a file, the eraser itself, and a listed removal', () => {
  const removal = 'await removeDurable(path)'
  assert.equal(check('await rm(join(directory, name), { force: true })'), [])
  assert.equal(check(removal, 'node-agent/data-copies/erase.ts'), [])
  assert.equal(check(removal, 'node-agent/cache.ts', { 'cache.ts': [1, 'a cache'] }), [])
})

test('fails for a further removal in a listed file, and for an outdated entry', () => {
  const allowed = { 'cache.ts': [1, 'a cache'] }
  assert.is(check('removeDurable(a); removeDurable(b)', 'node-agent/cache.ts', allowed).length, 1)
  assert.is(check('', 'node-agent/cache.ts', allowed).length, 1)
})

test.run()
