/** The rewriting of an ES module into the function that the loader calls. */
import { runInThisContext } from 'node:vm'
import { transformSync } from 'esbuild'
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
// @ts-expect-error: the build scripts are JavaScript, without type declarations
import { parseModule } from '../../../../bin/scripts/modules/parse.mjs'
// @ts-expect-error: likewise
import { rewriteModule } from '../../../../bin/scripts/modules/rewrite.mjs'

const test = suite('lazy modules')

/** Returns a function that reads an export, and the imported names in the order in which they were read. */
function load(source: string, imported: Record<string, unknown>) {
  const module = parseModule(transformSync(source, { format: 'esm', minifyWhitespace: true, minifySyntax: true }).code)
  const exported = [...module.exports.keys()]
  const links = { formatValue: (_: string, name: string) => `$$("${name}")`, eager: [], exported }
  const reads: string[] = []
  const link = (name: string) => {
    reads.push(name)
    return imported[name]
  }
  const readNumber = runInThisContext(rewriteModule(module, links))(link)
  return { reads, read: (name: string) => readNumber(exported.indexOf(name)) }
}

test('an import is read once, when it is first used', () => {
  const { read, reads } = load(`import { a, b } from 'x'; export const f = () => a + a, g = () => b`, { a: 2 })
  const f = read('f')
  assert.equal(reads, [])
  assert.equal([f(), f()], [4, 4])
  assert.equal(reads, ['a'])
})

test('a constant that is computed from an import is evaluated once, when it is first used', () => {
  const source = `import { make } from 'x'; const a = make(); export const b = { a }, c = [b], plain = new Map()`
  const { read, reads } = load(source, { make: () => ({}) })
  assert.instance(read('plain'), Map)
  assert.equal(reads, [])
  assert.is(read('c')[0], read('b'))
  assert.equal(read('b'), { a: {} })
})

test('names keep their meaning in every position', () => {
  const source = `import { a, Base, tag } from 'x'
    class Derived extends Base {}
    export const f = (o, { b = a } = {}) =>
      [o.a, { a }, { [a]: 1 }, b, ((a) => a + 1)(o.a), new Base() instanceof Base, new Derived().kind, tag\`\${a}\`]`
  class Base {
    kind = 'base'
  }
  function tag(this: unknown, _: unknown, value: string) {
    return [this, value]
  }
  const expected = [1, { a: 'A' }, { A: 1 }, 'A', 2, true, 'base', [undefined, 'A']]
  assert.equal(load(source, { a: 'A', Base, tag }).read('f')({ a: 1 }), expected)
})

test('a module that shadows an import is refused', () => {
  assert.throws(() => parseModule(`import{a}from"x";function f(a){return a}`), /"a" is shadowed/)
})

test.run()
