import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { cyclesAmong, importRules, importsOf } from '../../checks/imports.ts'

const importing = (path: string, ...specifiers: string[]) => ({
  path,
  text: specifiers.map((specifier) => `import { a } from '${specifier}'\n`).join(''),
})

const test = suite('import rules')

test('every form of import is detected, except inside strings', () => {
  const text = [
    "import type { A } from './type.ts'",
    "import b, { c } from './static.ts'",
    "import {\n  d, // from 'nowhere'\n  e,\n} from './lines.ts'",
    "import './effect.ts'",
    "import * as f from './all.ts'",
    "export * from './again.ts'",
    "export { g } from './named.ts'",
    "const h = await import('./lazy.ts')",
    "// import { i } from './comment.ts'",
    "const j = `import { k } from './string.ts'`",
    "export const l = 'x'",
  ].join('\n')
  const seen = importsOf({ path: 'a.ts', text }).map(({ specifier }) => specifier)
  const all = ['type', 'static', 'lines', 'all', 'again', 'named', 'effect', 'lazy']
  assert.equal(
    seen,
    all.map((name) => `./${name}.ts`),
  )
})

const allowed: readonly [string, string][] = [
  ['crds/unit.ts', './kind.ts'],
  ['lib/queue.ts', '../crds/kind.ts'],
  ['controllers/scheduler/plan.ts', '../../lib/queue.ts'],
  ['node-agent/units/plan.ts', '../../lib/queue.ts'],
  ['api-server/http/app.ts', '../registry/registry.ts'],
  ['api-server/http/app.ts', '../auth/pki.ts'],
  ['api-server/registry/registry.ts', '../store/store.ts'],
  ['api-server/legacy/etcd-v2/tree.ts', '../../store/store.ts'],
  ['api-server/main.ts', './store/open.ts'],
  ['api-server/http/documents.ts', '../version.ts'],
  ['node-agent/main.ts', '../package.json'],
  ['bin/up/up.ts', '../../node-agent/main.ts'],
  ['bin/cli/units/cat.ts', '../../../lib/client/client.ts'],
  ['bin/daemons/controllers.ts', '../../controllers/main.ts'],
  ['bin/daemons/oneshot/backup.ts', '../../../api-server/backups/offline/backup.ts'],
  ['bin/install/install.ts', '../cli/client/api.ts'],
  ['bin/lab/lab.ts', '../os/host/boot-choice.ts'],
  ['bin/program.ts', './daemons/oneshot/commands.ts'],
  ['bin/console/page/data/api.ts', '../../../../lib/client/api-error.ts'],
  ['bin/console/page/kinds.ts', '../../../crds/kind/kind.ts'],
  ['test/unit/a.test.ts', '../../api-server/main.ts'],
]
for (const [from, to] of allowed) {
  test(`${from} may import ${to}`, () => assert.equal(importRules([importing(from, to)]).problems, []))
}

const refused: readonly [string, string][] = [
  ['crds/unit.ts', '../lib/queue.ts'],
  ['lib/queue.ts', '../controllers/scheduler/plan.ts'],
  ['lib/client/client.ts', '../domain/workloads/startup.ts'],
  ['bin/cli/objects/delete.ts', '../../compose/apply.ts'],
  ['controllers/scheduler/plan.ts', '../../node-agent/main.ts'],
  ['controllers/scheduler/plan.ts', '../../api-server/main.ts'],
  ['node-agent/units/plan.ts', '../../controllers/scheduler/plan.ts'],
  ['node-agent/main.ts', '../api-server/auth/pki.ts'],
  ['api-server/main.ts', '../controllers/scheduler/plan.ts'],
  ['api-server/store/embedded.ts', '../registry/registry.ts'],
  ['api-server/registry/registry.ts', '../http/app.ts'],
  ['api-server/http/app.ts', '../store/store.ts'],
  ['api-server/legacy/fleet-v1/units.ts', '../../store/store.ts'],
  ['bin/console/page/kinds.ts', '../../cli/client/api.ts'],
  ['bin/console/page/kinds.ts', '../server/app.ts'],
  ['bin/console/page/kinds.ts', '../../../controllers/drain/plan.ts'],
  ['bin/console/page/kinds.ts', '../../../api-server/diagnosis/index.ts'],
  ['bin/console/page/kinds.ts', '../../../node-agent/main.ts'],
  ['api-server/main.ts', '../test/support/until.ts'],
  ['bin/cli/units/cat.ts', '../../../api-server/main.ts'],
  ['bin/cli/units/cat.ts', '../../../controllers/main.ts'],
  ['bin/cli/units/cat.ts', '../../../node-agent/main.ts'],
  ['bin/cli/units/cat.ts', '../../daemons/flags.ts'],
  ['bin/cli/units/cat.ts', '../../install/install.ts'],
  ['bin/cli/units/cat.ts', '../../lab/lab.ts'],
  ['bin/cli/units/cat.ts', '../../os/layout.ts'],
  ['bin/cli/units/cat.ts', '../../up/up.ts'],
  ['bin/cli/units/cat.ts', '../../program.ts'],
  ['bin/console/server/app.ts', '../../daemons/flags.ts'],
  ['bin/daemons/server.ts', '../install/install.ts'],
  ['bin/daemons/controllers.ts', '../../controllers/scheduler/plan.ts'],
  ['bin/daemons/oneshot/backup.ts', '../../../api-server/main.ts'],
  ['bin/install/install.ts', '../os/layout.ts'],
  ['bin/install/install.ts', '../daemons/oneshot/backup.ts'],
  ['bin/os/commands.ts', '../lab/lab.ts'],
  ['bin/lab/lab.ts', '../up/up.ts'],
  ['bin/lab/lab.ts', '../os/hostname.ts'],
  ['bin/up/up.ts', '../install/install.ts'],
  ['bin/scripts/reference.ts', '../../node-agent/main.ts'],
  ['bin/program.ts', '../api-server/main.ts'],
  ['bin/unlisted/commands.ts', '../../lib/client/client.ts'],
]
for (const [from, to] of refused) {
  test(`${from} may not import ${to}`, () => assert.is(importRules([importing(from, to)]).problems.length, 1))
}

test('type imports follow the same rules', () => {
  const text = "import type { A } from '../api-server/main.ts'\n"
  assert.is(importRules([{ path: 'controllers/main.ts', text }]).problems.length, 1)
})

test('dynamic imports follow the same rules, and the problem names the rule', () => {
  const text = `await import(${JSON.stringify('../daemons/flags.ts')})`
  assert.equal(importRules([{ path: 'bin/cli/a.ts', text }]).problems, [
    'bin/cli/a.ts: imports bin/daemons/flags.ts, but bin/cli may use only itself, crds, lib, lib/domain',
  ])
})

test('an import must have a file extension', () => {
  assert.match(importRules([importing('crds/unit.ts', './kind')]).problems.join(), 'with its .ts suffix')
})

test('a cycle is reported with its path', () => {
  const sources = [importing('crds/a.ts', './b.ts'), importing('crds/b.ts', './c.ts'), importing('crds/c.ts', './a.ts')]
  assert.equal(importRules(sources).problems, ['import cycle: crds/a.ts → crds/b.ts → crds/c.ts → crds/a.ts'])
})

test('type imports can form a cycle', () => {
  const typed = (path: string, from: string) => ({ path, text: `import type { A } from '${from}'\n` })
  assert.is(importRules([typed('lib/a.ts', './b.ts'), typed('lib/b.ts', './a.ts')]).problems.length, 1)
})

test('a shared dependency is not a cycle', () => {
  const edges = new Map([
    ['a', ['b', 'c']],
    ['b', ['d']],
    ['c', ['d']],
  ])
  assert.equal(cyclesAmong(edges), [])
})

test('two directories of the API server may not import each other', () => {
  const oneWay = [importing('api-server/backups/a.ts', '../pki/b.ts', '../main.ts')]
  assert.equal(importRules(oneWay).problems, [])
  assert.equal(importRules([...oneWay, importing('api-server/pki/c.ts', '../backups/d.ts')]).problems, [
    'api-server/backups and api-server/pki import each other',
  ])
})

test.run()
