import { copyFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { runProcess } from '../../support/processes/process.ts'
import { tempDir } from '../../support/temp-dir.ts'

const test = suite('the lint rule for assert.throws')

const ROOT = join(import.meta.dirname, '../../..')
const PLUGIN = 'assert-throws.grit'

const REJECTED = {
  class: 'assert.throws(parse, TypeError)',
  multiline: "assert.throws(\n  () => {\n    parse('a', 'b')\n  },\n  'invalid',\n  'a message',\n)",
  string: "assert.throws(parse, 'invalid')",
  template: 'assert.throws(parse, `invalid`)',
}
const ACCEPTED = {
  negated: "assert.not.throws(parse, 'a message')",
  pattern: "assert.throws(() => parse('a', 'b'), /invalid/, 'a message')",
  predicate: 'assert.throws(parse, isSyntaxError)',
}

test('only an expectation that accepts any exception is reported', async () => {
  const cwd = tempDir()
  copyFileSync(join(ROOT, 'test/checks', PLUGIN), join(cwd, PLUGIN))
  writeFileSync(join(cwd, 'biome.json'), JSON.stringify({ plugins: [PLUGIN] }))
  for (const [name, code] of Object.entries({ ...REJECTED, ...ACCEPTED })) writeFileSync(join(cwd, `${name}.ts`), code)

  const { stdout } = await runProcess([join(ROOT, 'node_modules/.bin/biome'), 'lint', '--reporter=github'], { cwd })
  const reported = [...stdout.matchAll(/(\w+)\.ts,.*accepts any exception/g)].map(([, name]) => name)
  assert.equal(reported.sort(), Object.keys(REJECTED))
})

test.run()
