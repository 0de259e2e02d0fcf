import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { pageShape } from '../../checks/page-shape.ts'

const test = suite('page shape')
const EXAMPLE = '```sh\nflotilla status\n```'
const LIMITS = '## Limits and failures'

const check = (blocks: readonly string[], path = 'docs/applications/a.md') =>
  pageShape([{ path, text: ['# Title', ...blocks].join('\n\n') }]).problems

test('the example may be in the introduction or in the first section', () => {
  assert.equal(check([EXAMPLE, '## One', '## Two', LIMITS]), [])
  assert.equal(check(['## One', EXAMPLE, '## Two', LIMITS]), [])
})

test('a page whose first example is in a later section, or that has none, is reported', () => {
  const expected = [
    'docs/applications/a.md: begin with an example: there is no code block before the second "##" heading',
  ]
  assert.equal(check(['## One', '## Two', EXAMPLE, LIMITS]), expected)
  assert.equal(check([LIMITS]), expected)
})

test('the limits must be the last section, and may have subsections', () => {
  const path = 'docs/operations/a.md'
  const expected = [`${path}: the last "##" heading must be "${LIMITS}"`]
  assert.equal(check([EXAMPLE, LIMITS, '## More'], path), expected)
  assert.equal(check([EXAMPLE], path), expected)
  assert.equal(check([EXAMPLE, LIMITS, '### Troubleshooting', EXAMPLE], path), [])
})

test('a comment in a code block is not a heading', () => {
  assert.equal(check([EXAMPLE, LIMITS, '```sh\n## a comment\n```']), [])
})

test('a design note must end with its files, and needs no example', () => {
  const path = 'docs/design/a.md'
  const expected = [`${path}: the last "##" heading must be "## Files"`]
  assert.equal(check(['## One', '## Files'], path), [])
  assert.equal(check([], path), expected)
  assert.equal(check(['## Files', '## More'], path), expected)
})

test('reference pages and the overviews of the design may have any shape', () => {
  for (const page of ['reference/a', 'design/architecture', 'design/dependencies'])
    assert.equal(check([], `docs/${page}.md`), [])
})

test.run()
