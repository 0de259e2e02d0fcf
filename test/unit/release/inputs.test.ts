import { resolve } from 'node:path'
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { repositoryPaths } from '../../checks/sources.ts'
import { readFiles } from '../../release/fingerprint.ts'
import { createInputFinder } from '../../release/inputs.ts'
import { listSteps } from '../../release/steps.ts'

const ROOT = resolve(import.meta.dirname, '../../..')
const ENTRY = 'test/faults/entry.test.ts'
/** In parts, because the test bundler replaces the expression in strings too. */
const DIRNAME = ['import', 'meta', 'dirname'].join('.')
const FILES = {
  'docs/design/backup.md': '',
  'docs/operations/backup.md': 'See design/backup.md',
  'test/faults/scenes/one.txt': '',
  'test/lab/pods.test.ts': '',
  'test/support/helper.ts': `run(join(${DIRNAME}, 'build.sh'))`,
  'test/support/build.sh': 'go run "$HERE/trim.go"',
  'test/support/trim.go': '',
}

const CASES: Record<string, string[]> = {
  "import '../support/helper.ts'": ['test/support/build.sh', 'test/support/helper.ts', 'test/support/trim.go'],
  "commandsBelow('operations/backup.md')": ['docs/operations/backup.md'],
  "follow('backup.md')": ['docs/design/backup.md', 'docs/operations/backup.md'],
  "read(join(ROOT, 'docs', page))": ['docs/design/backup.md', 'docs/operations/backup.md'],
  [`list(join(${DIRNAME}, 'scenes'))`]: ['test/faults/scenes/one.txt'],
  [`list(\`\${${DIRNAME}}/scenes\`)`]: ['test/faults/scenes/one.txt'],
  [`const HERE = ${DIRNAME}; list(join(HERE, '../lab'))`]: ['test/faults/scenes/one.txt', 'test/lab/pods.test.ts'],
  "expectTestsToPass('test/lab/pods')": ['test/lab/pods.test.ts'],
  [`resolve(${DIRNAME}, '../..')`]: [],
  '/** The long form of test/lab/pods.test.ts. */': [],
}

const test = suite('the inputs of a release step')

for (const [code, expected] of Object.entries(CASES))
  test(`${code} depends on ${expected.length} files`, () => {
    const files = Object.entries({ ...FILES, [ENTRY]: code }).map(([path, text]) => [path, Buffer.from(text)] as const)
    assert.equal(createInputFinder(new Map(files))([ENTRY]), [ENTRY, ...expected].sort())
  })

test('every file of the release suites is an input of some step, and no step depends on the whole manual', async () => {
  const files = await readFiles(ROOT)
  const inputs = createInputFinder(files)(['test/run.ts', ...listSteps(ROOT).map((step) => step.entryPoint)])
  const suiteFiles = (await repositoryPaths(ROOT)).filter((path) =>
    /^test\/(?:faults|vm|soak|conformance)\//.test(path),
  )
  assert.equal(
    suiteFiles.filter((path) => !inputs.includes(path)),
    [],
  )
  assert.equal(
    inputs.filter((path) => path.startsWith('docs/design/')),
    [],
  )
})

test('the runner and the common fixtures depend on no page and no test', async () => {
  const common = ['test/run.ts', 'test/support/lab/lab-fleet.ts', 'test/support/lab/debian-hosts.ts']
  const inputs = createInputFinder(await readFiles(ROOT))(common)
  assert.equal(
    inputs.filter((path) => /\.(?:md|test\.ts)$/.test(path)),
    [],
  )
})

test.run()
