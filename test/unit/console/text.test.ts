import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { sanitizeLine } from '../../../bin/console/page/format/text.ts'

const test = suite('untrusted text')

const TABLE: readonly (readonly [what: string, text: string, shown: string])[] = [
  ['HTML stays text', 'cannot open <b>config</b>', 'cannot open <b>config</b>'],
  ['colors are removed', '\u001b[31mred\u001b[0m', 'red'],
  ['bidirectional overrides are made visible', 'a\u202eb', 'a?b'],
  ['many lines become one', 'one\n  two', 'one two'],
  ['long text is truncated', 'x'.repeat(1_000_000), `${'x'.repeat(300)}…`],
]

for (const [what, text, shown] of TABLE) test(what, () => assert.is(sanitizeLine(text), shown))

test.run()
