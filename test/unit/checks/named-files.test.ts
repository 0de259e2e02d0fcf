import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { namedFiles } from '../../checks/named-files.ts'

const test = suite('files that the docs name')
const files = ['crds/unit.ts', 'docs/units.md', 'package.json'].map((path) => ({ path, text: '## Names\n' }))
const problemsOf = (text: string, path = 'docs/page.md') => namedFiles([...files, { path, text }]).problems

const wrong: readonly [string, string][] = [
  ['a file that is not there', 'see `crds/units.ts`'],
  ['a folder that is not there', 'in `crds/core/`'],
  ['a file without its folder', 'in `crds/`, `unit.ts`'],
  ['one in a command', 'run `npx tsx crds/gen.ts --check`'],
  ['a missing heading on another page', 'see [units](units.md#states)'],
  ['a missing heading on the same page', '```sh\n# Setup\n```\nsee [setup](#setup)'],
  ['a page that is not there', 'see [units](unit.md#names)'],
]
for (const [what, text] of wrong) test(`${what} is told`, () => assert.is(problemsOf(text).length, 1))

const right: readonly [string, string][] = [
  [
    'files, folders and pages',
    '`crds/unit.ts` `crds/` `crds` `package.json` [units](units.md#names) [top](../package.json)',
  ],
  [
    'what belongs to users',
    '`app.yaml` `web@.service` `/etc/crds/x` `<data-dir>/a.json` `*.test.ts` [x](https://a.example/b.md)',
  ],
]
for (const [what, text] of right) test(`${what} are fine`, () => assert.equal(problemsOf(text), []))

test('only pages are held to it', () => assert.equal(problemsOf('`crds/units.ts`', 'manifests/a.md'), []))

test.run()
