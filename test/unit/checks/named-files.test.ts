import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { namedFiles } from '../../checks/named-files.ts'

const test = suite('files that the docs name')
const files = ['crds/unit.ts', 'docs/units.md', 'package.json'].map((path) => ({ path, text: '## Names\n' }))
const problemsOf = (text: string, path = 'docs/page.md') => namedFiles([...files, { path, text }]).problems

const wrong: readonly [string, string][] = [
  ['a missing file', 'see `crds/units.ts`'],
  ['a missing directory', 'in `crds/core/`'],
  ['a file without its directory', 'in `crds/`, `unit.ts`'],
  ['a missing file in a command', 'run `npx tsx crds/gen.ts --check`'],
  ['a missing heading on another page', 'see [units](units.md#states)'],
  ['a missing heading on the same page', '```sh\n# Setup\n```\nsee [setup](#setup)'],
  ['a missing page', 'see [units](unit.md#names)'],
]
for (const [what, text] of wrong) test(`${what} is reported`, () => assert.is(problemsOf(text).length, 1))

const right: readonly [string, string][] = [
  [
    'files, directories and pages',
    '`crds/unit.ts` `crds/` `crds` `package.json` [units](units.md#names) [top](../package.json)',
  ],
  [
    'paths that belong to users',
    '`app.yaml` `web@.service` `/etc/crds/x` `<data-dir>/a.json` `*.test.ts` [x](https://a.example/b.md)',
  ],
]
for (const [what, text] of right) test(`${what} are accepted`, () => assert.equal(problemsOf(text), []))

test('only docs pages are checked', () => assert.equal(problemsOf('`crds/units.ts`', 'manifests/a.md'), []))

test.run()
