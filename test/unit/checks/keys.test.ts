import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { annotation, type Writer } from '../../../crds/keys/declaration.ts'
import { keyRules } from '../../checks/keys.ts'

const test = suite('the check of keys')

const check = (text: string, path = 'controllers/drain/plan.ts') => keyRules([{ path, text }]).problems
const interpolate = (name: string) => `\${${name}}`

for (const text of [
  "const PINNED = 'flotilla.dev/pinned-to'",
  "labels['x.flotilla.dev/new']",
  "throw new Error('set the annotation flotilla.dev/scratch.')",
  "key.startsWith('flotilla.dev/')",
  `const key = \`network.flotilla.dev/${interpolate('name')}\``,
  `const key = \`${interpolate('KEY_PREFIX')}new\``,
  `const key = \`${interpolate('FLOTILLA.group')}/new\``,
])
  test(`fails for ${text}`, () => assert.match(check(text).join(), 'use its constant'))

test('accepts paths, API versions, names of objects and tests', () => {
  const others = ["'/flotilla.dev/backup'", "'flotilla.dev/v1 Unit'", "'unit.flotilla.dev/web'", "'units.flotilla.dev'"]
  assert.equal(check(others.join('\n')), [])
  assert.equal(check("'flotilla.dev/new'", 'test/a.test.ts'), [])
})

test('comments, scripts, manifests and docs name only declared keys', () => {
  for (const path of ['a.ts', 'crds/keys/a.ts', 'a.sh', 'manifests/a.yaml', 'docs/a.md']) {
    const declared = ' * flotilla.dev/scratch=true flotilla.dev/reboot- external-network.flotilla.dev/db flotilla.dev/'
    assert.equal(check(declared, path), [])
    assert.equal(check('\n * flotilla.dev/scrach.', path), [
      `${path}:2: flotilla.dev/scrach is not declared in crds/keys`,
    ])
  }
})

test('a constant in crds/keys needs a declaration', () => {
  assert.equal(check("export const SCRATCH = 'flotilla.dev/scratch'", 'crds/keys/volumes.ts'), [])
  assert.match(check("export const NEW = 'flotilla.dev/new'", 'crds/keys/volumes.ts').join(), 'is not declared')
})

test('an ingress option must exist', () => {
  assert.equal(check('ingress.flotilla.dev/limit-rps ingress.flotilla.dev/NAME', 'docs/a.md'), [])
  assert.equal(check(`${interpolate('INGRESS_PREFIX')}hsts`), [])
  assert.match(check('ingress.flotilla.dev/limit-rpz', 'docs/a.md').join(), 'is not declared')
  assert.match(check(`${interpolate('INGRESS_PREFIX')}hstz`).join(), 'is not declared')
})

test('the manual names no internal key, but a design note may', () => {
  assert.match(check('`flotilla.dev/update-turn`', 'docs/operations/a.md').join(), 'is internal')
  assert.equal(check('`flotilla.dev/update-turn`', 'docs/design/a.md'), [])
})

test("a component may not add an annotation to Flotilla's own kinds", () => {
  const checkNew = (kind: string, writer: Writer) => {
    const declaration = annotation(
      'flotilla.dev/new',
      { on: [kind], writers: [writer], value: 'text', undo: 'forget' },
      '',
    )
    return keyRules([], [declaration]).problems
  }
  assert.match(checkNew('Machine', 'controller').join(), 'goes into a field of Machine')
  assert.equal([...checkNew('Machine', 'user'), ...checkNew('Pod', 'controller')], [])
})

test.run()
