import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { importable } from '../../checks/dependencies.ts'
import { textRules } from '../../checks/text-rules.ts'

function problemsOf(path: string, text: string): readonly string[] {
  return textRules([{ path, text }]).problems
}

const long = 'const a = 1\n'.repeat(401)

const test = suite('text rules')

const refused: readonly [string, string, string][] = [
  ['a test that sleeps', 'test/unit/a.test.ts', 'await delay' + '(5)'],
  ['a test that keeps others from running', 'test/unit/a.test.ts', 'test.only' + "('x', f)"],
  ['a record that bypasses the store', 'node-agent/a.ts', 'await writeDurable(path, text, 0o600)'],
  ['JSON that bypasses the store', 'node-agent/a.ts', 'await writeFile(path, JSON.stringify(state))'],
  ['unfinished work', 'crds/a.ts', '// TO' + 'DO later'],
  ['a host-specific path', 'crds/a.ts', "const dir = '/wo" + "rk/main'"],
  ['a host-specific home directory', '.ci/run', 'cp a /ro' + 'ot/.b'],
  ['a registry in the lock file', 'package-lock.json', '"resolved": "htt' + 'ps://r.example/a.tgz"'],
  ['a host in a set-up script', 'bin/a.sh', 'curl htt' + 'ps://example.com'],
  ['a plain listener without its guard', 'node-agent/a.ts', "import { createServer } from 'node:http'"],
  ['a file header in mid-file', 'crds/a.ts', 'const a = 1\n\n/**\n * Header.\n */\n\nconst b = 2\n'],
  ['a file header above a doc comment', 'crds/a.ts', 'const a = 1\n\n/** Header. */\n/** B. */\nconst b = 2\n'],
  ['a section comment', 'crds/a.ts', 'const a = 1\n\n// Section\n\nconst b = 2\n'],
  ['a long file', 'crds/a.ts', long],
]
for (const [what, path, text] of refused) {
  test(`${what} is rejected`, () => assert.is(problemsOf(path, text).length, 1))
}

const fine: readonly [string, string, string][] = [
  ['a long file with its reason', 'crds/a.ts', `/** Longer than most: one table. */\n${long}`],
  ['network, framework and other words', 'crds/a.ts', "const a = 'x/network/framework/y'"],
  ['a header and attached comments', 'crds/a.ts', '/** Header. */\n\n/**\n * A.\n */\nconst a = 1\n\n// B.\nb()\n'],
  ['loopback in a script', '.ci/run', 'http://127.0.0.1:4001'],
  ['prose about sleeping', 'docs/a.md', 'never await delay' + '(5)'],
]
for (const [what, path, text] of fine) {
  test(`${what} is accepted`, () => assert.equal(problemsOf(path, text), []))
}

test('a violation is reported with its line number', () => {
  assert.match(problemsOf('crds/a.ts', 'a\nb\n// FIX' + 'ME c\n')[0] ?? '', 'crds/a.ts:3:')
})

test('the package list omits types, commands and local files, and starts with reflect-metadata', () => {
  const dependencies = { ws: '^8', 'reflect-metadata': '^0.2', stub: 'file:./stub' }
  const names = importable({ dependencies, devDependencies: { uvu: '^0.5', '@types/node': '^20', typescript: '^7' } })
  assert.equal(names, ['reflect-metadata', 'uvu', 'ws'])
})

test.run()
