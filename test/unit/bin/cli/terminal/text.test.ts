import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { paintFor } from '../../../../../bin/cli/terminal/output.ts'
import { tablePrinter } from '../../../../../bin/cli/terminal/table.ts'
import { LAST_APPLIED } from '../../../../../crds/kubernetes/well-known-keys.ts'
import { readWatchLines } from '../../../../../lib/client/watch.ts'
import { lastApplied, withLastApplied } from '../../../../../lib/domain/manifests/apply-object.ts'
import { printable } from '../../../../../lib/util/printable.ts'

const test = suite('CLI text handling')
const ESC = String.fromCharCode(27)

test('columns are aligned, and wide columns are optional', () => {
  const columns = [{ name: 'Name' }, { name: 'Active' }, { name: 'Hash', priority: 1 }]
  const rows = [{ cells: ['web.service', 'active', 'abc'] }, { cells: ['a', null, 'def'] }]
  assert.is(tablePrinter(columns).print(rows), 'NAME          ACTIVE\nweb.service   active\na\n')
  assert.match(
    tablePrinter(columns, { wide: true }).print(rows),
    /^NAME {10}ACTIVE {3}HASH\nweb\.service {3}active {3}abc\n/,
  )
})

test('later rows align with earlier ones and repeat no header', () => {
  const printer = tablePrinter([{ name: 'Name' }, { name: 'Sub' }])
  printer.print([{ cells: ['long-name', 'x'] }])
  assert.is(printer.print([{ cells: ['a', 'y'] }]), 'a           y\n')
})

test('colors are used only on terminals, unless NO_COLOR or TERM=dumb disables them', () => {
  const terminal = { isTTY: true } as NodeJS.WriteStream
  assert.is(paintFor(terminal, {})('good', 'x'), `${ESC}[32mx${ESC}[0m`)
  assert.is(paintFor(terminal, { NO_COLOR: '1' })('good', 'x'), 'x')
  assert.is(paintFor(terminal, { TERM: 'dumb' })('good', 'x'), 'x')
  assert.is(paintFor({} as NodeJS.WriteStream, {})('good', 'x'), 'x')
})

test('untrusted text cannot control the terminal', () => {
  assert.is(printable(`a${ESC}[31mred${ESC}[0m${ESC}]0;title\u0007\tb`), 'ared?]0;title?\tb')
})

test('the last-applied annotation matches that of kubectl', () => {
  const object = {
    apiVersion: 'v1',
    kind: 'K',
    metadata: { name: 'n' },
    spec: { '10': 1, '2': '<&>', b: null, a: [1.5, 'ü'] },
  }
  const annotated = withLastApplied(object)
  assert.is(
    annotated.metadata.annotations?.[LAST_APPLIED],
    '{"apiVersion":"v1","kind":"K","metadata":{"annotations":{},"name":"n"},"spec":{"10":1,"2":"\\u003c\\u0026\\u003e","a":[1.5,"ü"],"b":null}}\n',
  )
  assert.equal(withLastApplied(annotated), annotated)
  assert.equal((lastApplied(annotated) as typeof object).spec, object.spec)
})

test('a malformed last-applied annotation is ignored', () => {
  const object = { apiVersion: 'v1', kind: 'K', metadata: { name: 'n', annotations: { [LAST_APPLIED]: '{' } } }
  assert.is(lastApplied(object), undefined)
})

test('lines are split across chunks, and an unterminated last line is dropped', async () => {
  const pieces = ['on', 'e\ntw', 'o\n', '\nhal'].map((text) => Buffer.from(text))
  const lines: string[] = []
  for await (const batch of readWatchLines(from(pieces))) lines.push(...batch)
  assert.equal(lines, ['one', 'two', ''])
})

test('an oversized watch line is rejected', async () => {
  try {
    for await (const _ of readWatchLines(from(Array(20).fill(Buffer.alloc(1024 * 1024)))));
    assert.unreachable()
  } catch (error) {
    assert.match((error as Error).message, /a line of more than 16777216 bytes/)
  }
})

async function* from(pieces: readonly Buffer[]): AsyncGenerator<Buffer> {
  yield* pieces
}

test.run()
